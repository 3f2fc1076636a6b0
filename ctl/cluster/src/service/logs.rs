//! `swarmctl service logs`: prints the logs of a service or task.

mod own_logs;
mod requests;

use std::collections::BTreeMap;

use swarm_ctl_base::client::{Client, task_name};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system};
use swarm_ctl_container::logs::Lines;
use swarm_ctl_flags::since;
use swarm_proto::v1::logs_message::Message;
use swarm_proto::v1::{GetTaskRequest, LogLine, LogOptions, LogsRequest};
use swarm_types::task::Task;
use swarm_types::text::search::Search;
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
                        \x20 swarmctl service logs -f --tail 10 web\n\
                        \x20 swarmctl service logs --http --since 10m web")]
pub struct Args {
    #[command(flatten)]
    flags: LogFlags,
    /// Print recent requests to the service's domains instead, each as a JSON object
    #[arg(long, conflicts_with_all = ["details", "no_task_ids", "no_trunc", "no_resolve", "until"])]
    http: bool,
    /// Service or task
    #[arg(value_name = "SERVICE|TASK")]
    pub(crate) reference: String,
}

/// Selection and format of log lines.
#[derive(Debug, clap::Args)]
pub(crate) struct LogFlags {
    /// Follow log output until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Only show lines after this time: 10m (ago), 2026-01-02T15:04:05Z or a Unix timestamp
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only show lines before this time, in the same format as --since
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only show lines that contain this text. Each node searches its own logs
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    grep: String,
    /// Ignore letter case in --grep
    #[arg(short, long, requires = "grep")]
    ignore_case: bool,
    /// Print the IDs of node, service and task before each line
    #[arg(long)]
    details: bool,
    /// Only show the last N lines of each task, or all
    #[arg(short = 'n', long, value_name = "N", default_value = "all", value_parser = tail)]
    tail: i64,
    /// Print the time of each line
    #[arg(short, long)]
    timestamps: bool,
    /// Print lines without prefixes
    #[arg(long)]
    raw: bool,
    /// Omit task IDs
    #[arg(long)]
    no_task_ids: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// Print IDs of nodes instead of names
    #[arg(long)]
    no_resolve: bool,
}

impl LogFlags {
    /// True if the line contains the requested text.
    fn has_text(&self, line: &LogLine) -> bool {
        let (exact, any_case) = self.texts();
        Search::new(exact, any_case).matches(&line.data)
    }

    /// Returns the text to find as it is, and that to find in any letter case.
    fn texts(&self) -> (&str, &str) {
        if self.ignore_case { ("", &self.grep) } else { (&self.grep, "") }
    }
}

fn tail(text: &str) -> Result<i64, String> {
    match text {
        "all" => Ok(-1),
        _ => text.parse().ok().filter(|n| *n >= 0).ok_or_else(|| "expected a number of lines, or all".into()),
    }
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    if args.http {
        return requests::show(&args.flags, &args.reference, client).await;
    }
    match subject(client, &args.reference).await {
        Ok((services, tasks)) => show(&args.flags, services, tasks, client).await,
        Err(failure) => match client.tasks(None).await {
            Ok(own) if client.is_worker() => own_logs::show(&args.flags, &args.reference, own, client).await,
            _ => Err(failure),
        },
    }
}

/// Prints the logs of these services and tasks.
pub(crate) async fn show(
    args: &LogFlags,
    services: Vec<String>,
    tasks: Vec<String>,
    client: &Client,
) -> Outcome {
    let since = args.since.as_deref().map(|text| since::parse(text, system::now()));
    let since = since.transpose().map_err(Failure::Usage)?.unwrap_or(Timestamp::ZERO);
    let options =
        LogOptions { tail: args.tail, since_ms: since.0, follow: args.follow, stdout: true, stderr: true };
    let mut prefixes = Prefixes::default();
    if !args.raw || args.details {
        prefixes.learn(client, &services, args).await?;
    }
    let (grep, grep_any_case) = (args.texts().0.to_owned(), args.texts().1.to_owned());
    let request = LogsRequest { services, tasks, options: Some(options), grep, grep_any_case };
    let now = system::now();
    let until =
        args.until.as_deref().map(|text| since::parse(text, now)).transpose().map_err(Failure::Usage)?;
    let mut reader = Reader { client, args, prefixes, incomplete: false, until };
    let end = async {
        match until.filter(|_| args.follow) {
            Some(until) => tokio::time::sleep(until.since(now)).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        outcome = reader.run(request) => outcome?,
        () = end => {}
        _ = tokio::signal::ctrl_c() => return Err(Failure::Exit(130)),
    }
    if reader.incomplete {
        output::note("warning: incomplete log stream: some logs could not be read, for the reasons above");
    }
    Ok(())
}

/// Prints streamed log lines.
struct Reader<'a> {
    client: &'a Client,
    args: &'a LogFlags,
    prefixes: Prefixes,
    incomplete: bool,
    until: Option<Timestamp>,
}

impl Reader<'_> {
    async fn run(&mut self, request: LogsRequest) -> Outcome {
        let services = request.services.clone();
        let mut lines = Lines::new(self.client, request);
        while let Some(message) = lines.next().await? {
            match message {
                Message::Line(line) => {
                    let is_late = self.until.is_some_and(|until| line.at_ns / 1_000_000 > until.0);
                    if is_late {
                        continue;
                    }
                    if (!self.args.raw || self.args.details)
                        && !self.prefixes.names.contains_key(&line.task_id)
                    {
                        self.prefixes.learn(self.client, &services, self.args).await?;
                    }
                    print(&line, &self.prefixes, self.args);
                }
                Message::Warning(text) => {
                    self.incomplete = true;
                    output::note(&format!("warning: {text}"));
                }
            }
        }
        Ok(())
    }
}

