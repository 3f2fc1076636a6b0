//! Fluentd's Forward protocol in Message mode: `[tag, time, record, options]` in MessagePack for each line.

use std::collections::BTreeMap;
use std::error::Error;

use base64::prelude::{BASE64_STANDARD, Engine};
use rmp::encode::{write_array_len, write_ext_meta, write_map_len, write_str_len, write_uint};
use swarm_worker_shim::config::Forwarding;
use swarm_worker_shim::log::{Line, Stream};

use super::{Batch, Format, LongLines, Part, unique};

type Written = Result<(), Box<dyn Error>>;

pub(super) struct Fluentd {
    tag: String,
    fields: BTreeMap<String, String>,
    has_nanoseconds: bool,
    wants_ack: bool,
    long: LongLines,
}

impl Fluentd {
    pub(super) fn new(settings: &Forwarding) -> Fluentd {
        let driver = crate::log_driver::driver(settings);
        let mut fields = settings.fields.clone();
        fields.retain(|name, _| name != "log" && name != "source");
        Fluentd {
            tag: settings.tag.clone(),
            fields,
            has_nanoseconds: driver.flag("fluentd-sub-second-precision") == Some(true),
            wants_ack: driver.flag("fluentd-request-ack") == Some(true),
            long: LongLines::default(),
        }
    }

    fn write(&self, line: &Line<'_>, long: Option<&Part>, batch: &mut Batch) -> Written {
        let out = &mut batch.bytes;
        write_array_len(out, 4)?;
        text(out, self.tag.as_bytes())?;
        let time_ns = long.map_or(line.time_ns, |long| long.time_ns);
        let (seconds, nanos) = (time_ns / 1_000_000_000, time_ns % 1_000_000_000);
        if self.has_nanoseconds {
            write_ext_meta(out, 8, 0)?;
            out.extend_from_slice(&(seconds << 32 | nanos).to_be_bytes());
        } else {
            write_uint(out, seconds)?;
        }
        write_map_len(out, u32::try_from(self.fields.len() + if long.is_some() { 6 } else { 2 })?)?;
        self.fields.iter().try_for_each(|(name, value)| pair(out, name, value))?;
        pair(out, "source", if line.stream == Stream::Stdout { "stdout" } else { "stderr" })?;
        pair(out, "log", line.content)?;
        if let Some(long) = long {
            pair(out, "partial_message", "true")?;
            pair(out, "partial_id", &long.id)?;
            pair(out, "partial_ordinal", long.number.to_string())?;
            pair(out, "partial_last", (!line.partial).to_string())?;
        }
        write_map_len(out, self.wants_ack.into())?;
        if self.wants_ack {
            batch.ack = BASE64_STANDARD.encode([unique().to_be_bytes(), unique().to_be_bytes()].concat());
            pair(out, "chunk", &batch.ack)?;
        }
        Ok(())
    }
}

impl Format for Fluentd {
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch) {
        let long = self.long.part(line);
        self.write(line, long.as_ref(), batch).expect("a Vec takes every write, and no text has 4 GiB");
    }
}

fn pair(out: &mut Vec<u8>, name: &str, value: impl AsRef<[u8]>) -> Written {
    text(out, name.as_bytes())?;
    text(out, value.as_ref())
}

/// Writes bytes as a string even if they are not UTF-8, as Docker does.
fn text(out: &mut Vec<u8>, bytes: &[u8]) -> Written {
    write_str_len(out, u32::try_from(bytes.len())?)?;
    out.extend_from_slice(bytes);
    Ok(())
}
