//! JSON of images in the format of Docker's Engine API.

use serde_json::{Map, Value, json};
use swarm_types::time::Timestamp;

/// Information about an image, as returned by a node.
#[derive(Debug, Clone, Copy)]
pub struct Known<'a> {
    pub id: &'a str,
    pub tags: &'a [String],
    pub digests: &'a [String],
    /// Id of the image from which this one was made; empty unless this node has both.
    pub parent: &'a str,
    /// Unpacked size in bytes.
    pub size: u64,
    /// The image's configuration: JSON, as written by its builder.
    pub config: &'a [u8],
    /// Time of the last pull, load, build or push.
    pub pulled: Timestamp,
}

/// Returns the answer to `GET /images/{name}/json`.
pub fn inspect(image: &Known<'_>) -> Value {
    let config: Map<String, Value> = serde_json::from_slice(image.config).unwrap_or_default();
    let get = |key: &str| config.get(key).cloned().unwrap_or_else(|| json!(""));
    let layers = config.get("rootfs").and_then(|rootfs| rootfs.get("diff_ids")).cloned();
    let mut out = json!({
        "Id": image.id,
        "RepoTags": image.tags,
        "RepoDigests": image.digests,
        "Parent": image.parent,
        "Comment": get("comment"),
        "Created": get("created"),
        "Author": get("author"),
        "Config": config.get("config").cloned().unwrap_or_else(|| json!({})),
        "Architecture": get("architecture"),
        "Os": get("os"),
        "Size": image.size,
        "RootFS": { "Type": "layers", "Layers": layers.unwrap_or_else(|| json!([])) },
    });
    // Compose compares this time with `pull_policy: daily`.
    let tagged = match image.pulled {
        Timestamp(0) => config.get("created").cloned(),
        pulled => Some(json!(pulled.to_string())),
    };
    if let Some(tagged) = tagged {
        out["Metadata"] = json!({ "LastTagTime": tagged });
    }
    // Docker omits this field since version 1.45 of its API, but docker-compose 1 fails without it when it recreates a
    // container.
    out["ContainerConfig"] = out["Config"].clone();
    if let Some(variant) = config.get("variant") {
        out["Variant"] = variant.clone();
    }
    out
}

/// Returns the id of the image from which `docker commit` made this one; empty for others.
pub fn parent(config: &[u8]) -> String {
    let config: Value = serde_json::from_slice(config).unwrap_or_default();
    config["parent"].as_str().unwrap_or_default().to_owned()
}

/// Parses the configuration of an image; null if it is not JSON.
pub fn parsed(config: &[u8]) -> Value {
    serde_json::from_slice(config).unwrap_or_default()
}

/// Returns the mount points of an image's volumes (`VOLUME`), in the order in which nodes create the volumes.
pub fn volumes(config: &Value) -> Vec<String> {
    let wanted = config["config"]["Volumes"].as_object().into_iter().flatten();
    let mut wanted: Vec<String> = wanted.map(|(target, _)| target.clone()).collect();
    wanted.sort();
    wanted
}

/// Returns the exposed ports of an image (`EXPOSE`), such as `80/tcp`.
pub fn exposed(config: &[u8]) -> Vec<String> {
    let whole: Value = serde_json::from_slice(config).unwrap_or_default();
    let ports = whole["config"]["ExposedPorts"].as_object().into_iter().flatten();
    ports.map(|(port, _)| port.clone()).collect()
}

/// Returns the command of a container as `docker ps` shows it, with the parts that come from its image.
pub fn command(entrypoint: &[String], args: &[String], config: &Value) -> String {
    let of_image = |key: &str| -> Vec<String> {
        let words = config["config"][key].as_array().into_iter().flatten();
        words.filter_map(|word| word.as_str().map(str::to_owned)).collect()
    };
    let (program, default_args) = match entrypoint {
        [] => (of_image("Entrypoint"), of_image("Cmd")),
        [one] if one.is_empty() => (Vec::new(), Vec::new()),
        own => (own.to_vec(), Vec::new()),
    };
    let args = if args.is_empty() { default_args } else { args.to_vec() };
    let quoted = |word: &String| if word.contains(' ') { format!("'{word}'") } else { word.clone() };
    let mut words = program.iter().chain(&args);
    let first = words.next().cloned();
    first.into_iter().chain(words.map(quoted)).collect::<Vec<_>>().join(" ")
}

