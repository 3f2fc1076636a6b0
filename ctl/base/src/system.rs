//! The system clock, its time zone, and random numbers. All other files use this one for them.

use std::io::Read;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use swarm_types::time::zone::TimeZone;
use swarm_types::time::{Clock, Timestamp};

/// Clock of the operating system.
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        now()
    }
}

/// Returns the current time.
#[allow(clippy::disallowed_methods)]
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the time zone of `TZ`, or else that of the machine. As in the C library, a machine without one has UTC.
pub fn time_zone() -> Result<TimeZone, String> {
    let variable = std::env::var("TZ").unwrap_or_else(|_| "/etc/localtime".to_owned());
    match variable.trim_start_matches(':') {
        "" => Ok(TimeZone::default()),
        path if path.starts_with('/') => match std::fs::read(path) {
            Ok(data) => {
                TimeZone::from_tzif(&data).map_err(|why| format!("read the time zone in {path}: {why}"))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(TimeZone::default()),
            Err(error) => Err(format!("read the time zone in {path}: {error}")),
        },
        name => TimeZone::parse(name).map_err(|why| format!("read the variable TZ: {why}")),
    }
}

/// Returns a cryptographically random number.
pub fn random() -> std::io::Result<u64> {
    let mut bytes = [0; 8];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
