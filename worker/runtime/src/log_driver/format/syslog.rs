//! Syslog messages: the short form of local daemons, RFC 3164 and RFC 5424.

use swarm_types::container::log::Transport;
use swarm_types::container::syslog::{self, Form};
use swarm_types::time::Timestamp;
use swarm_types::time::zone::TimeZone;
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
    /// Times in the form of RFC 3164 name no zone, and are local.
    zone: TimeZone,
}

impl Syslog {
    pub(super) fn new(settings: &Forwarding, transport: Transport, zone: TimeZone) -> Syslog {
        let driver = crate::log_driver::driver(settings);
        let (host, tag, pid) = (&settings.host, &settings.tag, std::process::id());
        let (digits, origin) = match syslog::form(&driver).unwrap_or_default() {
            Form::Rfc5424 => (Some(3), format!("{host} {tag} {pid} {tag} - ")),
            Form::Rfc5424Micro => (Some(6), format!("{host} {tag} {pid} {tag} - ")),
            Form::Rfc3164 => (None, format!("{host} {tag}[{pid}]: ")),
            Form::Local => (None, format!("{tag}[{pid}]: ")),
        };
        let facility = syslog::facility(&driver).unwrap_or(syslog::DAEMON);
        Syslog { facility, digits, origin, transport, zone }
    }
}

impl Format for Syslog {
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch) {
        if line.content.is_empty() {
            batch.skipped += 1;
            return;
        }
        let (priority, origin) = (self.facility * 8 + severity(line), &self.origin);
        let head = match self.digits {
            Some(digits) => format!("<{priority}>1 {} {origin}", rfc3339(line, digits)),
            None => format!(
                "<{priority}>{} {origin}",
                rfc3164(&self.zone.format(Timestamp(line.time_ns / 1_000_000)))
            ),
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

/// Converts a time such as `2006-01-02 15:04:05 CET` to `Jan  2 15:04:05`.
fn rfc3164(time: &str) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let number = |from: usize| time.get(from..from + 2).and_then(|text| text.parse::<usize>().ok());
    let month = number(5).and_then(|month| MONTHS.get(month.checked_sub(1)?)).unwrap_or(&"Jan");
    format!("{month} {:>2} {}", number(8).unwrap_or(1), time.get(11..19).unwrap_or("00:00:00"))
}
