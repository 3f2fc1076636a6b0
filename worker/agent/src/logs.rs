//! Logs of this node's tasks in messages of many lines.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, StreamExt};
use swarm_proto::v1;
use swarm_types::id::TaskId;
use swarm_types::text::search::Search;
use swarm_types::time::Timestamp;
use swarm_worker_executor::{ExecError, Executor, LogLine, LogOptions, LogStream};

use crate::log_source::{self, Read};
use crate::task_states::TaskStates;

/// Most lines in one message.
const MAX_LINES: usize = 512;
/// Most bytes of text in one message; a single longer line is sent anyway.
const MAX_BYTES: usize = 256 << 10;
/// Longest line that is put together from several pieces.
const MAX_LINE_BYTES: usize = 1 << 20;
/// Longest time to add lines to a message. It does not delay the reader: only lines that are available
/// immediately are added, and this limits a program that writes without a pause.
const MAX_GATHER: Duration = Duration::from_millis(20);

/// Interval of empty messages while no line contains the requested text: managers take a silent node for a lost one.
const SEARCHES: Duration = Duration::from_secs(2);

/// Returns the lines of `tasks` that match `search`, without the node's id.
pub(crate) fn batches(
    executor: Arc<dyn Executor>,
    states: Arc<TaskStates>,
    tasks: Vec<TaskId>,
    options: &LogOptions,
    search: Search,
) -> BoxStream<'static, v1::ReadLogsResponse> {
    let mut lines = log_source::lines(executor, states, tasks, options);
    Box::pin(async_stream::stream! {
        let mut reader = Reader { search, ..Reader::default() };
        let mut sent = tokio::time::Instant::now();
        while let Some(first) = lines.next().await {
            let mut message = v1::ReadLogsResponse::default();
            let mut bytes = reader.add(&mut message, first);
            let gathered_by = tokio::time::Instant::now() + MAX_GATHER;
            while message.lines.len() < MAX_LINES && bytes < MAX_BYTES && tokio::time::Instant::now() < gathered_by {
                // Only lines that are available immediately.
                let Some(Some(next)) = futures::FutureExt::now_or_never(lines.next()) else { break };
                bytes += reader.add(&mut message, next);
            }
            // Sent with the lines, because a stream with `follow` may never end.
            message.warnings = std::mem::take(&mut reader.warnings);
            if !message.lines.is_empty() || !message.warnings.is_empty() || sent.elapsed() > SEARCHES {
                sent = tokio::time::Instant::now();
                yield message;
            }
        }
        yield reader.end();
    })
}

/// Returns the lines of one task, each put together from its pieces.
pub(crate) fn whole_lines(
    task: TaskId,
    mut pieces: BoxStream<'static, Result<LogLine, ExecError>>,
) -> BoxStream<'static, Result<v1::LogLine, ExecError>> {
    Box::pin(async_stream::stream! {
        let mut reader = Reader::default();
        while let Some(piece) = pieces.next().await {
            let mut message = v1::ReadLogsResponse::default();
            match piece {
                Ok(piece) => {
                    reader.add(&mut message, (task, Ok(piece)));
                }
                Err(e) => {
                    yield Err(e);
                }
            }
            for line in message.lines {
                yield Ok(line);
            }
        }
        for line in reader.end().lines {
            yield Ok(line);
        }
    })
}

/// State for converting log lines to messages.
#[derive(Default)]
struct Reader {
    /// Beginnings of lines of which more pieces will follow.
    pieces: BTreeMap<(TaskId, LogStream), v1::LogLine>,
    warnings: Vec<String>,
    search: Search,
}

impl Reader {
    /// Adds a line to the message, or a warning if it could not be read. Returns the number of bytes added.
    fn add(&mut self, to: &mut v1::ReadLogsResponse, (task, line): Read) -> usize {
        let line = match line {
            Ok(line) => line,
            Err(e) => {
                self.warnings.push(format!("read logs of task {task}: {e}"));
                return 0;
            }
        };
        let (partial, key) = (line.partial, (task, line.stream));
        let whole = match self.pieces.remove(&key) {
            None => wire(task, line),
            Some(begun) => {
                let data = [begun.data, line.data].concat().into();
                v1::LogLine { data, ..begun }
            }
        };
        if partial && whole.data.len() < MAX_LINE_BYTES {
            self.pieces.insert(key, whole);
            return 0;
        }
        if !self.search.matches(&whole.data) {
            return 0;
        }
        let bytes = whole.data.len();
        to.lines.push(whole);
        bytes
    }

