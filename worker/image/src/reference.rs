//! [`Reference`]: name of an image as users write it, normalised as in Docker.
//!
//! `nginx` means `docker.io/library/nginx:latest`.

use std::fmt;

use swarm_types::image::name::{ImageName, NAME_MAX, NotAnImage};

use super::digest::Digest;

/// A normalised image name: registry, repository, and tag or digest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reference {
    domain: String,
    path: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

/// Reason why a text is not an image name. The messages are Docker's.
#[derive(Debug, thiserror::Error, Clone, PartialEq, Eq)]
pub enum ReferenceError {
    /// The text does not follow the grammar.
    #[error("invalid reference format")]
    Format,
    /// The repository has upper-case letters.
    #[error("invalid reference format: repository name must be lowercase")]
    Uppercase,
    /// The name is longer than 255 characters.
    #[error("repository name must not be more than {NAME_MAX} characters")]
    TooLong,
    /// The name could be mistaken for an image ID.
    #[error("invalid repository name ({0}), cannot specify 64-byte hexadecimal strings")]
    LooksLikeId(String),
    /// Only sha256 digests are supported.
    #[error("unsupported digest algorithm in `{0}`")]
    Algorithm(String),
}

impl Reference {
    /// Parses a name as users write it. Without tag and digest, the tag is `latest`.
    pub fn parse(text: &str) -> Result<Reference, ReferenceError> {
        if Digest::from_hex(text).is_some() {
            return Err(ReferenceError::LooksLikeId(text.to_string()));
        }
        let written = ImageName::parse(text).map_err(|why| match why {
            NotAnImage::Format => ReferenceError::Format,
            NotAnImage::Uppercase(_) => ReferenceError::Uppercase,
            NotAnImage::TooLong => ReferenceError::TooLong,
        })?;
        let digest = written.digest.map(digest).transpose()?;
        let (domain, path) = (written.registry().to_owned(), written.full_path());
        if domain.len() + 1 + path.len() > NAME_MAX {
            return Err(ReferenceError::TooLong);
        }
        let tag = written.effective_tag().map(str::to_owned);
        Ok(Reference { domain, path, tag, digest })
    }

    /// Returns the registry's host and port; `docker.io` if the name has none.
    pub fn domain(&self) -> &str {
        &self.domain
    }
    /// Returns the repository within the registry, such as `library/nginx`.
    pub fn path(&self) -> &str {
        &self.path
    }
    /// Returns the tag, if there is one.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }
    /// Returns the digest, if there is one.
    pub fn digest(&self) -> Option<&Digest> {
        self.digest.as_ref()
    }
    /// Returns registry and repository: `docker.io/library/nginx`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.domain, self.path)
    }
    /// Returns registry and repository as users write them: `nginx`.
    pub fn familiar_name(&self) -> String {
        ImageName::split(&self.name()).familiar_repository().to_owned()
    }
    /// Returns the whole name as users write it: `nginx:1`, `nginx@sha256:…`.
    pub fn familiar(&self) -> String {
        format!("{}{}", self.familiar_name(), self.suffix())
    }
    /// Returns the name of the same repository with only `digest`.
    pub(crate) fn with_digest(&self, digest: Digest) -> Reference {
        Reference { tag: None, digest: Some(digest), ..self.clone() }
    }
    /// Returns the same repository and tag in another registry.
    pub(crate) fn at(&self, domain: &str) -> Reference {
        Reference { domain: domain.to_owned(), ..self.clone() }
    }
    /// Returns the name with only its tag, if there is one.
    pub fn tagged(&self) -> Option<Reference> {
        self.tag.is_some().then(|| Reference { digest: None, ..self.clone() })
    }
    /// Returns the name without its tag if it has a digest, which alone identifies the image.
    pub(crate) fn canonical(&self) -> Reference {
        match &self.digest {
            Some(digest) => self.with_digest(digest.clone()),
            None => self.clone(),
        }
    }
    fn suffix(&self) -> String {
        let tag = self.tag.as_ref().map(|t| format!(":{t}")).unwrap_or_default();
        let digest = self.digest.as_ref().map(|d| format!("@{d}")).unwrap_or_default();
        tag + &digest
    }
}

