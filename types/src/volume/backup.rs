//! Backups of volumes: their place outside of the cluster, how often a volume is saved, and which copies stay.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::time::schedule::Schedule;
use crate::time::{Timestamp, date};

/// Place for the backups of volumes: a repository of restic. `Debug` omits the secrets.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct BackupTarget {
    /// `s3://HOST/BUCKET/PREFIX`, `sftp://USER@HOST/PATH`, or a folder that all nodes have. Empty: there is none.
    pub url: String,
    /// Password of the repository. Stays when the place changes.
    pub password: String,
    /// Values that the place itself requires, by the names of restic's variables.
    pub login: BTreeMap<String, String>,
    /// True if a user has decided that there is none.
    pub is_refused: bool,
    /// Time since which volumes without a decision are saved daily; zero: they are not.
    pub default_since: Timestamp,
}

impl BackupTarget {
    /// Checks the URL of a place as a user has typed it, and returns it in its usual form.
    ///
    /// # Errors
    /// There is no such kind of place, a part is missing, or the URL contains a password.
    pub fn read_url(text: &str) -> Result<String, String> {
        const KINDS: [&str; 4] = ["s3", "s3+http", "s3+https", "sftp"];
        let text = text.trim().trim_matches(['"', '\'']).trim_end_matches('/');
        let wrong = |why: &str| {
            Err(format!(
                "`{text}`: {why}: use s3://HOST/BUCKET/PREFIX, sftp://USER@HOST/PATH, or /PATH for a directory"
            ))
        };
        if text.starts_with('/') {
            let is_odd = text.split('/').any(|part| part == "..");
            return if is_odd { wrong("the path must not contain `..`") } else { Ok(text.to_owned()) };
        }
        let url = from_restic(text).unwrap_or_else(|| text.to_owned());
        let Some((kind, rest)) = url.split_once("://") else {
            return wrong("this is neither a URL nor an absolute path");
        };
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        if host.rsplit_once('@').is_some_and(|(user, _)| user.contains(':')) {
            // The URL is shown in lists.
            let instead = match kind.eq_ignore_ascii_case("sftp") {
                true => "log in with a key, --ssh-key FILE",
                false => "pass it with --login",
            };
            return Err(format!("a URL must not contain a password: {instead}"));
        }
        let kind = kind.to_ascii_lowercase();
        if !KINDS.contains(&kind.as_str()) {
            return wrong("unsupported URL scheme");
        }
        if host.is_empty() || path.is_empty() {
            return wrong("the host or the path is missing");
        }
        Ok(format!("{kind}://{rest}"))
    }
}

/// Returns the URL for a place as restic writes it: `s3:https://HOST/BUCKET`, `s3:HOST/BUCKET` or `sftp:USER@HOST:/PATH`.
fn from_restic(text: &str) -> Option<String> {
    let (kind, rest) = text.split_once(':').filter(|(_, rest)| !rest.starts_with("//"))?;
    match (kind.to_ascii_lowercase().as_str(), rest.split_once("://")) {
        ("s3", None) => Some(format!("s3://{rest}")),
        ("s3", Some(("https", rest))) => Some(format!("s3://{rest}")),
        ("s3", Some(("http", rest))) => Some(format!("s3+http://{rest}")),
        ("sftp", None) => rest.split_once(":/").map(|(host, path)| format!("sftp://{host}/{path}")),
        _ => None,
    }
}

impl fmt::Debug for BackupTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("BackupTarget");
        shown.field("url", &self.url).field("is_refused", &self.is_refused).finish_non_exhaustive()
    }
}

/// Schedule and method of the backups of a volume, and the copies that stay.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupPolicy {
    /// Times at which the volume is saved; none: only on request.
    pub schedule: Option<Schedule>,
    /// Copies that stay.
    pub keep: Keep,
    /// Method by which the files of a copy are made to fit together.
    pub method: BackupMethod,
    /// True if no user has decided on the schedule, so that the cluster's default applies.
    pub has_default_schedule: bool,
}

impl BackupPolicy {
    /// Returns the policy of a volume for which nothing is set.
    pub fn undecided() -> BackupPolicy {
        BackupPolicy { has_default_schedule: true, ..BackupPolicy::default() }
    }

