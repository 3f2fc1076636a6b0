//! Tests that swarmctl prints the same text as the previous release for the recorded answers of that release's manager,
//! because scripts parse it.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use serde_json::Value;
use swarm_types::cluster::version::Version;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::codegen::{Bytes, Service};
use tonic::server::NamedService;
use tonic::transport::Server;

const RELEASES: &str = "../tests/releases";

/// Values that may differ, with the reason: the command, and the path in its JSON.
const DIFFER: &[(&str, &str)] = &[
    // its own version
    ("version", ".Client.Version"),
    ("version", ".Client.Build"),
];

/// Length of the header before the message of a request.
const HEADER_BYTES: usize = 5;
/// Beginning of a request about configs; the same calls without it are about secrets.
const CONFIGS: &[u8] = &[8, 1];

/// Tags of the first fields that releases do not have, and ignore: 100 of a request for tasks, 1400 of one for secrets or configs.
const LATER_FIELDS: [&[u8]; 2] = [&[0xa0, 0x06], &[0xc0, 0x57]];

/// A server that answers calls with the files in a directory.
#[derive(Clone)]
struct Manager<const IS_LOCAL: bool>(PathBuf);

impl<const IS_LOCAL: bool> NamedService for Manager<IS_LOCAL> {
    const NAME: &'static str = if IS_LOCAL { "swarm.v1.LocalNode" } else { "swarm.v1.Control" };
}

impl<const IS_LOCAL: bool> Service<Request<Body>> for Manager<IS_LOCAL> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let folder = self.0.clone();
        Box::pin(async move {
            let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
            let body = request.into_body().collect().await.unwrap().to_bytes();
            // A request is empty or has one text field. The field's number and length are not letters.
            let end = body.windows(2).position(|bytes| LATER_FIELDS.contains(&bytes));
            let body = body.slice(..end.unwrap_or(body.len()));
            let value: String =
                body.iter().map(|byte| char::from(*byte)).filter(|c| c.is_ascii_graphic()).collect();
            let is_config = body.get(HEADER_BYTES..).is_some_and(|message| message.starts_with(CONFIGS));
            let kind = if is_config { ".config" } else { "" };
            let value = if value.is_empty() { value } else { format!(".{value}") };
            let name = format!("{method}{kind}{value}");
            // The recorded cluster has no floating address.
            let none = (method == "ListAddresses").then(|| vec![0; HEADER_BYTES]);
            Ok(response(std::fs::read(folder.join(name)).ok().or(none)))
        })
    }
}

/// Calls without a recorded answer fail.
fn response(recorded: Option<Vec<u8>>) -> Response<Body> {
    const UNIMPLEMENTED: &str = "12";
    let code = if recorded.is_some() { "0" } else { UNIMPLEMENTED };
    let end = HeaderMap::from_iter([("grpc-status".parse().unwrap(), code.parse().unwrap())]);
    let body = Full::new(Bytes::from(recorded.unwrap_or_default()));
    let body = body.with_trailers(std::future::ready(Some(Ok(end))));
    Response::builder().header("content-type", "application/grpc").body(Body::new(body)).unwrap()
}

/// Splits the columns, which are separated by at least two blanks.
fn columns(table: &str) -> Vec<&str> {
    table
        .lines()
        .next()
        .unwrap_or_default()
        .split("  ")
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .collect()
}

/// Parses JSON output: one value, or one value per line.
fn values(text: &str) -> Option<Vec<Value>> {
    serde_json::Deserializer::from_str(text).into_iter().collect::<Result<_, _>>().ok()
}

/// Records the keys that `now` lacks and the values that differ. Additional keys are allowed.
fn compare_values(at: &str, then: &Value, now: &Value, changes: &mut Vec<String>) {
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => {
            for (key, then) in then {
                compare_values(&format!("{at}.{key}"), then, now.get(key).unwrap_or(&Value::Null), changes);
                if !now.contains_key(key) {
                    changes.push(format!("{at}.{key}: no such key"));
                }
            }
        }
        (Value::Array(then), Value::Array(now)) if then.len() == now.len() => {
            then.iter().zip(now).for_each(|(then, now)| compare_values(at, then, now, changes));
        }
        // ages grow
        (Value::String(then), Value::String(now)) if then.ends_with(" ago") && now.ends_with(" ago") => {}
        _ if then == now => {}
        _ => changes.push(format!("{at}: {then} became {now}")),
    }
}

