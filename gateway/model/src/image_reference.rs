//! Compares names of images.

use swarm_proto::v1;
use swarm_types::id::is_prefix;
use swarm_types::image::name::ImageName;

use crate::pattern;

/// Returns the short form that Docker prints, without the default registry `docker.io` and the default namespace
/// `library`.
fn familiar(name: &str) -> &str {
    let hub = ["docker.io/", "index.docker.io/"].into_iter().find_map(|hub| name.strip_prefix(hub));
    let name = hub.unwrap_or(name);
    name.strip_prefix("library/").filter(|rest| !rest.contains('/')).unwrap_or(name)
}

/// Returns the name without tag and digest.
fn repository(name: &str) -> &str {
    let name = name.split('@').next().unwrap_or_default();
    match name.rsplit_once(':') {
        // A colon before a slash belongs to the registry's port.
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => name,
    }
}

/// True if both names refer to the same image.
pub fn is_same(one: &str, other: &str) -> bool {
    let (Ok(a), Ok(b)) = (ImageName::parse(familiar(one)), ImageName::parse(familiar(other))) else {
        return one == other;
    };
    let tag = |name: &ImageName<'_>| match (name.tag, name.digest) {
        (None, None) => Some("latest".to_owned()),
        (tag, _) => tag.map(str::to_owned),
    };
    let is_version = match (a.digest, b.digest) {
        (Some(a), Some(b)) => a == b,
        _ => tag(&a) == tag(&b),
    };
    (a.domain, a.path) == (b.domain, b.path) && is_version
}

/// Returns the digest in `pinned`, if the rest of it is `tag` in any spelling.
pub fn digest_of_tag<'a>(pinned: &'a str, tag: &str) -> Option<&'a str> {
    let (name, digest) = pinned.split_once('@')?;
    (!tag.contains('@') && is_same(name, tag)).then_some(digest)
}

/// Returns the digest that an image has in the repository of `name`.
pub fn digest_in<'a>(image: &'a v1::ImageInfo, name: &str) -> Option<&'a str> {
    image.digests.iter().find_map(|known| digest_of_tag(known, repository(name)))
}

/// True if the reference is the image's id, a prefix of it, or one of its names.
pub fn is_named(image: &v1::ImageInfo, reference: &str) -> bool {
    let id = image.id.strip_prefix("sha256:").unwrap_or(&image.id);
    let wanted = reference.strip_prefix("sha256:").unwrap_or(reference);
    let is_id = is_prefix(wanted, id);
    is_id || image.tags.iter().chain(&image.digests).any(|name| is_same(name, reference))
}

/// True if the pattern matches the whole name, or the name without tag and digest.
pub fn is_like(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (familiar(pattern), familiar(name));
    pattern::is_like(pattern, name) || pattern::is_like(pattern, repository(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a";

    #[test]
    fn names_of_the_same_image() {
        let pinned = format!("busybox:1@{DIGEST}");
        for (a, b, are_same) in [
            ("busybox", "busybox:latest", true),
            ("docker.io/library/busybox:1", "busybox:1", true),
            ("r:5000/app", "r:5000/app:latest", true),
            ("busybox:1", &pinned, true),
            ("busybox", &pinned, false),
            ("busybox:1", "busybox:2", false),
            ("r:5000/app", "app", false),
        ] {
            assert_eq!((is_same(a, b), is_same(b, a)), (are_same, are_same), "{a} {b}");
        }
    }

    #[test]
    fn an_image_has_names_and_an_id() {
        let digests = vec![format!("app@{DIGEST}")];
        let image =
            v1::ImageInfo { id: DIGEST.into(), tags: vec!["app:1".into()], digests, ..Default::default() };
        for name in ["app:1", "0a0a", DIGEST, &format!("app@{DIGEST}")] {
            assert!(is_named(&image, name), "{name}");
        }
        assert!(!is_named(&image, "app") && !is_named(&image, "0b0b"));
    }

    #[test]
    fn references_are_patterns() {
        for (pattern, name, fits) in [
            ("r:5000/app", "r:5000/app:1", true),
            ("r:5000/app:1", "r:5000/app:1", true),
            ("r:5000/app:2", "r:5000/app:1", false),
            ("app*", "app-web:1", true),
            ("*:1", "app:1", true),
            ("docker.io/library/busybox", "busybox:1", true),
            ("app", "r:5000/app:1", false),
        ] {
            assert_eq!(is_like(pattern, name), fits, "{pattern} {name}");
        }
    }
}
