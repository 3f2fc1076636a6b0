//! Checks of secrets, configs and volumes, and of the references to them in containers.

use std::collections::BTreeSet;

use super::{Invalid, invalid, labels, no_nul, unusable};
use crate::container::{Follow, VolumeMount};
use crate::data::{DataKind, DataReference, DataSpec};
use crate::template::task as template;
use crate::volume::{LOCAL, VolumeSpec};

/// Checks a secret or config.
pub fn data(kind: DataKind, spec: &DataSpec) -> Result<(), Invalid> {
    data_name(kind, &spec.annotations.name)?;
    labels("labels", &spec.annotations.labels)?;
    content(kind, spec.content.0.len())?;
    if !spec.is_template {
        return Ok(());
    }
    let Ok(text) = std::str::from_utf8(&spec.content.0) else {
        return invalid(kind.as_str(), "a template must be UTF-8 text");
    };
    template::check_content(text)
        .or_else(|e| invalid(kind.as_str(), format!("template: {}", e.without_text())))
}

/// Checks the size of a secret or config.
pub fn content(kind: DataKind, bytes: usize) -> Result<(), Invalid> {
    let (what, most) = (kind.as_str(), kind.max_bytes());
    if bytes > most {
        return invalid(what, format!("it has {bytes} bytes; a {what} can have at most {most}"));
    }
    if bytes == 0 && kind == DataKind::Secret {
        return invalid(what, "it is empty; a secret must have at least 1 byte");
    }
    Ok(())
}

/// Checks the name of a secret or config (Docker Swarm's rule).
pub fn data_name(kind: DataKind, name: &str) -> Result<(), Invalid> {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    let ends = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_alphanumeric());
    let good =
        name.len() <= 64 && name.bytes().all(inner) && ends(name.bytes().next()) && ends(name.bytes().last());
    match good {
        true => Ok(()),
        false => invalid(
            format!("{} name", kind.as_str()),
            format!(
                "`{name}`: use 1 to 64 letters, digits, `-`, `_` and `.`, starting and ending with a letter or digit"
            ),
        ),
    }
}

/// Checks a volume.
pub fn volume(spec: &VolumeSpec) -> Result<(), Invalid> {
    volume_name(&spec.annotations.name)?;
    labels("labels", &spec.annotations.labels)?;
    if spec.backup.as_ref().is_some_and(|backup| backup.schedule.is_some()) && !spec.options.is_empty() {
        return invalid(
            "volume backup",
            "backups require data stored on the node, not on a mounted file system",
        );
    }
    if spec.standby > 1 {
        return invalid(
            "volume standby",
            format!("{}: a volume can have 0 or 1 standby copies", spec.standby),
        );
    }
    if (spec.snapshots || spec.standby > 0) && !spec.options.is_empty() {
        return invalid(
            "volume snapshots",
            "snapshots and standby copies require data stored on the node, not on a mounted file system",
        );
    }
    driver(&spec.driver, &spec.options)
}

/// Checks the name of a volume (Docker's rule), which becomes the name of a directory.
pub fn volume_name(name: &str) -> Result<(), Invalid> {
    let good = |b: u8| b.is_ascii_alphanumeric() || b"_.-".contains(&b);
    let first = name.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric());
    match first && (2..=255).contains(&name.len()) && name.bytes().all(good) {
        true => Ok(()),
        false => invalid(
            "volume name",
            format!(
                "`{name}`: use 2 to 255 letters, digits, `_`, `.` and `-`, starting with a letter or digit"
            ),
        ),
    }
}

fn driver(driver: &str, options: &std::collections::BTreeMap<String, String>) -> Result<(), Invalid> {
    if !driver.is_empty() && driver != LOCAL {
        return invalid(
            "volume driver",
            format!("`{driver}`: the only driver is `{LOCAL}`, which also mounts nfs and cifs"),
        );
    }
    if let Some(odd) = options.keys().find(|key| !["type", "o", "device"].contains(&key.as_str())) {
        return invalid("volume option", format!("`{odd}`: valid options are `type`, `o` and `device`"));
    }
    let given = |key: &str| options.get(key).is_some_and(|value| !value.is_empty());
    if given("type") != given("device") && options.get("type").is_none_or(|kind| kind != "tmpfs") {
        return invalid(
            "volume option",
            "`type` and `device` must be set together, as in `mount -t TYPE DEVICE`",
        );
    }
    options.values().try_for_each(|value| no_nul("volume option", value))
}