    /// Returns the last message, with incomplete lines and remaining warnings.
    fn end(self) -> v1::ReadLogsResponse {
        let lines = self.pieces.into_values().filter(|line| self.search.matches(&line.data)).collect();
        v1::ReadLogsResponse { lines, warnings: self.warnings }
    }
}

/// Converts a line, without the node's id.
pub(crate) fn wire(task: TaskId, line: LogLine) -> v1::LogLine {
    v1::LogLine {
        task_id: task.to_string(),
        node_id: String::new(),
        at_ns: line.at_ns,
        stderr: line.stream == LogStream::Stderr,
        data: line.data,
    }
}

/// Converts the options of a request. If neither stream is selected, both are.
pub(crate) fn options(wire: Option<v1::LogOptions>) -> LogOptions {
    let wire = wire.unwrap_or(v1::LogOptions { tail: -1, ..v1::LogOptions::default() });
    let both = !wire.stdout && !wire.stderr;
    LogOptions {
        tail: u64::try_from(wire.tail).ok(),
        since: Timestamp(wire.since_ms),
        follow: wire.follow,
        stdout: wire.stdout || both,
        stderr: wire.stderr || both,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_line_of_one_task_is_not_split() {
        let pieces = [("a", true), ("b", false), ("rest", true)].map(|(text, partial)| {
            Ok::<_, ExecError>(LogLine { at_ns: 1, stream: LogStream::Stdout, data: text.into(), partial })
        });
        let lines = whole_lines("t".into(), futures::stream::iter(pieces).boxed());
        let lines: Vec<bytes::Bytes> = lines.map(|line| line.unwrap().data).collect().await;
        assert_eq!(lines, ["ab", "rest"]);
    }

    #[test]
    fn pieces_become_lines() {
        let mut reader = Reader::default();
        let mut message = v1::ReadLogsResponse::default();
        let piece = |stream, text: &str, partial| {
            let data = text.to_owned().into();
            ("t".into(), Ok(LogLine { at_ns: 5_000_001, stream, data, partial }))
        };
        use LogStream::{Stderr, Stdout};
        for read in [
            piece(Stdout, "a", true),
            piece(Stderr, "err", false),
            piece(Stdout, "b", true),
            piece(Stdout, "c", false),
            piece(Stdout, "rest", true),
            ("gone".into(), Err(ExecError::Fatal("damaged".into()))),
        ] {
            reader.add(&mut message, read);
        }
        let text = |m: &v1::ReadLogsResponse| -> Vec<_> {
            m.lines.iter().map(|l| (String::from_utf8_lossy(&l.data).into_owned(), l.stderr)).collect()
        };
        assert_eq!(text(&message), [("err".into(), true), ("abc".into(), false)]);
        assert_eq!(message.lines[0].at_ns, 5_000_001);
        let end = reader.end();
        assert_eq!(text(&end), [("rest".into(), false)]);
        assert_eq!(end.warnings, ["read logs of task gone: damaged"]);
    }

    #[test]
    fn whole_lines_are_searched() {
        let mut reader = Reader { search: Search::new("order 4711", ""), ..Reader::default() };
        let mut message = v1::ReadLogsResponse::default();
        for (data, partial) in [
            (&b"order 47"[..], true),
            (b"11 paid", false),
            (b"order 4712", false),
            (b"\xff order 4711", false),
            (b"ORDER 4711", false),
            (b"the end: order 4711", true),
        ] {
            let data = data.to_vec().into();
            reader.add(
                &mut message,
                ("t".into(), Ok(LogLine { at_ns: 1, stream: LogStream::Stdout, data, partial })),
            );
        }
        let found: Vec<&[u8]> = message.lines.iter().map(|line| line.data.as_ref()).collect();
        assert_eq!(found, [&b"order 4711 paid"[..], b"\xff order 4711"]);
        assert_eq!(reader.end().lines.len(), 1);
    }

    #[test]
    fn options_of_the_wire() {
        assert_eq!(options(None), LogOptions::default());
        let wire = v1::LogOptions { tail: 2, since_ms: 7, follow: true, stderr: true, ..Default::default() };
        let want =
            LogOptions { tail: Some(2), since: Timestamp(7), follow: true, stdout: false, stderr: true };
        assert_eq!(options(Some(wire)), want);
    }
}
