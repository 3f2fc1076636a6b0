//! Names of the files with backups of clusters, and their folder in the place for backups of volumes.

use crate::id::ClusterId;
use crate::time::Timestamp;

/// Last part of the names.
pub const EXTENSION: &str = "swb";
/// Folder beside those of the repository. Restic ignores it.
pub const FOLDER: &str = "cluster";
/// Length of the time in a name, such as `2026-12-23T051200`.
const TIME: usize = 17;

/// Returns the name of a backup, without characters that scp(1) or a shell treats specially.
pub fn name(cluster: &ClusterId, made_at: Timestamp) -> String {
    format!("{cluster}-{}Z.{EXTENSION}", time_out(made_at))
}

/// Returns a time for a name of a file, without its milliseconds: `2026-12-23T051200`.
pub(crate) fn time_out(at: Timestamp) -> String {
    at.to_string().chars().take(19).filter(|c| *c != ':').collect()
}

/// Returns the cluster and the time of a backup, without its milliseconds; none if this is no name of a backup.
pub fn read(name: &str) -> Option<(ClusterId, Timestamp)> {
    let rest = name.strip_suffix(&format!("Z.{EXTENSION}"))?;
    let (cluster, time) = rest.split_at_checked(rest.len().checked_sub(TIME)?)?;
    Some((cluster.strip_suffix('-')?.parse().ok()?, time_in(time)?))
}

/// Reads what [`time_out`] returns.
pub(crate) fn time_in(text: &str) -> Option<Timestamp> {
    let time = jiff::civil::DateTime::strptime("%Y-%m-%dT%H%M%S", text).ok()?;
    let at = Timestamp(jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_millisecond().try_into().ok()?);
    // The parser also accepts signs, and numbers without their leading zeros.
    (time_out(at) == text).then_some(at)
}

/// Divides the URL of a backup into the place and the name of the file; none if it is the URL of a place.
pub fn split(url: &str) -> (&str, Option<&str>) {
    let url = url.trim().trim_end_matches('/');
    let file = url.rsplit_once('/').filter(|(_, name)| read(name).is_some());
    let parts = file.and_then(|(folder, name)| Some((folder.strip_suffix(FOLDER)?.strip_suffix('/')?, name)));
    parts.map_or((url, None), |(place, name)| (place, Some(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_the_cluster_and_the_time() {
        let cluster = ClusterId::new("c1");
        for seconds in [0, 951_782_400, 951_868_800, 1_795_232_523, 4_102_444_799] {
            let made_at = Timestamp(seconds * 1000);
            assert_eq!(read(&name(&cluster, made_at)), Some((cluster, made_at)), "{made_at}");
        }
        let whole = name(&cluster, Timestamp(1_795_232_523_007));
        assert_eq!(whole, "c1-2026-11-21T034203Z.swb");
        for odd in [
            "",
            "Z.swb",
            "c1-2026-13-21T034203Z.swb",
            "c1-2026-02-30T034203Z.swb",
            "c1-1969-12-31T235959Z.swb",
            "c1-2026-11-21T034203Z.swb-tmp-7",
            "ä-11-21T034203Z.swb",
        ] {
            assert_eq!(read(odd), None, "{odd}");
        }
    }

    #[test]
    fn a_url_is_that_of_a_place_or_of_a_file() {
        let file = "c1-2026-11-21T034203Z.swb";
        assert_eq!(split(&format!("s3://host/b/p/cluster/{file}")), ("s3://host/b/p", Some(file)));
        assert_eq!(split(" s3://host/b/cluster/ "), ("s3://host/b/cluster", None));
        assert_eq!(split("/mnt/backups"), ("/mnt/backups", None));
    }
}
