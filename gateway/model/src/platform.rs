//! Platforms in the format of Docker's clients: `linux/arm64/v8`, `linux`, `amd64`.

use serde_json::{Value, json};
use swarm_types::task::placement::go_architecture;

/// True if an image's platform matches the requested one. Parts that are missing on either side match any value.
pub fn fits(asked: &str, os: &str, arch: &str, variant: &str) -> bool {
    let asked =
        if asked == "linux" || asked.contains('/') { asked.to_owned() } else { format!("linux/{asked}") };
    let pairs = asked.split('/').zip([os, arch, variant]);
    pairs.into_iter().all(|(asked, there)| there.is_empty() || go_architecture(asked) == there)
}

/// Returns a platform as newer requests of Docker's API contain it, in JSON. Empty for an empty text.
pub fn to_json(asked: &str) -> String {
    let asked = if asked.is_empty() || asked == "linux" || asked.contains('/') {
        asked.to_owned()
    } else {
        format!("linux/{asked}")
    };
    let parts = ["os", "architecture", "variant"].into_iter().zip(asked.split('/'));
    let parts = parts.filter(|(_, part)| !part.is_empty());
    let parts = parts.map(|(name, part)| (name.to_owned(), json!(go_architecture(part))));
    let parts: serde_json::Map<_, _> = parts.collect();
    if parts.is_empty() { String::new() } else { Value::Object(parts).to_string() }
}

/// Returns the platform of a request, which is JSON or text, as text.
pub fn from_request(sent: &str) -> String {
    let Ok(Value::Object(parts)) = serde_json::from_str(sent) else { return sent.to_owned() };
    let parts = ["os", "architecture", "variant"].map(|name| parts.get(name).and_then(Value::as_str));
    parts.into_iter().map_while(|part| part.filter(|part| !part.is_empty())).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_platforms_in_json_or_text() {
        let json = to_json("linux/arm64/v8");
        assert_eq!(json, r#"{"os":"linux","architecture":"arm64","variant":"v8"}"#);
        assert_eq!(from_request(&json), "linux/arm64/v8");
        assert_eq!(to_json("x86_64"), r#"{"os":"linux","architecture":"amd64"}"#);
        assert_eq!((to_json("").as_str(), from_request("linux/arm64").as_str()), ("", "linux/arm64"));
    }

    #[test]
    fn platforms_fit() {
        for asked in ["linux", "linux/amd64", "amd64", "linux/x86_64"] {
            assert!(fits(asked, "linux", "amd64", ""), "{asked}");
        }
        assert!(fits("linux/arm64", "linux", "arm64", "v8") && !fits("linux/arm/v6", "linux", "arm", "v7"));
        assert!(!fits("linux/arm64", "linux", "amd64", "") && !fits("windows/amd64", "linux", "amd64", ""));
    }
}