/// Returns the ids of the service, or else the task, with this name or id.
async fn subject(client: &Client, reference: &str) -> Outcome<(Vec<String>, Vec<String>)> {
    match super::get(client, reference).await {
        Ok(service) => Ok((vec![service.id.to_string()], Vec::new())),
        Err(Failure::NotFound(_)) => {
            let request = GetTaskRequest { reference: reference.to_owned() };
            match client.control().get_task(request).await.map_err(Failure::from) {
                Ok(answer) => Ok((Vec::new(), vec![answer.into_inner().task.unwrap_or_default().id])),
                Err(Failure::NotFound(_)) => {
                    Err(Failure::NotFound(format!("no such task or service: {reference}")))
                }
                Err(failure) => Err(failure),
            }
        }
        Err(failure) => Err(failure),
    }
}

/// Prefixes of log lines by task id.
#[derive(Default)]
struct Prefixes {
    names: BTreeMap<String, String>,
    /// Ids of the services by task id.
    services: BTreeMap<String, String>,
    width: usize,
}

impl Prefixes {
    async fn learn(&mut self, client: &Client, services: &[String], args: &LogFlags) -> Outcome {
        let answer = client.stored_tasks(services.to_vec(), Vec::new()).await?;
        for task in answer.tasks {
            let task = Task::try_from(task)?;
            let name = prefix(&task, &answer.node_names, args);
            // The column is only as wide as the names of tasks that can have logs. Tasks without a node and tasks of
            // removed nodes have none.
            if answer.node_names.contains_key(task.node.as_str()) {
                self.width = self.width.max(name.chars().count());
            }
            self.services.insert(task.id.to_string(), task.service.to_string());
            self.names.insert(task.id.to_string(), name);
        }
        Ok(())
    }
}

fn prefix(task: &Task, nodes: &BTreeMap<String, String>, args: &LogFlags) -> String {
    let name = task_name(task, nodes, args.no_resolve);
    let id = match (args.no_task_ids, args.no_trunc) {
        (true, _) => String::new(),
        (false, true) => format!(".{}", task.id),
        (false, false) => format!(".{}", task.id.short()),
    };
    let node = match nodes.get(task.node.as_str()) {
        Some(name) if !args.no_resolve => name,
        _ => task.node.as_str(),
    };
    format!("{name}{id}@{node}")
}

fn print(line: &LogLine, prefixes: &Prefixes, args: &LogFlags) {
    let bytes = render(line, prefixes, args);
    match line.stderr {
        false => output::bytes(&bytes),
        true => output::error_bytes(&bytes),
    }
}

fn render(line: &LogLine, prefixes: &Prefixes, args: &LogFlags) -> Vec<u8> {
    let mut out = Vec::new();
    if args.timestamps {
        out.extend(format!("{} ", stamp(line.at_ns)).into_bytes());
    }
    if !args.raw {
        let name = prefixes.names.get(&line.task_id).unwrap_or(&line.task_id);
        let width = prefixes.width;
        out.extend(format!("{name:<width$}    | ").into_bytes());
    }
    if args.details {
        let service = prefixes.services.get(&line.task_id).map_or("", String::as_str);
        let ids = [("node", line.node_id.as_str()), ("service", service), ("task", &line.task_id)];
        let ids = ids.map(|(noun, id)| format!("com.docker.swarm.{noun}.id={id}"));
        out.extend(format!("{} ", ids.join(",")).into_bytes());
    }
    out.extend_from_slice(&line.data);
    out.push(b'\n');
    out
}

/// Formats a time as RFC 3339 with nanoseconds.
fn stamp(at_ns: u64) -> String {
    let text = Timestamp(at_ns / 1_000_000).to_string();
    format!("{}.{:09}Z", text.split('.').next().unwrap_or_default(), at_ns % 1_000_000_000)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn lines_have_prefixes_that_line_up() {
        let args = |more: &[&str]| Line::parse_from(["logs", "web"].iter().chain(more)).args.flags;
        let task = |slot| {
            let mut task =
                Task { id: "abcdefghijklmnopqrstuvwxy".into(), slot, node: "n1".into(), ..Task::default() };
            std::sync::Arc::make_mut(&mut task.service_annotations).name = "web".into();
            task
        };
        let nodes = BTreeMap::from([("n1".to_owned(), "m1".to_owned())]);
        let plain = args(&[]);
        assert_eq!(prefix(&task(1), &nodes, &plain), "web.1.abcdefghijkl@m1");
        assert_eq!(prefix(&task(1), &nodes, &args(&["--no-task-ids", "--no-resolve"])), "web.1@n1");
        let mut prefixes = Prefixes { width: 8, ..Prefixes::default() };
        prefixes.names.insert("t".into(), "web.1@m".into());
        let line =
            LogLine { task_id: "t".into(), data: "hello".into(), at_ns: 1_500_000_001, ..LogLine::default() };
        assert_eq!(render(&line, &prefixes, &plain), b"web.1@m     | hello\n");
        let raw = args(&["--raw", "-t"]);
        assert_eq!(render(&line, &prefixes, &raw), b"1970-01-01T00:00:01.500000001Z hello\n");
        prefixes.services.insert("t".into(), "s".into());
        let details = render(&line, &prefixes, &args(&["--raw", "--details"]));
        let expected =
            "com.docker.swarm.node.id=,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t hello\n";
        assert_eq!(String::from_utf8(details).unwrap(), expected);
        assert!(tail("-3").is_err() && tail("x").is_err());
    }
}
