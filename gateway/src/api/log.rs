//! Logs of services, tasks and containers, framed as in Docker.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_gateway_model::log_details;
use swarm_proto::v1;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::container::Found;
use super::sent;
use super::until::Until;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Broken, Reply};

/// Format of log lines.
#[derive(Clone, Copy)]
struct Style {
    /// False for the output of a terminal, which has no frames.
    framed: bool,
    timestamps: bool,
}

pub(crate) async fn of_service(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let request = v1::GetServiceRequest { reference: id.to_owned() };
    let entry = sent(daemon.control().get_service(request).await?.into_inner().entry)?;
    let service = Service::try_from(sent(entry.service)?)?;
    let request = v1::LogsRequest { services: vec![service.id.to_string()], ..v1::LogsRequest::default() };
    let tasks = match call.is_on("details") {
        true => super::task::of_service(daemon, service.id.as_str()).await?,
        false => Vec::new(),
    };
    let details = tasks.iter().map(|task| (task.id.to_string(), log_details::of_task(task))).collect();
    // Tasks that start later are described by the service's current spec.
    let later = Task { service: service.id, spec: service.spec.task.clone(), ..Task::default() };
    let details = Details::OfTasks(details, Box::new(later));
    stream(daemon, call, request, service.spec.task.container.tty, details).await
}

pub(crate) async fn of_task(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let task = super::task::get(daemon, id).await?;
    by_managers(daemon, call, &task, log_details::of_task(&task)).await
}

async fn by_managers(daemon: &Daemon, call: &Call, task: &Task, details: String) -> Outcome<Reply> {
    let request = v1::LogsRequest { tasks: vec![task.id.to_string()], ..v1::LogsRequest::default() };
    stream(daemon, call, request, task.spec.container.tty, Details::Same(details)).await
}

/// The attributes before each line with `details`.
enum Details {
    Same(String),
    /// Those of each known task by its id, and a template for other tasks.
    OfTasks(BTreeMap<String, String>, Box<Task>),
}

impl Details {
    fn of(&mut self, line: &v1::LogLine) -> &str {
        match self {
            Details::Same(text) => text,
            Details::OfTasks(known, template) => known.entry(line.task_id.clone()).or_insert_with(|| {
                let (id, node) =
                    (line.task_id.parse().unwrap_or_default(), line.node_id.parse().unwrap_or_default());
                log_details::of_task(&Task { id, node, ..Task::clone(template) })
            }),
        }
    }
}

pub(crate) async fn of_container(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let found = super::container::find(daemon, id).await?;
    if found.task.spec.container.log.name == "none" {
        return Err(Problem::unsupported("configured logging driver does not support reading"));
    }
    if found.route.is_empty() {
        return of_own(daemon, call, &found.task).await;
    }
    by_managers(daemon, call, &found.task, log_details::of_container(&found.task)).await
}

/// Returns the output so far of a container, for clients that attach to it. Ends early if it cannot be read.
pub(super) async fn so_far(
    daemon: &Daemon,
    call: &Call,
    found: &Found,
    framed: bool,
) -> Outcome<BoxStream<'static, Bytes>> {
    let (stdout, stderr) = (call.is_on("stdout"), call.is_on("stderr"));
    if !stdout && !stderr {
        return Ok(futures::stream::empty().boxed());
    }
    let style = Style { framed, timestamps: false };
    let options = v1::LogOptions { tail: -1, stdout, stderr, ..v1::LogOptions::default() };
    let request = v1::ReadLogRequest { task_id: found.task.id.to_string(), options: Some(options) };
    let lines = daemon.node(found.route.as_str())?.read_log(request).await?.into_inner();
    // The stream ends at the first error.
    let lines = lines.take_while(|line| std::future::ready(line.is_ok()));
    let lines =
        lines.filter_map(move |line| std::future::ready(line.ok().map(|line| write(&line, None, style))));
    Ok(lines.boxed())
}

/// Returns the log of a container of this node.
async fn of_own(daemon: &Daemon, call: &Call, task: &Task) -> Outcome<Reply> {
    let tty = task.spec.container.tty;
    let style = Style { framed: !tty, timestamps: call.is_on("timestamps") };
    let details = call.is_on("details").then(|| log_details::of_container(task));
    let until = Until::of(daemon, call)?;
    let request = v1::ReadLogRequest { task_id: task.id.to_string(), options: Some(options(call, until)?) };
    let lines = daemon.own_node().read_log(request).await?.into_inner();
    let lines = lines.filter_map(move |line| {
        std::future::ready(match line {
            Ok(line) if until.is_before(line.at_ns / 1_000_000) => None,
            Ok(line) => Some(Ok(write(&line, details.as_deref(), style))),
            Err(e) => Some(Err(Broken::from(e.message().to_owned()))),
        })
    });
    Ok(reply::stream(kind(tty), lines.take_until(until.reached())))
}

fn kind(tty: bool) -> &'static str {
    if tty { "application/vnd.docker.raw-stream" } else { "application/vnd.docker.multiplexed-stream" }
}