    /// True if it only says that the volume has no scheduled backups.
    pub fn is_off(&self) -> bool {
        let is_plain = matches!(self.method, BackupMethod::Labelled | BackupMethod::Freeze);
        is_plain && *self == BackupPolicy { method: self.method.clone(), ..BackupPolicy::default() }
    }

    /// Returns the schedule as users set it: `off` for none, and nothing for the default.
    pub fn schedule_text(&self) -> String {
        match &self.schedule {
            Some(schedule) => schedule.to_string(),
            None if self.has_default_schedule => String::new(),
            None => "off".to_owned(),
        }
    }
}

/// Method by which the files of a copy are made to fit together.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum BackupMethod {
    /// [`Stop`](Self::Stop) if the labels of a container want it, as those of docker-volume-backup do; otherwise
    /// [`Freeze`](Self::Freeze).
    #[default]
    Labelled,
    /// The tasks are frozen while the last changes are read.
    Freeze,
    /// The tasks are stopped while the last changes are read.
    Stop,
    /// A shell of a task runs this command, whose output is the copy.
    Dump(String),
}

impl BackupMethod {
    /// Returns the name of the method.
    pub fn as_str(&self) -> &'static str {
        match self {
            BackupMethod::Labelled | BackupMethod::Freeze => "freeze",
            BackupMethod::Stop => "stop",
            BackupMethod::Dump(_) => "dump",
        }
    }

    /// Parses a method. `dump` is the command, empty if there is none; it alone means `dump`.
    ///
    /// # Errors
    /// There is no such method, or the command does not fit it.
    pub fn parse(method: &str, dump: &str) -> Result<BackupMethod, String> {
        match (method.trim().to_ascii_lowercase().as_str(), dump.trim()) {
            ("", "") => Ok(BackupMethod::Labelled),
            ("freeze", "") => Ok(BackupMethod::Freeze),
            ("stop", "") => Ok(BackupMethod::Stop),
            ("dump", "") => Err("method dump needs a command, such as `pg_dump -U app app`".into()),
            ("dump" | "", command) => Ok(BackupMethod::Dump(command.to_owned())),
            ("freeze" | "stop", _) => Err(format!("a dump is not possible with method {method}")),
            _ => Err(format!("unknown method `{method}`: use freeze, stop or dump")),
        }
    }
}

/// Changes of a policy, as users type them. What is absent stays.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PolicyChange {
    schedule: Option<Option<Schedule>>,
    keep: Option<Keep>,
    method: Option<BackupMethod>,
}

impl PolicyChange {
    /// Reads the changes. `off` as schedule: the volume is saved only on request.
    ///
    /// # Errors
    /// A value is wrong, or there is no change.
    pub fn read(
        schedule: Option<String>,
        keep: Option<String>,
        method: Option<String>,
        dump: Option<String>,
    ) -> Result<PolicyChange, String> {
        let schedule = schedule.map(|text| match text.trim().to_ascii_lowercase().as_str() {
            "off" => Ok(None),
            _ => Schedule::parse(&text).map(Some),
        });
        let keep = keep.map(|text| Keep::parse(&text));
        let method = match (&method, &dump) {
            (None, None) => None,
            _ => Some(BackupMethod::parse(&method.unwrap_or_default(), &dump.unwrap_or_default())),
        };
        let read = PolicyChange {
            schedule: schedule.transpose()?,
            keep: keep.transpose()?,
            method: method.transpose()?,
        };
        match read == PolicyChange::default() {
            true => Err("there is nothing to change".into()),
            false => Ok(read),
        }
    }

    /// Returns the changed policy.
    #[must_use]
    pub fn of(&self, policy: BackupPolicy) -> BackupPolicy {
        BackupPolicy {
            schedule: self.schedule.clone().unwrap_or(policy.schedule),
            keep: self.keep.unwrap_or(policy.keep),
            method: self.method.clone().unwrap_or(policy.method),
            has_default_schedule: policy.has_default_schedule && self.schedule.is_none(),
        }
    }
}

/// Units of [`Keep`], the shortest first.
const UNITS: [char; 5] = ['h', 'd', 'w', 'm', 'y'];
/// Highest number of copies for a unit.
const MOST: u32 = 1000;

/// Copies that stay: the last one of each of so many hours, days, weeks, months and years. All zero: all copies stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keep([u32; 5]);

