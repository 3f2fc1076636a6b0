//! Image names: `[domain/]path[:tag][@digest]`, the grammar of the distribution project, with Docker's defaults.

/// Docker Hub in image names.
pub const HUB: &str = "docker.io";
/// Host of Docker Hub's registry.
pub const HUB_REGISTRY: &str = "registry-1.docker.io";
/// Host of Docker Hub's search, and its former name in images.
pub const HUB_INDEX: &str = "index.docker.io";
/// Address under which Docker's clients keep the login for Docker Hub.
pub const HUB_LOGIN: &str = "https://index.docker.io/v1/";
/// Namespace of the images on Docker Hub whose path has only one part.
pub const OFFICIAL: &str = "library/";

/// Parts of an image name as written. Its methods add the defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageName<'a> {
    /// Domain and path together.
    pub repository: &'a str,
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
    /// Splits any text as an image name, without checking its parts.
    pub fn split(text: &'a str) -> Self {
        let (named, digest) =
            text.split_once('@').map_or((text, None), |(named, digest)| (named, Some(digest)));
        let (repository, tag) = match named.rsplit_once(':') {
            // A colon before a slash belongs to the registry's port.
            Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
            _ => (named, None),
        };
        let (domain, path) = match repository.split_once('/') {
            Some((domain, path)) if is_like_a_host(domain) => (Some(domain), path),
            _ => (None, repository),
        };
        Self { repository, domain, path, tag, digest }
    }

    /// Parses an image name.
    ///
    /// # Errors
    /// See [`NotAnImage`].
    pub fn parse(text: &'a str) -> Result<Self, NotAnImage> {
        let name @ Self { repository, domain, path, tag, digest } = Self::split(text);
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
            true if repository.len() > NAME_MAX => Err(NotAnImage::TooLong),
            true => Ok(name),
        }
    }

    /// Returns the host and port of the registry.
    pub fn registry(&self) -> &'a str {
        self.domain.filter(|domain| *domain != HUB_INDEX).unwrap_or(HUB)
    }

    /// Returns the path in the registry: `library/nginx` for `nginx`.
    pub fn full_path(&self) -> String {
        let is_official = self.registry() == HUB && !self.path.contains('/');
        format!("{}{}", if is_official { OFFICIAL } else { "" }, self.path)
    }

    /// Returns the repository as Docker prints it, the same for all its spellings: `nginx` for `docker.io/library/nginx`.
    pub fn familiar_repository(&self) -> &'a str {
        let official = self.path.strip_prefix(OFFICIAL).filter(|rest| !rest.contains('/'));
        if self.registry() == HUB { official.unwrap_or(self.path) } else { self.repository }
    }

    /// Returns the last part of the path, which usually names the program.
    pub fn base_name(&self) -> &'a str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    /// Returns the tag that the name stands for: `latest` if it has neither tag nor digest.
    pub fn effective_tag(&self) -> Option<&'a str> {
        self.tag.or(self.digest.is_none().then_some("latest"))
    }

    /// Returns what selects the image in its repository: the digest, or else the tag.
    pub fn version(&self) -> &'a str {
        self.digest.or(self.effective_tag()).unwrap_or_default()
    }
}

/// True if both names refer to the same image: by their digests if both have one, otherwise by their tags.
pub fn is_same(one: &str, other: &str) -> bool {
    let (one, other) = (ImageName::split(one), ImageName::split(other));
    let is_same_version = match (one.digest, other.digest) {
        (Some(one), Some(other)) => one == other,
        _ => one.effective_tag() == other.effective_tag(),
    };
    is_same_version
        && (one.registry(), one.familiar_repository()) == (other.registry(), other.familiar_repository())
}

/// Returns the name without its digest.
pub fn without_digest(name: &str) -> &str {
    name.split_once('@').map_or(name, |(named, _)| named)
}

/// Returns the name with the tag `latest` if it has neither tag nor digest.
pub fn with_default_tag(text: &str) -> String {
    let name = ImageName::split(text);
    if name.tag.or(name.digest).is_some() { text.to_owned() } else { format!("{text}:{}", name.version()) }
}

/// Returns the digest in `pinned`, if the rest of it is `tag` in any spelling.
pub fn digest_of_tag<'a>(pinned: &'a str, tag: &str) -> Option<&'a str> {
    let is_its_tag = ImageName::split(tag).digest.is_none() && is_same(without_digest(pinned), tag);
    ImageName::split(pinned).digest.filter(|_| is_its_tag)
}

/// Returns the digest that one of the `pinned` names has in the repository of `name`.
pub fn digest_in<'a>(pinned: &'a [String], name: &str) -> Option<&'a str> {
    pinned.iter().find_map(|known| digest_of_tag(known, ImageName::split(name).repository))
}

/// Returns the name under which the login for a registry's address is kept, such as `reg.example` for `https://reg.example/v2/`.
pub fn login_host(address: &str) -> &str {
    let address = address.trim();
    let place = address.split_once("://").map_or(address, |(_, place)| place);
    match place.split('/').next().unwrap_or(place) {
        "" | HUB_INDEX | HUB_REGISTRY => HUB,
        host => host,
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

    #[test]
    fn names_of_the_same_image() {
        for (one, other, are_same) in [
            ("busybox", "busybox:latest", true),
            ("docker.io/library/busybox:1", "busybox:1", true),
            ("index.docker.io/busybox:1", "library/busybox:1", true),
            ("r:5000/app", "r:5000/app:latest", true),
            ("busybox:1", "busybox:1@sha256:a", true),
            ("busybox@sha256:a", "busybox:1@sha256:a", true),
            ("busybox:1@sha256:b", "busybox:1@sha256:a", false),
            ("busybox", "busybox:1@sha256:a", false),
            ("busybox:1", "busybox:2", false),
            ("r:5000/app", "app", false),
            ("reg.io/library/a", "reg.io/a", false),
            ("docker.io/reg.io/a", "reg.io/a", false),
        ] {
            assert_eq!((is_same(one, other), is_same(other, one)), (are_same, are_same), "{one} {other}");
        }
    }

    #[test]
    fn docker_hub_has_one_login() {
        for address in ["", HUB, HUB_INDEX, HUB_REGISTRY, HUB_LOGIN] {
            assert_eq!(login_host(address), HUB, "{address}");
        }
        assert_eq!(login_host(" http://reg.example:5000/v2/"), "reg.example:5000");
    }
}