fn compare(line: &str, then: &str, now: &str) -> Vec<String> {
    let mut changes = Vec::new();
    match (values(then), values(now)) {
        (Some(then), Some(now)) => compare_values("", &Value::Array(then), &Value::Array(now), &mut changes),
        _ if then == now => {}
        _ if then.lines().count() > 1 && !line.contains("--format") => {
            let now = columns(now);
            let gone = columns(then).into_iter().filter(|name| !now.contains(name));
            changes.extend(gone.map(|name| format!("no column {name}")));
        }
        _ => changes.push(format!("{then} became {now}")),
    }
    let is_meant = |change: &String| {
        DIFFER.iter().any(|(command, at)| line.starts_with(command) && change.starts_with(&format!("{at}: ")))
    };
    changes.retain(|change| !is_meant(change));
    changes.iter().map(|change| format!("{line}: {change}")).collect()
}

/// Splits at blanks, except for those in single quotes.
fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    parts
        .flat_map(|(n, part)| if n % 2 == 1 { vec![part] } else { part.split_whitespace().collect() })
        .collect()
}

/// Runs all command lines that were recorded with the release, and compares the outputs.
fn differences(release: &Path, recorded: &Path, socket: &Path) -> Vec<String> {
    let printed = std::fs::read_to_string(release.join("printed.txt")).unwrap();
    let mut all = Vec::new();
    for (line, then) in printed.split("$ ").skip(1).map(|part| part.split_once('\n').unwrap()) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_swarmctl"));
        command.arg("--host").arg(format!("unix://{}", socket.display())).args(words(line));
        command
            .env("SWARM_CONFIG_DIR", recorded.join("config"))
            .env_remove("SWARM_CONTEXT")
            .env_remove("SWARM_HOST");
        let said = command.output().unwrap();
        assert!(said.status.success(), "{line}: {said:?}");
        all.extend(compare(line, then, &String::from_utf8(said.stdout).unwrap()));
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn what_the_previous_release_printed_is_printed() {
    let release = Path::new(RELEASES).join(Version::PREVIOUS.to_string());
    let dir = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xzf")
        .arg(release.join("recorded.tar.gz"))
        .arg("-C")
        .arg(dir.path())
        .args(["./answers", "./config"]);
    assert!(tar.status().unwrap().success());
    let answers = dir.path().join("answers");
    let socket = dir.path().join("socket");
    let server = Server::builder()
        .add_service(Manager::<true>(answers.clone()))
        .add_service(Manager::<false>(answers));
    let mut tasks = JoinSet::new();
    tasks.spawn(server.serve_with_incoming(UnixListenerStream::new(UnixListener::bind(&socket).unwrap())));
    let recorded = dir.path().to_owned();
    let found = tokio::task::spawn_blocking(move || differences(&release, &recorded, &socket)).await.unwrap();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn differences_are_found() {
    let then = "{\"A\":{\"B\":1},\"C\":\"Running 3 seconds ago\"}\n";
    assert_eq!(compare("x", then, "{\"A\":{\"B\":1,\"D\":2},\"C\":\"Running 2 days ago\"}\n"), [""; 0]);
    assert_eq!(
        compare("x", then, "{\"A\":{\"B\":2},\"C\":\"Running 2 days ago\"}\n"),
        ["x: .A.B: 1 became 2"]
    );
    assert_eq!(compare("x", then, "{\"A\":{\"B\":1}}\n").len(), 2);
    assert_eq!(
        compare("x", "ID  MANAGER STATUS\na  b\n", "ID   NAME\na  b\n"),
        ["x: no column MANAGER STATUS"]
    );
}
