//! [`Challenge`]: authentication that a registry requires in the header `WWW-Authenticate` (RFC 9110, section 11).

use std::collections::BTreeMap;

/// Required authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    /// Username and password.
    Basic,
    /// Token from another service.
    Bearer { realm: String, service: Option<String>, scope: Option<String> },
}

impl Challenge {
    /// Selects one of several challenges. A token is preferred: only the service that issues it gets the password then.
    pub(super) fn of<'a>(headers: impl Iterator<Item = &'a str>) -> Option<Challenge> {
        let mut all: Vec<Challenge> = headers.flat_map(split).filter_map(Challenge::parse).collect();
        let bearer = all.iter().position(|c| matches!(c, Challenge::Bearer { .. }));
        (!all.is_empty()).then(|| all.swap_remove(bearer.unwrap_or(0)))
    }

    fn parse(header: &str) -> Option<Challenge> {
        let (scheme, rest) = header.trim().split_once(' ').unwrap_or((header.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Challenge::Basic);
        }
        let mut parameters = parameters(rest);
        let realm = parameters.remove("realm").filter(|_| scheme.eq_ignore_ascii_case("bearer"))?;
        Some(Challenge::Bearer {
            realm,
            service: parameters.remove("service"),
            scope: parameters.remove("scope"),
        })
    }
}

/// Splits a header into its challenges. Commas separate both these and their parameters (RFC 9110, section 11.6.1).
fn split(header: &str) -> Vec<&str> {
    let (mut all, mut start) = (Vec::new(), 0);
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, c) in header.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = is_quoted,
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted && begins_with_scheme(&header[at + 1..]) => {
                all.push(&header[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    all.push(&header[start..]);
    all
}

/// Returns true if the first word is not the name of a parameter, which `=` follows.
fn begins_with_scheme(text: &str) -> bool {
    let text = text.trim_start();
    let (word, rest) = text.split_at(text.find([' ', '\t', ',', '=']).unwrap_or(text.len()));
    !word.is_empty() && !rest.trim_start().starts_with('=')
}

/// Parses parameters such as `a="x, y", b=z`.
fn parameters(mut text: &str) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    while let Some((key, rest)) = text.split_once('=') {
        let (value, after) = match rest.strip_prefix('"') {
            Some(quoted) => unquote(quoted),
            None => {
                let (value, after) = rest.split_once(',').unwrap_or((rest, ""));
                (value.trim().to_owned(), after)
            }
        };
        all.insert(key.trim_matches([' ', ',']).to_ascii_lowercase(), value);
        text = after;
    }
    all
}

/// Returns the text before the closing quote, and the rest after it.
fn unquote(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return (value, &text[at + 1..]),
            '\\' => value.extend(chars.next().map(|(_, escaped)| escaped)),
            c => value.push(c),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_read() {
        let bearer = |realm: &str, service: Option<&str>, scope: Option<&str>| Challenge::Bearer {
            realm: realm.into(),
            service: service.map(Into::into),
            scope: scope.map(Into::into),
        };
        for (headers, expected) in [
            (
                &[r#"Bearer realm="https://a/t",service="r",scope="repository:x:pull,push""#][..],
                Some(bearer("https://a/t", Some("r"), Some("repository:x:pull,push"))),
            ),
            (
                &[r#"bearer  realm="https://a/\"t" , service=r"#],
                Some(bearer("https://a/\"t", Some("r"), None)),
            ),
            (&[r#"Basic realm="r""#], Some(Challenge::Basic)),
            (&["Basic", r#"Bearer realm="x""#], Some(bearer("x", None, None))),
            (&[r#"Basic realm="r", Bearer realm="x",service=s"#], Some(bearer("x", Some("s"), None))),
            (&[r#"Bearer realm="x", Basic realm="r", service=s"#], Some(bearer("x", None, None))),
            (&["Negotiate YQ==, Basic"], Some(Challenge::Basic)),
            (&[r#"Basic realm="a\", Bearer realm=x""#], Some(Challenge::Basic)),
            (&["Negotiate"], None),
            (&["Bearer"], None),
            (&[], None),
        ] {
            assert_eq!(Challenge::of(headers.iter().copied()), expected, "{headers:?}");
        }
    }
}
