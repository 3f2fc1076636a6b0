//! Entries in the native protocol of systemd's journal.

use swarm_worker_shim::config::Forwarding;
use swarm_worker_shim::log::Line;

use super::{Batch, Format, LongLines, Part, rfc3339, severity};

pub(super) struct Journald {
    fields: Vec<u8>,
    long: LongLines,
}

impl Journald {
    pub(super) fn new(settings: &Forwarding) -> Journald {
        let fields = settings.fields.iter().flat_map(|(name, value)| field(name, value)).collect();
        Journald { fields, long: LongLines::default() }
    }
}

/// Encodes a field as a line, or with its length if the value has several lines.
fn field(name: &str, value: &str) -> Vec<u8> {
    let length = (value.len() as u64).to_le_bytes();
    match value.contains('\n') {
        true => [name.as_bytes(), b"\n", &length, value.as_bytes(), b"\n"].concat(),
        false => format!("{name}={value}\n").into_bytes(),
    }
}

impl Format for Journald {
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch) {
        let mut head = format!("PRIORITY={}\nSYSLOG_TIMESTAMP={}\n", severity(line), rfc3339(line, 9));
        if let Some(Part { id, number, .. }) = self.long.part(line) {
            let is_last = !line.partial;
            head += &format!(
                "CONTAINER_PARTIAL_ID={id}\nCONTAINER_PARTIAL_ORDINAL={number}\nCONTAINER_PARTIAL_LAST={is_last}\n"
            );
        }
        if line.partial {
            head += "CONTAINER_PARTIAL_MESSAGE=true\n";
        }
        batch.push(&[head.as_bytes(), &self.fields, b"MESSAGE=", line.content, b"\n"]);
    }
}