/// Adds the settings that a container inherits from its image to its `inspect` output, as Docker does: variables,
/// program, labels and ports.
pub fn add_to_container(shown: &mut Value, id: &str, config: &[u8]) {
    let whole: Value = serde_json::from_slice(config).unwrap_or_default();
    let image = &whole["config"];
    shown["Image"] = id.into();
    let own = &mut shown["Config"];
    if is_empty(&own["Entrypoint"]) {
        if is_empty(&own["Cmd"]) {
            own["Cmd"] = image["Cmd"].clone();
        }
        own["Entrypoint"] = image["Entrypoint"].clone();
    }
    for key in ["User", "WorkingDir", "StopSignal", "Healthcheck"] {
        if is_empty(&own[key]) && !is_empty(&image[key]) {
            own[key] = image[key].clone();
        }
    }
    for key in ["Labels", "ExposedPorts", "Volumes"] {
        let mut all = image[key].as_object().cloned().unwrap_or_default();
        all.extend(own[key].as_object().cloned().unwrap_or_default());
        own[key] = if all.is_empty() && key == "Volumes" { own[key].take() } else { all.into() };
    }
    let words = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let name =
        |variable: &Value| variable.as_str().and_then(|text| text.split('=').next()).map(str::to_owned);
    let mut env = words(&own["Env"]);
    let set: Vec<_> = env.iter().map(name).collect();
    env.extend(words(&image["Env"]).into_iter().filter(|variable| !set.contains(&name(variable))));
    own["Env"] = env.into();
    let exposed = own["ExposedPorts"].as_object().cloned().unwrap_or_default();
    let program = [words(&own["Entrypoint"]), words(&own["Cmd"])].concat();
    shown["Path"] = program.first().cloned().unwrap_or_default();
    shown["Args"] = program.into_iter().skip(1).collect();
    // Reverse proxies read the port of a container without published ports here.
    let is_running = shown["State"]["Running"] == true;
    if let Some(ports) = shown["NetworkSettings"]["Ports"].as_object_mut().filter(|_| is_running) {
        for (port, _) in exposed {
            ports.entry(port).or_insert(Value::Null);
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_goes_through_as_it_is() {
        let config = br#"{"os":"linux","architecture":"amd64","created":"2026-01-02T03:04:05Z",
            "config":{"Cmd":["a"],"Own":1},"rootfs":{"diff_ids":["sha256:1"]}}"#;
        let tags = ["web:1".to_owned()];
        let known = Known {
            id: "sha256:0",
            tags: &tags,
            digests: &[],
            parent: "",
            size: 5,
            config,
            pulled: Timestamp(0),
        };
        let json = inspect(&known);
        assert_eq!((&json["Config"]["Own"], &json["RootFS"]["Layers"][0]), (&json!(1), &json!("sha256:1")));
        assert_eq!((&json["RepoTags"][0], &json["Size"]), (&json!("web:1"), &json!(5)));
        assert_eq!(json["Metadata"]["LastTagTime"], "2026-01-02T03:04:05Z");
        let json = inspect(&Known { pulled: Timestamp(1000), ..known });
        assert_eq!(json["Metadata"]["LastTagTime"], "1970-01-01T00:00:01.000Z");
    }

    #[test]
    fn commands_are_shown_with_the_words_of_the_image() {
        let config = &parsed(br#"{"config":{"Entrypoint":["/start"],"Cmd":["-c","a b"]}}"#);
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (entrypoint, args, expected) in [
            ("", "", "/start -c 'a b'"),
            ("", "x", "/start x"),
            ("/own", "", "/own"),
            ("/own", "x", "/own x"),
        ] {
            assert_eq!(command(&words(entrypoint), &words(args), config), expected, "{entrypoint}|{args}");
        }
        assert_eq!(command(&[String::new()], &words("sh"), config), "sh");
    }

    #[test]
    fn a_container_shows_what_it_has_from_its_image() {
        let config = br#"{"config":{"Env":["PATH=/bin","A=0"],"Cmd":["serve"],"Entrypoint":["/run"],"WorkingDir":"/srv",
            "Labels":{"a":"1","b":"1"},"ExposedPorts":{"80/tcp":{}}}}"#;
        let own =
            json!({"Env": ["A=1"], "Cmd": [], "Entrypoint": null, "WorkingDir": "", "Labels": {"a": "2"}});
        let mut shown = json!({"Image": "web:1", "Path": null, "Args": [], "Config": own});
        add_to_container(&mut shown, "sha256:0", config);
        let whole = &shown["Config"];
        assert_eq!(
            (&shown["Image"], &shown["Path"], &shown["Args"]),
            (&json!("sha256:0"), &json!("/run"), &json!(["serve"]))
        );
        assert_eq!(
            (&whole["Env"], &whole["Labels"]),
            (&json!(["A=1", "PATH=/bin"]), &json!({"a": "2", "b": "1"}))
        );
        assert_eq!((&whole["WorkingDir"], &whole["ExposedPorts"]), (&json!("/srv"), &json!({"80/tcp": {}})));
        let mut other = json!({"Config": {"Entrypoint": ["/own"], "Cmd": null}});
        add_to_container(&mut other, "sha256:0", config);
        assert_eq!(
            (&other["Path"], &other["Args"]),
            (&json!("/own"), &json!([])),
            "the image's words are for its own program"
        );
    }
}