/// Checks a volume mount; `source` is the name of the volume, empty for an anonymous one.
pub(super) fn volume_mount(source: &str, mount: &VolumeMount) -> Result<(), Invalid> {
    if !source.is_empty() {
        let sample = template::check_name(source).or_else(|e| unusable("mount", &e))?;
        volume_name(&sample)?;
    } else if mount.follow == Follow::Require {
        return invalid("mount", "volume-follow=require requires a named volume");
    }
    let subpath = template::check(&mount.subpath).or_else(|e| unusable("mount", &e))?;
    if subpath.starts_with('/') || subpath.split('/').any(|part| part == "..") {
        return invalid(
            "mount",
            format!("volume-subpath `{}` must be a path inside the volume", mount.subpath),
        );
    }
    labels("volume-label", &mount.labels)?;
    for value in mount.labels.values().chain(mount.options.values()) {
        template::check(value).or_else(|e| unusable("mount", &e))?;
    }
    driver(&mount.driver, &mount.options)
}

/// Checks the secrets and configs of a container, and the paths of their files.
pub(super) fn references(all: &[DataReference]) -> Result<(), Invalid> {
    let mut paths = BTreeSet::new();
    for reference in all {
        let kind = reference.kind.as_str();
        if reference.name.is_empty() {
            return invalid(kind, "a name is required (`source=NAME`)");
        }
        let path = reference.path();
        no_nul(kind, &path)?;
        if path.ends_with('/') || path.split('/').any(|part| part == "..") {
            return invalid(kind, format!("target `{}` is not a valid file path", reference.target));
        }
        if reference.mode > 0o7777 {
            return invalid(kind, format!("mode {:o} is not a file mode", reference.mode));
        }
        if !paths.insert(path.clone()) {
            return invalid(kind, format!("duplicate target: {path}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Annotations;

    #[test]
    fn names_and_sizes_have_dockers_limits() {
        for good in ["a", "db.pass", "a-b_c.1", &"x".repeat(64)] {
            assert!(data_name(DataKind::Secret, good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "ä", &"x".repeat(65)] {
            assert!(data_name(DataKind::Secret, bad).is_err(), "{bad}");
        }
        assert!(content(DataKind::Secret, 511_999).is_ok() && content(DataKind::Secret, 512_000).is_err());
        assert!(
            content(DataKind::Config, 1_024_000).is_ok() && content(DataKind::Config, 1_024_001).is_err()
        );
        assert!(content(DataKind::Secret, 0).is_err() && content(DataKind::Config, 0).is_ok());
    }

    #[test]
    fn volumes_are_directories_or_mounts() {
        let spec = |name: &str, options: &[(&str, &str)]| VolumeSpec {
            annotations: Annotations { name: name.into(), ..Annotations::default() },
            options: options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
            ..VolumeSpec::default()
        };
        assert!(volume(&spec("data", &[])).is_ok());
        assert!(volume(&spec("data", &[("type", "nfs"), ("o", "addr=10.0.0.1"), ("device", ":/x")])).is_ok());
        assert!(volume(&spec("data", &[("type", "tmpfs"), ("o", "size=1m")])).is_ok());
        for bad in [
            spec("a", &[]),
            spec("a/b", &[]),
            spec("data", &[("type", "nfs")]),
            spec("data", &[("size", "1")]),
        ] {
            assert!(volume(&bad).is_err(), "{bad:?}");
        }
        for (source, good) in
            [("data", true), ("data-{{.Task.Slot}}", true), ("{{.Task.Slot}}", true), ("a/b", false)]
        {
            assert_eq!(volume_mount(source, &VolumeMount::default()).is_ok(), good, "{source}");
        }
        assert!(
            volume_mount("", &VolumeMount { follow: Follow::Require, ..VolumeMount::default() }).is_err()
        );
        assert!(
            volume_mount("data", &VolumeMount { subpath: "a/../b".into(), ..VolumeMount::default() })
                .is_err()
        );
    }

    #[test]
    fn one_file_for_each_target() {
        let file = |name: &str, target: &str| DataReference {
            name: name.into(),
            target: target.into(),
            mode: 0o444,
            ..DataReference::default()
        };
        assert!(references(&[file("a", ""), file("b", "")]).is_ok());
        assert!(references(&[file("a", "x"), file("b", "/run/secrets/x")]).is_err());
        assert!(references(&[file("a", "../x")]).is_err() && references(&[file("", "x")]).is_err());
    }
}
