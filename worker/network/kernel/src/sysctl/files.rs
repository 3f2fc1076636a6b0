//! Reads the settings that a host applies at each boot (sysctl.d(5)).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// A file in a later directory replaces one of the same name in an earlier one.
const DIRECTORIES: [&str; 5] =
    ["lib/sysctl.d", "usr/lib/sysctl.d", "usr/local/lib/sysctl.d", "run/sysctl.d", "etc/sysctl.d"];
/// Files that are applied after those of the directories.
const LAST_FILES: [&str; 2] = ["etc/sysctl.conf", "etc/ufw/sysctl.conf"];

/// Returns the last value that the files below `root` assign to one of these keys, such as `net/ipv4/ip_forward`.
pub(crate) fn configured(root: &Path, keys: &[&str]) -> Option<String> {
    let texts = paths(root).filter_map(|path| fs::read(path).ok()).map(String::from_utf8_lossy_owned);
    texts.filter_map(|text| last_value(&text, keys)).last()
}

fn paths(root: &Path) -> impl Iterator<Item = PathBuf> {
    let entries =
        DIRECTORIES.iter().filter_map(|name| fs::read_dir(root.join(name)).ok()).flatten().flatten();
    let mut by_name: BTreeMap<_, _> = entries.map(|entry| (entry.file_name(), entry.path())).collect();
    by_name.retain(|_, path| path.extension().is_some_and(|extension| extension == "conf"));
    by_name.into_values().chain(LAST_FILES.map(|name| root.join(name)))
}

fn last_value(text: &str, keys: &[&str]) -> Option<String> {
    // A comment begins with `#` or `;`, as no key does. A `-` before a key only silences errors.
    let is_wanted = |key: &str| keys.contains(&key.trim().trim_prefix('-').replace('.', "/").as_str());
    let assignments = text.lines().filter_map(|line| line.split_once('='));
    let (_, value) = assignments.rev().find(|(key, _)| is_wanted(key))?;
    value.split_whitespace().next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 1] = ["net/ipv4/ip_forward"];

    #[test]
    fn the_last_assignment_of_a_file_counts() {
        for (text, expected) in [
            ("net.ipv4.ip_forward=1", Some("1")),
            ("\r\n  net.ipv4.ip_forward = 1 \r\n", Some("1")),
            ("-net/ipv4/ip_forward = 1 # for the VPN", Some("1")),
            ("net.ipv4.ip_forward=1\nnet.ipv4.ip_forward=0\nvm.swappiness=1", Some("0")),
            ("#net.ipv4.ip_forward=1\n; net.ipv4.ip_forward=1", None),
            ("net.ipv4.ip_forward_use_pmtu=1", None),
        ] {
            assert_eq!(last_value(text, &KEYS).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn files_are_applied_in_the_order_of_their_names() {
        let root = tempfile::tempdir().unwrap();
        for (name, value, expected) in [
            ("etc/sysctl.d/90-off.conf.disabled", "1", None),
            ("usr/lib/sysctl.d/50-vendor.conf", "1", Some("1")),
            ("etc/sysctl.d/10-early.conf", "0", Some("1")),
            ("etc/sysctl.d/50-vendor.conf", "0", Some("0")),
            ("etc/sysctl.conf", "1", Some("1")),
        ] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("net.ipv4.ip_forward={value}\n")).unwrap();
            assert_eq!(configured(root.path(), &KEYS).as_deref(), expected, "{name}");
        }
    }
}
