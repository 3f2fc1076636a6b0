//! Entries in the native protocol of systemd's journal: one field per line.

use swarm_worker_shim::config::Forwarding;
use swarm_worker_shim::log::Line;

use super::{Batch, Format, rfc3339, severity};

pub(super) struct Journald {
    fields: String,
}

impl Journald {
    pub(super) fn new(settings: &Forwarding) -> Journald {
        let plain = settings.fields.iter().filter(|(_, value)| !value.contains('\n'));
        Journald { fields: plain.map(|(name, value)| format!("{name}={value}\n")).collect() }
    }
}

impl Format for Journald {
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch) {
        let partial = if line.partial { "CONTAINER_PARTIAL_MESSAGE=true\n" } else { "" };
        let head = format!("PRIORITY={}\nSYSLOG_TIMESTAMP={}\n{partial}", severity(line), rfc3339(line, 9));
        batch.push(&[head.as_bytes(), self.fields.as_bytes(), b"MESSAGE=", line.content, b"\n"]);
    }
}
