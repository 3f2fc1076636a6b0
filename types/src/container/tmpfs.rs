//! Parser for tmpfs options, as in `--tmpfs /run:exec,size=64m,uid=1000`.

use crate::container::{Mount, MountKind};
use crate::text::size;

/// Flags of mount(8), each with its opposite. A tmpfs has the second of each pair by default.
const FLAGS: [(&str, &str); 8] = [
    ("exec", "noexec"),
    ("suid", "nosuid"),
    ("dev", "nodev"),
    ("noatime", "atime"),
    ("nodiratime", "diratime"),
    ("strictatime", "nostrictatime"),
    ("norelatime", "relatime"),
    ("sync", "async"),
];

/// Options of tmpfs(5) with a value, except `size` and `mode`.
const VALUES: [&str; 5] = ["uid", "gid", "nr_inodes", "nr_blocks", "mpol"];

/// Parses `TARGET[:OPTION,…]`.
///
/// # Errors
///
/// An option is unknown, or its value is invalid.
pub fn parse(text: &str) -> Result<Mount, String> {
    let (target, given) = text.split_once(':').unwrap_or((text, ""));
    let (mut size_bytes, mut mode, mut read_only, mut options) = (0, 0, false, Vec::new());
    for option in given.split(',').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        match (key, value) {
            ("size", share) if is_share(share) => put(&mut options, option),
            ("size", value) => {
                let size = size::parse(value);
                size_bytes = size.map_err(|_| format!("`{option}` is not a size, e.g. size=64m"))?;
            }
            ("mode", value) => {
                let bits = u32::from_str_radix(value, 8);
                mode = bits.map_err(|_| format!("`{option}` is not an octal number, e.g. mode=1777"))?;
            }
            ("ro" | "rw", "") => read_only = key == "ro",
            ("defaults", "") => {}
            _ if is_option(option) => put(&mut options, option),
            _ => {
                let values = VALUES.join("=, ");
                return Err(format!(
                    "unknown tmpfs option `{option}`: valid options are size=, mode=, {values}=, exec, \
                     suid, dev, ro and noatime"
                ));
            }
        }
    }
    let kind = MountKind::Tmpfs { size_bytes, mode, options };
    Ok(Mount { kind, source: String::new(), target: target.to_owned(), read_only })
}

/// True if [`parse`] accepts an option, provided that its value is valid.
pub fn is_known(option: &str) -> bool {
    let key = option.split('=').next().unwrap_or_default();
    ["", "size", "mode", "ro", "rw", "defaults"].contains(&key) || is_option(option)
}

/// True if [`MountKind::Tmpfs`] can contain this option.
pub fn is_option(option: &str) -> bool {
    match option.split_once('=') {
        Some(("size", value)) => is_share(value),
        Some(("uid" | "gid", value)) => value.parse::<u32>().is_ok(),
        Some((key, value)) => VALUES.contains(&key) && !value.is_empty() && !value.contains(','),
        None => FLAGS.iter().any(|(flag, opposite)| [*flag, *opposite].contains(&option)),
    }
}

/// True for a percentage of the node's memory, such as `50%`.
fn is_share(value: &str) -> bool {
    value.strip_suffix('%').is_some_and(|share| share.parse::<u8>().is_ok())
}

/// Adds an option and removes an earlier one with the same key. Flags that every tmpfs has are left out.
fn put(options: &mut Vec<String>, option: &str) {
    let key = |option: &str| match FLAGS.iter().find(|(_, opposite)| *opposite == option) {
        Some((flag, _)) => (*flag).to_owned(),
        None => option.split('=').next().unwrap_or_default().to_owned(),
    };
    options.retain(|other| key(other) != key(option));
    if !FLAGS.iter().any(|(_, opposite)| *opposite == option) {
        options.push(option.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(u64, u32, String, bool), String> {
        let mount = parse(text)?;
        assert_eq!((mount.source.as_str(), mount.target.as_str()), ("", "/run"));
        let MountKind::Tmpfs { size_bytes, mode, options } = mount.kind else { panic!("a tmpfs") };
        assert!(options.iter().all(|option| is_option(option)), "{options:?}");
        Ok((size_bytes, mode, options.join(","), mount.read_only))
    }

    #[test]
    fn options_are_dockers() {
        for (text, read_as) in [
            ("/run", (0, 0, "", false)),
            ("/run:size=4k,mode=755,ro", (4096, 0o755, "", true)),
            ("/run:size=1.5 MB", (3 << 19, 0, "", false)),
            ("/run:rw,noexec,nosuid,nodev", (0, 0, "", false)),
            ("/run:exec,uid=1000,gid=100", (0, 0, "exec,uid=1000,gid=100", false)),
            ("/run:exec,suid,noexec,uid=1,uid=2", (0, 0, "suid,uid=2", false)),
            ("/run:size=50%,nr_inodes=10k", (0, 0, "size=50%,nr_inodes=10k", false)),
        ] {
            let (size, mode, options, read_only) = read_as;
            assert_eq!(read(text), Ok((size, mode, options.to_owned(), read_only)), "{text}");
        }
        for text in ["size=x", "mode=9", "uid=root", "uid", "colour=red", "exec=1", "ro=1"] {
            assert!(read(&format!("/run:{text}")).unwrap_err().contains(&format!("`{text}`")), "{text}");
        }
    }
}