impl Default for Keep {
    /// A week of days, a month of weeks, half a year of months.
    fn default() -> Self {
        Keep([0, 7, 4, 6, 0])
    }
}

impl Keep {
    /// Parses `7d,4w,6m`, with the units `h`, `d`, `w`, `m` and `y`; or `all`.
    ///
    /// # Errors
    /// The text is something else.
    pub fn parse(text: &str) -> Result<Keep, String> {
        let text = text.trim().to_ascii_lowercase();
        if text == "all" {
            return Ok(Keep([0; 5]));
        }
        let wrong = || {
            format!(
                "invalid retention `{text}`: use `7d,4w,6m` (h, d, w, m and y, at most {MOST} each) or `all`"
            )
        };
        let mut counts = [0; 5];
        for part in text.split([',', ' ']).filter(|part| !part.is_empty()) {
            let unit = UNITS.iter().position(|unit| part.ends_with(*unit)).ok_or_else(wrong)?;
            let count: u32 = part[..part.len() - 1].parse().map_err(|_| wrong())?;
            if counts[unit] > 0 || !(1..=MOST).contains(&count) {
                return Err(wrong());
            }
            counts[unit] = count;
        }
        if counts == [0; 5] { Err(wrong()) } else { Ok(Keep(counts)) }
    }

    /// Returns the shortest period. Copies that are younger than it stay, whatever others there are.
    pub fn step(&self) -> Duration {
        const DAYS: [u64; 5] = [0, 1, 7, 31, 366];
        let first = self.0.iter().position(|count| *count > 0).unwrap_or_default();
        Duration::from_secs(if first == 0 { 3600 } else { DAYS[first] * 24 * 3600 })
    }

    /// Returns which of `copies` no longer stay. The newest one always stays.
    pub fn outdated(&self, copies: &[Timestamp]) -> Vec<Timestamp> {
        if self.0 == [0; 5] {
            return Vec::new();
        }
        let mut newest_first = copies.to_vec();
        newest_first.sort_unstable_by(|a, b| b.cmp(a));
        newest_first.dedup();
        let (mut last, mut left) = ([None; 5], self.0);
        let mut is_kept = |at: &Timestamp| {
            let mut kept = last == [None; 5];
            for (unit, period) in periods(*at).into_iter().enumerate() {
                if last[unit] != Some(period) {
                    last[unit] = Some(period);
                    kept |= left[unit] > 0;
                    left[unit] = left[unit].saturating_sub(1);
                }
            }
            kept
        };
        newest_first.into_iter().filter(|at| !is_kept(at)).collect()
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.0.iter().zip(UNITS).filter(|(count, _)| **count > 0);
        let parts: Vec<String> = counts.map(|(count, unit)| format!("{count}{unit}")).collect();
        f.write_str(if parts.is_empty() { "all".to_owned() } else { parts.join(",") }.as_str())
    }
}

/// Returns the numbers of the hour, day, week, month and year of a time. Weeks begin on Monday.
fn periods(at: Timestamp) -> [u64; 5] {
    let hour = at.0 / 3_600_000;
    let day = hour / 24;
    let date = date(day).unwrap_or(jiff::civil::Date::MAX);
    let [year, month] = [date.year(), date.month().into()].map(|number| u64::from(number.unsigned_abs()));
    [hour, day, (day + 3) / 7, year * 12 + month, year]
}

