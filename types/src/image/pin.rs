//! The image that a service gets for a tag. With a digest, all nodes run the same image even if they pull it later, and an
//! update to a tag that was pushed again has an effect.

use std::time::Duration;

use super::name::{ImageName, digest_of_tag};

/// Time limit of clients for a lookup, a little above that of nodes.
pub const LOOKUP_LIMIT: Duration = Duration::from_secs(35);
/// Time limit of clients for the lists of the nodes' images.
pub const LIST_LIMIT: Duration = Duration::from_secs(3);

/// What a client has found out about a tag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Lookup {
    /// It has not asked.
    #[default]
    Skipped,
    /// The tag stands for this digest now.
    Digest(String),
    /// The image was loaded: each node uses its own copy, or that of a manager.
    Loaded,
    /// The lookup has failed for this reason.
    Failed(String),
}

/// Result of [`pin`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pinned {
    /// The image to store.
    pub image: String,
    /// Warning for the user if the service may not run the registry's current image.
    pub warning: Option<String>,
}

/// Returns the image for a request. `stored`: the present image of the service; empty for a new one. It stays as it is
/// written unless the tag is known to stand for something else.
pub fn pin(requested: &str, stored: &str, lookup: &Lookup) -> Pinned {
    let (image, warning) = match (lookup, digest_of_tag(stored, requested)) {
        _ if ImageName::split(requested).digest.is_some() => (requested.to_owned(), None),
        (Lookup::Digest(digest), current) if current != Some(digest) => {
            (format!("{requested}@{digest}"), None)
        }
        (Lookup::Digest(_), _) | (Lookup::Skipped, Some(_)) => (stored.to_owned(), None),
        (Lookup::Loaded, _) | (Lookup::Skipped, None) => (requested.to_owned(), None),
        (Lookup::Failed(why), Some(current)) => {
            let warning = format!(
                "image {requested} may be outdated: it stays at {current}, because its tag could not be resolved ({why})"
            );
            (stored.to_owned(), Some(warning))
        }
        (Lookup::Failed(why), None) => {
            let warning = format!(
                "image {requested} could not be accessed on a registry to record its digest ({why}). Nodes may have \
                 different versions of it"
            );
            (requested.to_owned(), Some(warning))
        }
    };
    Pinned { image, warning }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_gets_the_digest_that_it_means_now() {
        let (a, b) = (Lookup::Digest("sha256:a".into()), Lookup::Digest("sha256:b".into()));
        let failed = Lookup::Failed("down".into());
        for (requested, stored, lookup, image, warning) in [
            ("web:1", "", &a, "web:1@sha256:a", ""),
            ("web:1", "web:1@sha256:a", &b, "web:1@sha256:b", ""),
            ("web", "web:latest@sha256:a", &a, "web:latest@sha256:a", ""),
            ("web", "web:latest@sha256:a", &Lookup::Skipped, "web:latest@sha256:a", ""),
            ("web:1", "web:10@sha256:a", &Lookup::Skipped, "web:1", ""),
            ("web:1", "web:1@sha256:a", &Lookup::Loaded, "web:1", ""),
            ("web:1", "web:1@sha256:a", &failed, "web:1@sha256:a", "may be outdated"),
            ("web:1", "", &failed, "web:1", "could not be accessed"),
            ("web@sha256:c", "web@sha256:a", &b, "web@sha256:c", ""),
            ("web@sha256:c", "", &failed, "web@sha256:c", ""),
        ] {
            let pinned = pin(requested, stored, lookup);
            let text = pinned.warning.unwrap_or_default();
            assert_eq!(pinned.image, image, "{requested} {stored} {lookup:?}");
            assert!(
                text.contains(warning) && text.is_empty() == warning.is_empty(),
                "{requested} {lookup:?}: {text}"
            );
        }
    }
}
