//! Tests the output of dry runs, against a manager that records every call that could change something.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use clap::Parser;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use prost::Message;
use serde_json::{Value, json};
use swarm_ctl_base::output::printed;
use swarm_proto::v1;
use swarm_stack::{NAMESPACE_LABEL, REVISION_LABEL};
use swarm_types::cluster::ClusterSpec;
use swarm_types::job::schedule::JobSchedule;
use swarm_types::service::{Mode, Service};
use swarm_types::stack::{Deploy, DeployState, ReturnPoint, Stack};
use swarm_types::testing;
use swarm_types::time::schedule::Schedule;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Server;
use tonic::{Code, Status};

use crate::command::Cli;

/// Length of the header before a message of gRPC.
const HEADER_BYTES: usize = 5;
const TABLE: &str = "STEP      ACTION    NAME      NODE      IMAGE     REASON\n\
                     1         stop      web.1     w1        web:1     node drained\n";
const DEPLOY: &str = "stack deploy --dry-run --with-registry-auth --resolve-image never -c FILE shop";

/// A manager with the stack `shop`, which was deployed twice.
#[derive(Clone)]
struct Manager {
    /// Result of dry runs.
    code: Code,
    /// The requests of dry runs, and the names of calls that neither read nor check.
    calls: Arc<Mutex<Vec<String>>>,
}

impl Manager {
    fn answer(&self, method: &str, request: &[u8]) -> Result<Vec<u8>, Code> {
        match method {
            "ListNetworks" | "ListVolumes" | "ListData" | "ListTasks" | "GetServiceHistory" => Ok(Vec::new()),
            "GetCluster" => {
                let cluster =
                    v1::Cluster { spec: Some((&ClusterSpec::default()).into()), ..v1::Cluster::default() };
                Ok(v1::GetClusterResponse { cluster: Some(cluster), ..Default::default() }.encode_to_vec())
            }
            "ListStacks" => {
                Ok(v1::ListStacksResponse { stacks: vec![(&shop()).into()], keeps_deploys: true }
                    .encode_to_vec())
            }
            "ListServices" => Ok(v1::ListServicesResponse { services: vec![entry(&web())] }.encode_to_vec()),
            "GetService" => {
                let name = v1::GetServiceRequest::decode(request).unwrap().reference;
                Ok(v1::GetServiceResponse { entry: Some(entry(&job(&name))) }.encode_to_vec())
            }
            "Apply" if v1::ApplyRequest::decode(request).unwrap().dry_run => Ok(Vec::new()),
            "DryRun" => {
                self.calls.lock().unwrap().push(format!("{:?}", v1::DryRunRequest::decode(request).unwrap()));
                if self.code == Code::Ok { Ok(one_step().encode_to_vec()) } else { Err(self.code) }
            }
            other => {
                self.calls.lock().unwrap().push(other.to_owned());
                Err(Code::Unimplemented)
            }
        }
    }
}

impl NamedService for Manager {
    const NAME: &'static str = "swarm.v1.Control";
}

impl tower::Service<Request<Body>> for Manager {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let manager = self.clone();
        Box::pin(async move {
            let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
            let body = request.into_body().collect().await.unwrap().to_bytes();
            Ok(response(manager.answer(&method, &body[HEADER_BYTES..])))
        })
    }
}

fn response(answer: Result<Vec<u8>, Code>) -> Response<Body> {
    let message = match answer {
        Ok(message) => message,
        Err(code) => return Status::new(code, "the reason").into_http(),
    };
    let mut framed = vec![0_u8];
    framed.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    framed.extend(message);
    let end = HeaderMap::from_iter([("grpc-status".parse().unwrap(), "0".parse().unwrap())]);
    let body = Full::new(Bytes::from(framed)).with_trailers(std::future::ready(Some(Ok(end))));
    Response::builder().header("content-type", "application/grpc").body(Body::new(body)).unwrap()
}

fn shop() -> Stack {
    let deploy = |number| Deploy { number, state: DeployState::Succeeded, ..Deploy::default() };
    let return_point = Some(ReturnPoint { deploy: 1, ..ReturnPoint::default() });
    Stack {
        id: Stack::id_of("shop"),
        name: "shop".into(),
        deploys: vec![deploy(1), deploy(2)],
        return_point,
        ..Stack::default()
    }
}

fn web() -> Service {
    let spec = |revision: &str| {
        let mut spec = testing::service("shop_web").build();
        spec.annotations.labels.insert(NAMESPACE_LABEL.to_owned(), "shop".to_owned());
        spec.annotations.labels.insert(REVISION_LABEL.to_owned(), revision.to_owned());
        spec
    };
    Service {
        id: "s1".into(),
        spec: spec("2"),
        releases: swarm_types::testing::releases_after(spec("1")),
        ..Service::default()
    }
}

/// Returns a job whose id is its name. The job `hourly` has a schedule.
fn job(name: &str) -> Service {
    let mut spec = testing::service(name).build();
    spec.mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
    spec.schedule = (name == "hourly").then(|| Box::new(JobSchedule::new(Schedule::parse(name).unwrap())));
    Service { id: name.into(), spec, ..Service::default() }
}

fn entry(service: &Service) -> v1::ServiceEntry {
    v1::ServiceEntry { service: Some(service.into()), ..v1::ServiceEntry::default() }
}