impl fmt::Display for Reference {
    /// Writes the whole normalised name: `docker.io/library/nginx:latest`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name(), self.suffix())
    }
}

impl std::str::FromStr for Reference {
    type Err = ReferenceError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Reference::parse(text)
    }
}

fn digest(text: &str) -> Result<Digest, ReferenceError> {
    Digest::parse(text).map_err(|_| match text.starts_with("sha512:") {
        true => ReferenceError::Algorithm(text.to_string()),
        false => ReferenceError::Format,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const D: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    #[test]
    fn normalises_as_docker() {
        let with_digest = format!("nginx@{D}");
        let both = format!("nginx:1.2@{D}");
        let (long, long_both) =
            (format!("docker.io/library/nginx@{D}"), format!("docker.io/library/nginx:1.2@{D}"));
        for (text, normal, familiar) in [
            ("nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            ("nginx:1", "docker.io/library/nginx:1", "nginx:1"),
            ("bob/app", "docker.io/bob/app:latest", "bob/app:latest"),
            ("docker.io/nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            ("index.docker.io/bob/app:x", "docker.io/bob/app:x", "bob/app:x"),
            ("localhost/app", "localhost/app:latest", "localhost/app:latest"),
            (
                "localhost:5000/a/b-c__d.e:T_1",
                "localhost:5000/a/b-c__d.e:T_1",
                "localhost:5000/a/b-c__d.e:T_1",
            ),
            ("reg.example.com/app", "reg.example.com/app:latest", "reg.example.com/app:latest"),
            ("[::1]:5000/app", "[::1]:5000/app:latest", "[::1]:5000/app:latest"),
            ("docker.io/library/a/b", "docker.io/library/a/b:latest", "library/a/b:latest"),
            (&with_digest, &long, &with_digest),
            (&both, &long_both, &both),
        ] {
            let parsed = Reference::parse(text).unwrap();
            assert_eq!(parsed.to_string(), *normal, "{text}");
            assert_eq!(parsed.familiar(), *familiar, "{text}");
            assert_eq!(Reference::parse(&parsed.familiar()).unwrap(), parsed);
        }
    }

    #[test]
    fn refuses_what_docker_refuses_with_its_words() {
        for text in ["Nginx", "nginx/Foo:1", "docker.io/Nginx", "Foo:"] {
            assert_eq!(
                Reference::parse(text).unwrap_err().to_string(),
                "invalid reference format: repository name must be lowercase",
                "{text}"
            );
        }
        let bad_tag = format!("a:{}", "x".repeat(129));
        for text in [
            "",
            ":",
            "a:",
            "a:-x",
            "a//b",
            "-a",
            "a-",
            "a..b",
            "a___b",
            "a b",
            "a@sha256:12",
            "a/../b",
            "/a",
            "x.y:port/a",
            &bad_tag,
        ] {
            assert_eq!(Reference::parse(text), Err(ReferenceError::Format), "{text}");
        }
        assert_eq!(Reference::parse(&"a".repeat(300)), Err(ReferenceError::TooLong));
        assert!(matches!(Reference::parse(&D[7..]), Err(ReferenceError::LooksLikeId(_))));
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in "\\PC{0,80}") {
            if let Ok(r) = Reference::parse(&text) {
                prop_assert_eq!(Reference::parse(&r.to_string()).unwrap(), r.clone());
                prop_assert_eq!(Reference::parse(&r.familiar()).unwrap(), r);
            }
        }
        #[test]
        fn name_like_text_survives_its_own_print(text in "[a-z0-9.:/@_-]{0,40}") {
            if let Ok(r) = Reference::parse(&text) {
                prop_assert_eq!(Reference::parse(&r.to_string()).unwrap(), r.clone());
                prop_assert_eq!(Reference::parse(&r.familiar()).unwrap(), r);
            }
        }
    }
}
