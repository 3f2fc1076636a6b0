//! Graylog Extended Log Format (GELF) 1.1: JSON that ends with a null byte over TCP, and is compressed and chunked over UDP.

use std::cell::RefCell;
use std::io::Write;

use flate2::{Compress, Compression, FlushCompress, Status};
use serde_json::json;
use swarm_types::container::log::Transport;
use swarm_worker_shim::config::Forwarding;
use swarm_worker_shim::log::Line;

use super::{Batch, Format, severity, unique};

/// Largest datagram, which fits into an Ethernet frame.
const DATAGRAM: usize = 1420;
/// Size of a chunk's header: two magic bytes, the ID of the message, the chunk's index and the number of chunks.
const HEADER: usize = 12;
const MOST_CHUNKS: u8 = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Packing {
    is_gzip: bool,
    level: u32,
}

thread_local! {
    /// Shared by all containers, because it has 300 KB.
    static COMPRESSOR: RefCell<Option<(Packing, Compress)>> = const { RefCell::new(None) };
}

pub(super) struct Gelf {
    /// The object before the message.
    head: String,
    /// The object after the level.
    tail: String,
    is_udp: bool,
    /// None: not compressed.
    packing: Option<Packing>,
}

impl Gelf {
    pub(super) fn new(settings: &Forwarding, transport: Transport) -> Gelf {
        let driver = crate::log_driver::driver(settings);
        let fields = settings.fields.iter().map(|(name, value)| format!(",{}:{}", json!(name), json!(value)));
        let level = match driver.option("gelf-compression-level") {
            "-1" => 6,
            text => text.parse().unwrap_or(1).min(9),
        };
        let kind = driver.option("gelf-compression-type");
        Gelf {
            head: format!(r#"{{"version":"1.1","host":{},"short_message":"#, json!(settings.host)),
            tail: String::from_iter(fields) + "}",
            is_udp: transport == Transport::Udp,
            packing: (kind != "none").then_some(Packing { is_gzip: kind != "zlib", level }),
        }
    }

    fn write(&self, line: &Line<'_>, out: &mut Vec<u8>) -> std::io::Result<()> {
        let (seconds, millis) = (line.time_ns / 1_000_000_000, line.time_ns / 1_000_000 % 1000);
        out.extend_from_slice(self.head.as_bytes());
        serde_json::to_writer(&mut *out, &String::from_utf8_lossy(line.content))?;
        write!(out, r#","timestamp":{seconds}.{millis:03},"level":{}{}"#, severity(line), self.tail)
    }
}

impl Format for Gelf {
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch) {
        // Graylog refuses an empty message.
        if line.content.is_empty() {
            return batch.skipped += 1;
        }
        let mut message = Vec::with_capacity(self.head.len() + line.content.len() + self.tail.len() + 64);
        self.write(line, &mut message).expect("a Vec takes every write");
        if !self.is_udp {
            return batch.push(&[&message, b"\0"]);
        }
        // Collectors recognize the compression of each message.
        let message = self.packing.and_then(|packing| compress(packing, &message)).unwrap_or(message);
        if message.len() <= DATAGRAM {
            return batch.push(&[&message]);
        }
        let (chunks, id) = (message.chunks(DATAGRAM - HEADER), unique().to_be_bytes());
        match u8::try_from(chunks.len()).ok().filter(|count| *count <= MOST_CHUNKS) {
            Some(count) => {
                (0..count)
                    .zip(chunks)
                    .for_each(|(n, chunk)| batch.push(&[&[0x1e, 0x0f], &id, &[n, count], chunk]));
            }
            None => batch.refused += 1,
        }
    }
}

fn compress(packing: Packing, message: &[u8]) -> Option<Vec<u8>> {
    COMPRESSOR.with_borrow_mut(|kept| {
        kept.take_if(|(used, _)| *used != packing);
        let (_, compressor) =
            kept.get_or_insert_with(|| match (Compression::new(packing.level), packing.is_gzip) {
                (level, true) => (packing, Compress::new_gzip(level, 15)),
                (level, false) => (packing, Compress::new(level, true)),
            });
        compressor.reset();
        let mut out = Vec::with_capacity(message.len() + message.len() / 4 + 64);
        let status = compressor.compress_vec(message, &mut out, FlushCompress::Finish);
        matches!(status, Ok(Status::StreamEnd)).then_some(out)
    })
}