async fn stream(
    daemon: &Daemon,
    call: &Call,
    request: v1::LogsRequest,
    tty: bool,
    details: Details,
) -> Outcome<Reply> {
    let until = Until::of(daemon, call)?;
    let options = options(call, until)?;
    let style = Style { framed: !tty, timestamps: call.is_on("timestamps") };
    let request = v1::LogsRequest { options: Some(options), ..request };
    let mut details = call.is_on("details").then_some(details);
    let mut messages = daemon.control().logs(request).await?.into_inner();
    let lines = async_stream::stream! {
        let mut warnings = Vec::new();
        loop {
            match messages.message().await {
                Ok(Some(v1::LogsMessage { message: Some(v1::logs_message::Message::Line(line)) }))
                    if !until.is_before(line.at_ns / 1_000_000) =>
                {
                    yield Ok(write(&line, details.as_mut().map(|details| details.of(&line)), style));
                }
                Ok(Some(v1::LogsMessage { message: Some(v1::logs_message::Message::Warning(text)) })) => {
                    warnings.push(text);
                }
                Ok(Some(_)) => {}
                Ok(None) => {
                    if style.framed && !warnings.is_empty() {
                        yield Ok(frame(Part::Error, incomplete(&warnings).as_bytes()));
                    }
                    return;
                }
                Err(e) => {
                    yield Err(Broken::from(e.message().to_owned()));
                    return;
                }
            }
        }
    };
    Ok(reply::stream(kind(tty), lines.take_until(until.reached())))
}

fn options(call: &Call, until: Until) -> Outcome<v1::LogOptions> {
    let (stdout, stderr) = (call.is_on("stdout"), call.is_on("stderr"));
    if !stdout && !stderr {
        return Err(Problem::invalid("Bad parameters: you must choose at least one stream"));
    }
    let tail = match call.text("tail") {
        "" | "all" => -1,
        text => text
            .parse()
            .map_err(|_| Problem::invalid(format!("tail: invalid value `{text}`: use a number or all")))?,
    };
    let since_ms = seconds(call.text("since"))?;
    Ok(v1::LogOptions { tail, since_ms, follow: call.is_on("follow") && until.may_follow(), stdout, stderr })
}

/// Converts `SECONDS[.NANOSECONDS]` since 1970 to milliseconds; an earlier time to 0.
pub(super) fn seconds(text: &str) -> Outcome<u64> {
    // Go's zero time is in the year 1.
    if let Some(positive) =
        text.strip_prefix('-').filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    {
        return seconds(positive).map(|_| 0);
    }
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let millis: String = part.chars().chain("000".chars()).take(3).collect();
    let number = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<u64>().ok() };
    let both = number(whole).zip(number(&millis));
    let both = both.and_then(|(whole, millis)| whole.checked_mul(1000)?.checked_add(millis));
    both.ok_or_else(|| Problem::invalid(format!("`{text}` is not a Unix timestamp")))
}

fn write(line: &v1::LogLine, details: Option<&str>, style: Style) -> Bytes {
    let mut text = BytesMut::with_capacity(line.data.len() + 160);
    if style.timestamps {
        text.put(nanoseconds(line.at_ns).as_bytes());
        text.put_u8(b' ');
    }
    if let Some(details) = details {
        text.put(details.as_bytes());
        text.put_u8(b' ');
    }
    text.put(line.data.as_ref());
    text.put_u8(b'\n');
    let part = if line.stderr { Part::Stderr } else { Part::Stdout };
    if style.framed { frame(part, &text) } else { text.freeze() }
}

/// Formats a time as RFC 3339 with nanoseconds.
fn nanoseconds(at_ns: u64) -> String {
    let seconds = Timestamp(at_ns / 1_000_000_000 * 1000).to_string();
    format!("{}.{:09}Z", seconds.split('.').next().unwrap_or_default(), at_ns % 1_000_000_000)
}

/// Returns Docker's warning about missing logs.
fn incomplete(warnings: &[String]) -> String {
    let reasons = warnings.join(", ");
    format!(
        "warning: incomplete log stream. some logs could not be retrieved for the following reasons: {reasons}"
    )
}

/// Stream type in the header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Stdout = 1,
    Stderr = 2,
    /// Error of the daemon. Clients print it and exit with an error.
    Error = 3,
}

/// Adds Docker's frame header of eight bytes: the stream type and the length of the data.
pub(crate) fn frame(part: Part, data: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(data.len() + 8);
    out.put_u32((part as u32) << 24);
    out.put_u32(u32::try_from(data.len()).expect("parts are far below 4 GB"));
    out.put(data);
    out.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line() -> v1::LogLine {
        v1::LogLine {
            task_id: "t1".into(),
            node_id: "n1".into(),
            at_ns: 1_700_000_000_000_000_042,
            stderr: true,
            data: "hello".into(),
        }
    }

    #[test]
    fn lines_are_as_dockers() {
        let plain = Style { framed: true, timestamps: false };
        assert_eq!(&*write(&line(), None, plain), b"\x02\0\0\0\0\0\0\x06hello\n");
        let full = Style { framed: false, timestamps: true };
        let template = Task { service: "s1".into(), ..Task::default() };
        let mut details = Details::OfTasks(BTreeMap::new(), Box::new(template));
        let text = "2023-11-14T22:13:20.000000042Z com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,\
                    com.docker.swarm.task.id=t1 hello\n";
        assert_eq!(String::from_utf8_lossy(&write(&line(), Some(details.of(&line())), full)), text);
    }

    #[test]
    fn times_are_read() {
        assert_eq!(seconds("12.034500000"), Ok(12_034));
        assert_eq!(seconds(""), Ok(0));
        assert_eq!(seconds("-62135596800.000000000"), Ok(0));
        assert!(["yesterday", "-", "--1", "-1x"].iter().all(|text| seconds(text).is_err()));
    }
}
