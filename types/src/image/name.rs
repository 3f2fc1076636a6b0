//! Parser for image names: `[domain/]path[:tag][@digest]`, the grammar of the distribution project.

/// Parts of an image name as written. Defaults for missing parts are up to the code that fetches the image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageName<'a> {
    /// Host and optional port of the registry.
    pub domain: Option<&'a str>,
    /// Path of the repository in the registry.
    pub path: &'a str,
    /// Tag of the image in the repository.
    pub tag: Option<&'a str>,
    /// Digest of the image, `algorithm:hex`.
    pub digest: Option<&'a str>,
}

/// Error of a text that is not an image name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotAnImage {
    /// The text does not match the grammar.
    Format,
    /// The path, given here, contains upper-case letters.
    Uppercase(String),
    /// Domain and path together have more than [`NAME_MAX`] characters.
    TooLong,
}

/// Maximum length of domain and path together.
pub const NAME_MAX: usize = 255;
const TAG_MAX: usize = 128;

impl<'a> ImageName<'a> {
    /// Parses an image name.
    ///
    /// # Errors
    /// See [`NotAnImage`].
    pub fn parse(text: &'a str) -> Result<Self, NotAnImage> {
        let (named, digest) =
            text.split_once('@').map_or((text, None), |(named, digest)| (named, Some(digest)));
        let (name, tag) = match named.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
            _ => (named, None),
        };
        let (domain, path) = match name.split_once('/') {
            Some((domain, path)) if is_like_a_host(domain) => (Some(domain), path),
            _ => (None, name),
        };
        // An upper-case letter is the most likely mistake, so it has its own error.
        if path.bytes().any(|b| b.is_ascii_uppercase()) {
            return Err(NotAnImage::Uppercase(path.into()));
        }
        let fits = domain.is_none_or(is_domain)
            && path.split('/').all(is_component)
            && tag.is_none_or(is_tag)
            && digest.is_none_or(is_digest);
        match fits {
            false => Err(NotAnImage::Format),
            true if name.len() > NAME_MAX => Err(NotAnImage::TooLong),
            true => Ok(Self { domain, path, tag, digest }),
        }
    }
}

/// True if the part before the first slash is a host: it contains a dot, a port or an upper-case letter, or is
/// `localhost`.
fn is_like_a_host(text: &str) -> bool {
    text.contains(['.', ':']) || text == "localhost" || text.bytes().any(|b| b.is_ascii_uppercase())
}

fn is_domain(domain: &str) -> bool {
    let (host, port) = match domain.rsplit_once(':') {
        Some((host, port)) if !domain.ends_with(']') => (host, Some(port)),
        _ => (domain, None),
    };
    if port.is_some_and(|port| port.is_empty() || !port.bytes().all(|b| b.is_ascii_digit())) {
        return false;
    }
    if let Some(inner) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        return !inner.is_empty() && inner.bytes().all(|b| b.is_ascii_hexdigit() || b == b':');
    }
    host.split('.').all(|label| {
        let plain = label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        !label.is_empty() && plain && !label.starts_with('-') && !label.ends_with('-')
    })
}

/// True for a component of a path: `[a-z0-9]+`, joined by `.`, `_`, `__` or any number of `-`.
fn is_component(part: &str) -> bool {
    let alnum = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = part.as_bytes();
    bytes.first().is_some_and(alnum)
        && bytes.last().is_some_and(alnum)
        && bytes
            .split(alnum)
            .all(|sep| matches!(sep, b"" | b"." | b"_" | b"__") || sep.iter().all(|b| *b == b'-'))
}

fn is_tag(text: &str) -> bool {
    let word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    text.len() <= TAG_MAX
        && text.bytes().next().is_some_and(word)
        && text.bytes().all(|b| word(b) || b == b'.' || b == b'-')
}

fn is_digest(text: &str) -> bool {
    let hex = |text: &str| text.len() >= 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
    text.split_once(':').is_some_and(|(kind, value)| !kind.is_empty() && hex(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_docker() {
        let digest = format!("sha256:{}", "0a".repeat(32));
        for good in [
            "demo",
            "demo:1",
            "library/nginx:1.27-alpine",
            "localhost:5000/a/b__c:V_1",
            "127.0.0.1:5999/x:1",
            "[::1]:5000/x",
            "Host.example/x",
            "a--b/c.d_e",
            &digest,
            &format!("demo:1@{digest}"),
        ] {
            assert!(ImageName::parse(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "demo:1:2",
            "a b",
            "-a",
            "a..b",
            "a___b",
            "a/",
            "/a",
            "a:",
            "a:-1",
            "a@b",
            "a\n",
            "x.y:port/a",
        ] {
            assert_eq!(ImageName::parse(bad), Err(NotAnImage::Format), "{bad}");
        }
        assert_eq!(ImageName::parse("UPPER:1"), Err(NotAnImage::Uppercase("UPPER".into())));
        assert_eq!(ImageName::parse(&"a".repeat(256)), Err(NotAnImage::TooLong));
        let whole = format!("r.example:5000/a/b:1@{digest}");
        let parts = ImageName::parse(&whole).unwrap();
        let wanted = (Some("r.example:5000"), "a/b", Some("1"), Some(digest.as_str()));
        assert_eq!((parts.domain, parts.path, parts.tag, parts.digest), wanted);
    }
}
