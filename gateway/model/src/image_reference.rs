//! Matches images with the references and patterns of Docker's clients.

use swarm_proto::v1;
use swarm_types::id::is_prefix;
use swarm_types::image::name::{ImageName, is_same};

use crate::pattern;

/// Returns the short form that Docker prints, with the tag and digest as they are.
fn familiar(text: &str) -> &str {
    let name = ImageName::split(text);
    &text[name.repository.len() - name.familiar_repository().len()..]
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
    pattern::is_like(pattern, name) || pattern::is_like(pattern, ImageName::split(name).repository)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a";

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
