//! Parser for the short form of a mount: `[SOURCE:]TARGET[:OPTION,…]`, as in `--volume data:/data:ro`.

use crate::container::Propagation;

/// Parts of a mount in the short form. The source and the target are not checked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShortMount<'a> {
    /// Volume or path of the node. `None` for a volume without a name.
    pub source: Option<&'a str>,
    /// Path in the container.
    pub target: &'a str,
    /// True if the container cannot write to the mount.
    pub read_only: bool,
    /// True if a new volume stays empty, without the image's files.
    pub no_copy: bool,
    /// Propagation of a bind mount.
    pub propagation: Option<Propagation>,
    /// SELinux label of a bind mount: `z` (shared) or `Z` (private).
    pub selinux: Option<&'a str>,
    /// Consistency requirement, which has an effect only in virtual machines.
    pub consistency: Option<&'a str>,
}

/// Parses a mount in the short form.
///
/// # Errors
/// The text has another format. The message names the wrong part, and not the text.
pub fn parse(text: &str) -> Result<ShortMount<'_>, String> {
    let parts: Vec<&str> = text.split(':').collect();
    if is_windows(&parts) {
        return Err(
            "Windows paths are not supported, because nodes run Linux: use the path on the node, with `/`"
                .into(),
        );
    }
    let (source, target, options) = match parts.as_slice() {
        [target] => (None, *target, ""),
        [source, target] => (Some(*source), *target, ""),
        [source, target, options] => (Some(*source), *target, *options),
        _ => return Err("too many colons: expected SOURCE:TARGET or SOURCE:TARGET:ro".into()),
    };
    if source == Some("") {
        return Err("the source before `:` is empty".into());
    }
    let mut mount = ShortMount { source, target, ..ShortMount::default() };
    for option in options.split(',').filter(|option| !option.is_empty()) {
        mount.set(option)?;
    }
    Ok(mount)
}

impl<'a> ShortMount<'a> {
    fn set(&mut self, option: &'a str) -> Result<(), String> {
        match option {
            "ro" => self.read_only = true,
            "rw" => self.read_only = false,
            "nocopy" | "volume-nocopy" => self.no_copy = true,
            "z" | "Z" => self.selinux = Some(option),
            // A missing comma, as in Zabbix's files. Compose accepts them.
            "roz" | "roZ" | "rwz" | "rwZ" => {
                let (access, label) = option.split_at(2);
                (self.read_only, self.selinux) = (access == "ro", Some(label));
            }
            "cached" | "delegated" | "consistent" => self.consistency = Some(option),
            _ => match Propagation::parse(option) {
                Some(propagation) => self.propagation = Some(propagation),
                None => return Err(format!("unknown option `{option}`: use `ro` or `rw`")),
            },
        }
        Ok(())
    }
}

/// True if the source is a path such as `C:\data` or `.\data`.
fn is_windows(parts: &[&str]) -> bool {
    let is_drive = parts[0].len() == 1 && parts[0].starts_with(|c: char| c.is_ascii_alphabetic());
    let has_drive = match parts {
        [_, path, target, ..] => path.starts_with(['\\', '/']) && target.starts_with(['/', '\\']),
        _ => false,
    };
    (is_drive && has_drive) || (parts[0].contains('\\') && !parts[0].starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_the_short_form() {
        let named = |source, target| ShortMount { source: Some(source), target, ..ShortMount::default() };
        assert_eq!(parse("/data"), Ok(ShortMount { target: "/data", ..ShortMount::default() }));
        assert_eq!(parse("db:/data"), Ok(named("db", "/data")));
        assert_eq!(parse("db:/data:"), Ok(named("db", "/data")));
        let disk = "/dev/disk/by-label/My\\x20Disk";
        assert_eq!(parse(&format!("{disk}:/disk")), Ok(named(disk, "/disk")));
        let options = ShortMount { read_only: true, no_copy: true, ..named("db", "/data") };
        assert_eq!(parse("db:/data:ro,nocopy"), Ok(options));
        assert_eq!(parse("/a:/a:roz"), parse("/a:/a:ro,z"));
        assert_eq!(parse("/a:/a:rwz"), parse("/a:/a:rw,z"));
        let options = ShortMount {
            propagation: Some(Propagation::RSlave),
            selinux: Some("Z"),
            consistency: Some("cached"),
            ..named("/srv", "/srv")
        };
        assert_eq!(parse("/srv:/srv:rslave,Z,cached"), Ok(options));
    }

    #[test]
    fn messages_name_the_wrong_part() {
        for (text, why) in [
            (":/data", "is empty"),
            ("a:b:c:d", "too many colons"),
            ("db:/data:often", "unknown option `often`"),
            ("C:\\data:/data", "Windows"),
            ("C:/data:/data", "Windows"),
            (".\\data:/data", "Windows"),
        ] {
            assert!(parse(text).unwrap_err().contains(why), "{text}");
        }
    }
}
