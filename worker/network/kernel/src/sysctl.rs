//! Settings below `/proc/sys/net`, which belong to the network namespace of the calling thread.

pub(crate) mod files;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};

use crate::namespace::enter;

const FOLDER: &str = "/proc/sys/net";

/// A setting that differs from the plan, and its current value; none: the setting does not exist (yet).
pub(crate) type Different = (String, Option<String>);

fn path(key: &str) -> io::Result<PathBuf> {
    let inside = Path::new(key).components().all(|part| matches!(part, Component::Normal(_)));
    if inside { Ok(Path::new(FOLDER).join(key)) } else { Err(io::ErrorKind::InvalidInput.into()) }
}

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

/// True if the error shows that a setting holds without being written: it disables IPv6 on a device that has none,
/// because of a small MTU or of the kernel.
fn is_implied(key: &str, value: &str, err: &io::Error) -> bool {
    err.kind() == io::ErrorKind::NotFound && key.ends_with("/disable_ipv6") && value == "1"
}

/// Returns the device in a key such as `ipv4/conf/eth0/rp_filter`.
pub(crate) fn device(key: &str) -> Option<&str> {
    let mut parts = key.split('/').skip(1);
    parts.next().filter(|part| *part == "conf").and(parts.next())
}

/// Open files of the settings of one namespace that were right at the last check. The kernel looks a path up among those of
/// all namespaces, which costs far more than reading it.
#[derive(Debug, Default)]
pub(crate) struct Watched(BTreeMap<String, File>);

impl Watched {
    /// True if a setting differs from the plan, of those that can be read at any time. Reading `addr_gen_mode` takes the
    /// lock for all network devices of the machine, and the kernel repeats the call at full speed until that is free.
    pub(crate) fn is_any_wrong(
        &mut self,
        namespace: &File,
        home: &File,
        wanted: &BTreeMap<String, String>,
    ) -> bool {
        // The file of a device that was removed or renamed cannot be read any more, and is opened again.
        self.0.retain(|key, file| wanted.get(key).is_some_and(|value| has_value(file, value)));
        let is_unknown = |key: &String| !self.0.contains_key(key) && !key.ends_with("/addr_gen_mode");
        let rest: Vec<_> = wanted.iter().filter(|(key, _)| is_unknown(key)).collect();
        if rest.is_empty() || enter(namespace).is_err() {
            return false;
        }
        let mut is_wrong = false;
        for (key, value) in rest {
            match path(key).and_then(File::open) {
                Ok(file) if has_value(&file, value) => drop(self.0.insert(key.clone(), file)),
                Err(err) if is_implied(key, value, &err) => {}
                Ok(_) | Err(_) => is_wrong = true,
            }
        }
        enter(home).is_ok() && is_wrong
    }
}

fn has_value(file: &File, value: &str) -> bool {
    let mut buffer = [0; 256];
    let text = file.read_at(&mut buffer, 0).ok().and_then(|length| str::from_utf8(&buffer[..length]).ok());
    text.is_some_and(|text| words(text) == words(value))
}

/// Returns the settings that differ from the plan.
pub(crate) fn differences(
    namespace: &File,
    home: &File,
    wanted: &BTreeMap<String, String>,
) -> io::Result<Vec<Different>> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    enter(namespace)?;
    let look = |(key, value): (&String, &String)| match path(key).and_then(fs::read_to_string) {
        Ok(there) if words(&there) == words(value) => None,
        Ok(there) => Some((key.clone(), Some(there.trim().to_owned()))),
        Err(err) if is_implied(key, value, &err) => None,
        Err(_) => Some((key.clone(), None)),
    };
    let different = wanted.iter().filter_map(look).collect();
    enter(home)?;
    Ok(different)
}

/// Writes the settings that differ from the plan. Returns the number written, and those that failed.
pub(crate) fn apply(
    namespace: &File,
    home: &File,
    wanted: &BTreeMap<String, String>,
) -> io::Result<(usize, Vec<(String, io::Error)>)> {
    if wanted.is_empty() {
        return Ok((0, Vec::new()));
    }
    enter(namespace)?;
    let (mut written, mut failed) = (0, Vec::new());
    // When a host begins to forward IPv6, the kernel drops what it learnt from router advertisements on every
    // device that is not set to accept them while forwarding (`accept_ra`): write `forwarding` last.
    let is_last = |key: &&String| key.ends_with("/forwarding");
    let order = wanted.keys().filter(|key| !is_last(key)).chain(wanted.keys().filter(is_last));
    for (key, value) in order.map(|key| (key, &wanted[key])) {
        let write = || {
            let path = path(key)?;
            if fs::read_to_string(&path).is_ok_and(|there| words(&there) == words(value)) {
                return Ok(0);
            }
            fs::write(&path, value).map(|()| 1)
        };
        match write() {
            Ok(count) => written += count,
            // The plan has this for the devices of other programs too, and Docker removes one with each container.
            Err(err) if err.kind() == io::ErrorKind::NotFound && key.ends_with("/accept_ra") => {}
            Err(err) if is_implied(key, value, &err) => {}
            Err(err) => failed.push((key.clone(), err)),
        }
    }
    enter(home)?;
    Ok((written, failed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_below_conf_have_a_device() {
        assert_eq!(device("ipv6/conf/eth0.7/accept_ra"), Some("eth0.7"));
        assert_eq!(device("ipv4/ip_forward"), None);
        assert_eq!(device("ipv4/neigh/default/gc_thresh1"), None);
    }
}
