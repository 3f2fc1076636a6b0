//! Data of a volume that was replaced or set aside. It stays on its node, as a volume of its own.

use std::time::Duration;

use crate::cluster::backup_file::{time_in, time_out};
use crate::time::Timestamp;

/// Time for which replaced data stays, unless a container uses it.
pub const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
const MARK: &str = ".before-";
/// Most characters of the volume's name. The whole name is that of a folder.
const LONGEST: usize = 200;

/// Returns the name of the volume with the data of `volume` that was replaced at this time.
pub fn name(volume: &str, at: Timestamp) -> String {
    let volume = volume.get(..LONGEST).unwrap_or(volume);
    format!("{volume}{MARK}{}Z", time_out(at))
}

/// Returns the time at which data was replaced; none if this is no name of such a volume.
pub fn replaced_at(name: &str) -> Option<Timestamp> {
    let (_, time) = name.rsplit_once(MARK)?;
    time_in(time.strip_suffix('Z')?)
}

/// True if `kept` is the name of replaced data of `volume`.
pub fn is_of(kept: &str, volume: &str) -> bool {
    replaced_at(kept).is_some_and(|at| name(volume, at) == kept)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::valid::volume_name;

    #[test]
    fn names_are_valid_and_have_the_time() {
        let at = Timestamp(1_795_232_523_007);
        assert_eq!(name("db-data", at), "db-data.before-2026-11-21T034203Z");
        for volume in ["db", &"v".repeat(255)] {
            let name = name(volume, at);
            volume_name(&name).unwrap();
            assert!(is_of(&name, volume) && !is_of(&name, "d"));
            assert_eq!(replaced_at(&name), Some(Timestamp(1_795_232_523_000)), "{name}");
        }
        for other in ["db", "db.before-", "db.before-now", "0a1b2c3d", "db.before-2026-11-21T034203Z.x"] {
            assert_eq!(replaced_at(other), None, "{other}");
        }
    }
}