/// Copies of a volume outside of the cluster, as far as the managers know them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeBackups {
    /// Time of the last change of the schedule or the place.
    pub since: Timestamp,
    /// Time of the newest copy that was found in the repository; zero: there is none.
    pub newest: Timestamp,
    /// Reason why the last attempt failed; empty: it did not.
    pub error: String,
    /// Copies that this cluster has made, by the ids of their snapshots, each with the time of its last test; zero: never.
    pub copies: BTreeMap<String, Timestamp>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn counts_have_units() {
        for text in ["7d,4w,6m", "24h,1y", "all", "1000d"] {
            assert_eq!(Keep::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Keep::parse(" 4W, 7D ").unwrap().to_string(), "7d,4w");
        assert_eq!(Keep::default().to_string(), "7d,4w,6m");
        let hours = |text: &str| Keep::parse(text).unwrap().step().as_secs() / 3600;
        assert_eq!(["6h,7d", "4w,7d", "4w", "1y"].map(hours), [1, 24, 7 * 24, 366 * 24]);
        for bad in ["", "7", "0d", "7d,3d", "d", "-1d", "1001d", "7ä"] {
            assert!(Keep::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_last_copy_of_each_period_stays() {
        let start = Timestamp(1_795_000_000_000);
        let keep = Keep::parse("7d,4w,6m").unwrap();
        let mut kept: Vec<Timestamp> = Vec::new();
        for number in 0..2 * 400 {
            let now = start.plus(HOUR * 12 * number);
            kept.push(now);
            let outdated = keep.outdated(&kept);
            assert!(!outdated.contains(&now), "the newest copy was given up");
            kept.retain(|at| !outdated.contains(at));
            assert!(kept.len() <= 7 + 4 + 6, "{} are kept", kept.len());
            assert!(keep.outdated(&kept).is_empty(), "one that stays once is given up at once");
        }
        let newest = kept[kept.len() - 1];
        let days: Vec<u64> = kept.iter().map(|at| newest.since(*at).as_secs() / 86_400).collect();
        assert!((0..7).all(|day| days.contains(&day)), "{days:?}");
        assert!(days[0] > 120, "{days:?}");
    }

    #[test]
    fn all_copies_stay_if_a_user_wants_it() {
        let copies: Vec<Timestamp> = (0..100).map(Timestamp).collect();
        assert!(Keep::parse("all").unwrap().outdated(&copies).is_empty());
        assert_eq!(Keep::parse("1d").unwrap().outdated(&copies).len(), 99);
    }

    #[test]
    fn a_command_alone_means_a_dump() {
        assert_eq!(BackupMethod::parse("", "pg_dump").unwrap(), BackupMethod::Dump("pg_dump".into()));
        assert_eq!(BackupMethod::parse("Stop", "").unwrap(), BackupMethod::Stop);
        assert_eq!(BackupMethod::parse("", ""), Ok(BackupMethod::default()));
        assert!(BackupMethod::parse("stop", "pg_dump").is_err() && BackupMethod::parse("dump", "").is_err());
        assert!(BackupMethod::parse("copy", "").is_err());
    }

    #[test]
    fn places_are_read_as_people_type_them() {
        let table = [
            (" /mnt/backups/ ", "/mnt/backups"),
            ("S3://minio:9000/bucket/a", "s3://minio:9000/bucket/a"),
            ("\"sftp://me@host/srv\"", "sftp://me@host/srv"),
            ("s3:http://minio:9000/bucket", "s3+http://minio:9000/bucket"),
            ("s3:https://host/bucket/a", "s3://host/bucket/a"),
            ("s3:host/bucket", "s3://host/bucket"),
            ("sftp:me@host:/srv/a", "sftp://me@host/srv/a"),
        ];
        for (text, expected) in table {
            assert_eq!(BackupTarget::read_url(text).as_deref(), Ok(expected), "{text}");
        }
        for bad in
            ["", "backups", "ftp://host/x", "s3://host", "sftp://me:pw@host/x", "/a/../b", "sftp:host:b"]
        {
            let why = BackupTarget::read_url(bad).unwrap_err();
            assert!(!why.contains("pw"), "{why}");
        }
        let why = |text: &str| BackupTarget::read_url(text).unwrap_err();
        assert!(why("sftp:me:pw@host:/x").ends_with("--ssh-key FILE"));
        assert!(why("s3:https://me:pw@host/x").ends_with("--login"));
    }

    #[test]
    fn a_change_keeps_the_rest() {
        let change = |schedule: &str, keep: Option<&str>| {
            PolicyChange::read(Some(schedule.into()), keep.map(Into::into), None, None).unwrap()
        };
        let policy = change("daily", Some("3d")).of(BackupPolicy::default());
        assert_eq!(policy.keep.to_string(), "3d");
        let policy = change("Off", None).of(policy);
        assert_eq!((policy.schedule, policy.keep.to_string()), (None, "3d".into()));
        assert!(PolicyChange::read(None, None, None, None).is_err());
    }

    #[test]
    fn secrets_are_not_printed() {
        let target = BackupTarget { password: "p4ss".into(), url: "/b".into(), ..BackupTarget::default() };
        let shown = format!("{target:?}");
        assert!(shown.contains("/b") && !shown.contains("p4ss"), "{shown}");
    }
}
