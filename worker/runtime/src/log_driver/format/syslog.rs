//! Syslog messages: the short form of local daemons, RFC 3164 and RFC 5424.

use swarm_types::container::log::Transport;
use swarm_worker_shim::config::Forwarding;
use swarm_worker_shim::log::Line;

use super::{Batch, Format, rfc3339, severity};

pub(super) struct Syslog {
    facility: u8,
    /// Number of digits in the fraction of an RFC 5424 time; none: the time has the form of RFC 3164.
    digits: Option<usize>,
    /// Part of the header after the time.
    origin: String,
    transport: Transport,
}

impl Syslog {
    pub(super) fn new(settings: &Forwarding, transport: Transport) -> Syslog {
        let driver = crate::log_driver::driver(settings);
        let (host, tag, pid) = (&settings.host, &settings.tag, std::process::id());
        let (digits, origin) = match driver.option("syslog-format") {
            "rfc5424" => (Some(3), format!("{host} {tag} {pid} {tag} - ")),
            "rfc5424micro" => (Some(6), format!("{host} {tag} {pid} {tag} - ")),
            "rfc3164" => (None, format!("{host} {tag}[{pid}]: ")),
            _ => (None, format!("{tag}[{pid}]: ")),
        };
        Syslog { facility: facility(driver.option("syslog-facility")), digits, origin, transport }
    }
}

impl Format for Syslog {
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch) {
        let (priority, origin) = (self.facility * 8 + severity(line), &self.origin);
        let head = match self.digits {
            Some(digits) => format!("<{priority}>1 {} {origin}", rfc3339(line, digits)),
            None => format!("<{priority}>{} {origin}", rfc3164(&rfc3339(line, 3))),
        };
        let end = if matches!(self.transport, Transport::Udp | Transport::Unixgram) { "" } else { "\n" };
        // RFC 5425 puts the length in front.
        let length = match self.transport == Transport::Tls && self.digits.is_some() {
            true => format!("{} ", head.len() + line.content.len() + end.len()),
            false => String::new(),
        };
        batch.push(&[length.as_bytes(), head.as_bytes(), line.content, end.as_bytes()]);
    }
}

/// Converts a time in RFC 3339 format to `Jan  2 15:04:05`.
fn rfc3164(time: &str) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let number = |from: usize| time.get(from..from + 2).and_then(|text| text.parse::<usize>().ok());
    let month = number(5).and_then(|month| MONTHS.get(month.checked_sub(1)?)).unwrap_or(&"Jan");
    format!("{month} {:>2} {}", number(8).unwrap_or(1), time.get(11..19).unwrap_or("00:00:00"))
}

/// Returns the number of a facility, given by name or number; `daemon` by default, as in Docker.
fn facility(name: &str) -> u8 {
    const NAMES: [&str; 24] = [
        "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
        "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5",
        "local6", "local7",
    ];
    let by_name = NAMES.iter().position(|known| *known == name).and_then(|at| u8::try_from(at).ok());
    by_name.or_else(|| name.parse().ok().filter(|number| *number < 24)).unwrap_or(3)
}