fn one_step() -> v1::DryRunResponse {
    let step = v1::DryRunStep {
        number: 1,
        action: "stop".into(),
        name: "web.1".into(),
        node: "w1".into(),
        image: "web:1@sha256:ab".into(),
        reason: "node drained".into(),
    };
    v1::DryRunResponse { steps: vec![step], is_complete: true, ..v1::DryRunResponse::default() }
}

/// Effects of a command line.
#[derive(Debug)]
struct Ran {
    out: String,
    err: String,
    failure: Option<String>,
    calls: Vec<String>,
}

impl Ran {
    /// Fails unless the command has succeeded, and its only recorded call is a dry run with this text.
    fn assert_only_dry_run(&self, part: &str) {
        let is_it = |call: &String| call.starts_with("DryRunRequest") && call.contains(part);
        assert!(self.failure.is_none() && self.calls.len() == 1 && is_it(&self.calls[0]), "{self:#?}");
    }
}

/// Runs a command line. `FILE` stands for a stack file with the service `api`.
async fn run(line: &str, code: Code) -> Ran {
    let folder = tempfile::tempdir().unwrap();
    let (socket, file) = (folder.path().join("socket"), folder.path().join("compose.yaml"));
    std::fs::write(&file, "services:\n  api:\n    image: api:1\n").unwrap();
    let manager = Manager { code, calls: Arc::default() };
    let incoming = UnixListenerStream::new(UnixListener::bind(&socket).unwrap());
    let mut tasks = JoinSet::new();
    tasks.spawn(Server::builder().add_service(manager.clone()).serve_with_incoming(incoming));
    let line = line.replace("FILE", file.to_str().unwrap());
    let line = format!("swarmctl --host unix://{} {line}", socket.display());
    printed::take();
    let outcome = Box::pin(crate::command::run(Cli::parse_from(line.split(' ')))).await;
    let kept = printed::take();
    let calls = manager.calls.lock().unwrap().clone();
    Ran {
        out: String::from_utf8(kept.out).unwrap(),
        err: String::from_utf8(kept.err).unwrap(),
        failure: outcome.err().map(|failure| failure.to_string()),
        calls,
    }
}

#[tokio::test]
async fn commands_of_stacks_print_their_objects_and_steps_and_change_nothing() {
    let deploy = run(DEPLOY, Code::Ok).await;
    deploy.assert_only_dry_run("CreateService");
    assert!(deploy.out.ends_with(&format!("+ service shop_api\n\n{TABLE}")), "{deploy:#?}");
    let removal = run("stack rm --dry-run shop", Code::Ok).await;
    removal.assert_only_dry_run("RemoveService");
    assert_eq!(removal.out, format!("- service shop_web\n{TABLE}"));
    let rollback = run("stack rollback --dry-run shop", Code::Ok).await;
    rollback.assert_only_dry_run("rollback: true");
    assert_eq!(rollback.out, TABLE);
}

#[tokio::test]
async fn with_a_format_the_output_has_only_the_steps() {
    let expected = json!({
        "Step": 1, "Action": "stop", "Name": "web.1", "Node": "w1", "Image": "web:1@sha256:ab",
        "Reason": "node drained", "Complete": true,
    });
    for line in [DEPLOY, "stack rm --dry-run shop", "stack rollback --dry-run shop"] {
        let ran = run(&format!("{line} --format json"), Code::Ok).await;
        assert_eq!(serde_json::from_str::<Value>(&ran.out).ok().as_ref(), Some(&expected), "{ran:#?}");
    }
    let ran = run("service rm --dry-run --format {{.Action}}:{{.Name}} web", Code::Ok).await;
    assert_eq!(ran.out, "stop:web.1\n");
    assert!(Cli::try_parse_from("swarmctl service rm --format json web".split(' ')).is_err());
}

#[tokio::test]
async fn a_deploy_shows_its_objects_without_steps_unless_a_script_reads_them() {
    for code in [Code::PermissionDenied, Code::ResourceExhausted, Code::Internal] {
        let ran = run(DEPLOY, code).await;
        ran.assert_only_dry_run("CreateService");
        assert!(
            ran.out.ends_with("+ service shop_api\n") && ran.err.contains("tasks are not shown"),
            "{ran:#?}"
        );
        let ran = run(&format!("{DEPLOY} --format json"), code).await;
        assert!(ran.failure.is_some() && ran.out.is_empty(), "{ran:#?}");
    }
    assert_eq!(run(DEPLOY, Code::FailedPrecondition).await.failure.as_deref(), Some("the reason"));
}

#[tokio::test]
async fn a_job_does_not_run_with_or_without_a_schedule() {
    run("service run --dry-run hourly", Code::Ok).await.assert_only_dry_run("RunService");
    run("service run --dry-run once", Code::Ok).await.assert_only_dry_run("force_update: 1");
}

#[tokio::test]
async fn the_flag_after_an_image_belongs_to_the_container_and_gets_a_warning() {
    let ran = run("service create --no-resolve-image --name web web:1 --dry-run", Code::Ok).await;
    assert_eq!(ran.calls, ["CreateService"]);
    assert!(ran.err.contains("Warning: --dry-run after the image"), "{ran:#?}");
}
