//! Applies the rules of a domain to the heads of requests and responses.

use http::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING};
use swarm_types::domain::rule::Header;

use crate::route::{Route, ends_with_sign};

/// Path that was removed from a request, for programs that make links.
const PREFIX: &str = "x-forwarded-prefix";
/// Headers on which the length of a message depends.
const FIXED: [HeaderName; 3] = [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING];

/// Returns the path and query that a task gets.
pub(crate) fn target(route: &Route, target: &str, headers: &mut HeaderMap) -> String {
    let rules = &route.rules;
    let mut rest = target;
    for path in &rules.strip_paths {
        let Some(after) = target.strip_prefix(path.as_str()) else { continue };
        // `/api../x` must not become `/../x`.
        let is_within_word =
            (route.strips_within_word || ends_with_sign(path)) && !after.starts_with(['.', '%']);
        if after.is_empty() || after.starts_with(['/', '?']) || is_within_word {
            rest = after;
            // A trusted balancer may have removed a path before.
            let outer = headers.get(PREFIX).and_then(|outer| outer.to_str().ok()).unwrap_or_default();
            if let Ok(path) = HeaderValue::try_from(format!("{}{path}", outer.trim_end_matches('/'))) {
                headers.insert(PREFIX, path);
            }
            break;
        }
    }
    let slash = if rest.starts_with('/') { "" } else { "/" };
    [&rules.add_path, slash, rest].concat()
}

/// Sets headers, and removes those without a value.
pub(crate) fn change(headers: &mut HeaderMap, changes: &[Header]) {
    for (name, value) in changes {
        let Ok(name) = HeaderName::from_bytes(name.as_bytes()) else { continue };
        match HeaderValue::from_str(value) {
            _ if FIXED.contains(&name) => {}
            Ok(value) if !value.is_empty() => drop(headers.insert(name, value)),
            _ => drop(headers.remove(name)),
        }
    }
}

/// Sets the header in which a task gets the name of the user, and removes what the client has sent in it. Some programs do not
/// distinguish `-` and `_`.
pub(crate) fn name_user(headers: &mut HeaderMap, header: &str, user: Option<&str>) {
    let plain = |name: &str| name.replace('_', "-");
    let sent = headers.keys().filter(|name| plain(name.as_str()) == plain(header)).cloned();
    for name in sent.collect::<Vec<HeaderName>>() {
        headers.remove(name);
    }
    let value = user.and_then(|user| HeaderValue::from_bytes(user.as_bytes()).ok());
    if let (Ok(name), Some(value)) = (HeaderName::from_bytes(header.as_bytes()), value) {
        headers.insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_that_tasks_get() {
        let route = |text: &str| Route { rules: text.parse().unwrap(), ..Route::default() };
        for (text, sent, got, prefix) in [
            ("", "/api/x?y=/", "/api/x?y=/", None),
            (",strip-path=/api", "/api/x?y", "/x?y", Some("/api")),
            (",strip-path=/api", "/api?y", "/?y", Some("/api")),
            (",strip-path=/api", "/api", "/", Some("/api")),
            (",strip-path=/api", "/apis", "/apis", None),
            (",strip-path=/v1,strip-path=/api,add-path=/app", "/api/", "/app/", Some("/api")),
            (",strip-path=/app-", "/app-x", "/x", Some("/app-")),
            (",add-path=/app", "/x", "/app/x", None),
        ] {
            let mut headers = HeaderMap::new();
            assert_eq!(target(&route(text), sent, &mut headers), got, "{text} {sent}");
            assert_eq!(headers.get(PREFIX).map(|path| path.to_str().unwrap()), prefix);
        }
    }

    #[test]
    fn a_path_of_labels_is_stripped_within_a_word() {
        let rules = ",strip-path=/api,add-path=/app".parse().unwrap();
        let route = Route { rules, strips_within_word: true, ..Route::default() };
        for (sent, got) in [
            ("/apiv2/x", "/app/v2/x"),
            ("/api/x", "/app/x"),
            ("/api../x", "/app/api../x"),
            ("/api%2e%2e/x", "/app/api%2e%2e/x"),
        ] {
            assert_eq!(target(&route, sent, &mut HeaderMap::new()), got);
        }
    }

    #[test]
    fn headers_are_set_and_removed() {
        let mut headers = HeaderMap::from_iter([
            (HeaderName::from_static("server"), HeaderValue::from_static("x")),
            (CONTENT_LENGTH, HeaderValue::from_static("5")),
        ]);
        let change_of = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        change(
            &mut headers,
            &[change_of("server", ""), change_of("x-a", "1"), change_of("content-length", "9")],
        );
        assert_eq!(headers.len(), 2);
        assert_eq!(
            (&headers["x-a"], &headers[CONTENT_LENGTH]),
            (&"1".parse().unwrap(), &"5".parse().unwrap())
        );
    }
}
