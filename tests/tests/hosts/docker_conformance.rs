//! Docker's API, compared with Docker itself: one scenario is sent to a manager and a worker of each system.
//!
//! | File | Content |
//! |---|---|
//! | `scenario.rs` | the requests |
//! | `session.rs` | sends them, and lists and inspects all objects after each step |
//! | `normalize.rs` | replaces IDs, times and addresses |
//! | `compare.rs` | finds the differences |
//! | `recording.rs`, `docker-28.jsonl` | Docker's responses |
//! | `differences.txt` | the accepted differences, each with its reason |

mod compare;
pub(crate) mod engine;
mod normalize;
mod recording;
mod scenario;
mod session;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use swarm_tests::hosts::Hosts;

use compare::Comparison;
use engine::Engine;
use recording::Recording;
use session::Session;

const RECORDED: &str = "tests/hosts/docker_conformance/docker-28.jsonl";
const ACCEPTED: &str = include_str!("docker_conformance/differences.txt");

#[test]
fn responses_equal_those_recorded_from_docker() {
    compare_with(&Recording::parse(&std::fs::read_to_string(RECORDED).unwrap()));
}

/// `UPDATE_EXPECT=1` also replaces the recorded responses.
#[test]
#[ignore = "a long form: cargo xtask prove docker/conformance"]
fn responses_equal_those_of_a_running_docker() {
    let recording = {
        let docker = DockerSwarm::with_image(scenario::IMAGE);
        let engines = docker.sockets.clone().map(Engine::new);
        let mut session = Session::new(engines, None);
        scenario::run(&mut session);
        session.finish().0
    };
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(RECORDED, recording.to_text()).unwrap();
    }
    let unused = compare_with(&recording);
    assert!(unused.is_empty(), "remove these lines of differences.txt:\n{}", unused.join("\n"));
}

/// Runs the scenario on swarmd. Returns the accepted differences that did not occur.
fn compare_with(docker: &Recording) -> Vec<String> {
    let hosts = Hosts::patient(1, 1);
    let engines = session::HOSTS.map(|host| Engine::new(hosts.cluster.docker_socket(host)));
    let comparison = Comparison::new(docker, ACCEPTED);
    let mut session = Session::new(engines, Some(&comparison));
    scenario::run(&mut session);
    let report = comparison.report(&session.finish().1);
    println!("{} kinds of differences are accepted", report.accepted);
    assert!(
        report.unexplained.is_empty(),
        "{} kinds of differences from Docker: fix them, or add them to differences.txt\n{}",
        report.unexplained.len(),
        report.unexplained.join("\n")
    );
    hosts.end();
    report.unused
}

/// A manager and a worker, which the benchmarks' program runs until its standard input ends.
pub(crate) struct DockerSwarm {
    process: Child,
    pub(crate) sockets: [PathBuf; 2],
}

impl DockerSwarm {
    /// Starts a swarm whose hosts have the demo image under this name.
    pub(crate) fn with_image(name: &str) -> DockerSwarm {
        let (docker, image) = (DockerSwarm::start(), tempfile::NamedTempFile::new().unwrap());
        swarm_deploy_dev::demo_image(&swarm_sys::testing::program("busybox"), image.path(), name).unwrap();
        docker.sockets.iter().for_each(|socket| Engine::new(socket.clone()).load(image.path()));
        docker
    }

    fn start() -> DockerSwarm {
        let mut command = Command::new(Path::new(&std::env::var_os("SWARM_BIN_DIR").unwrap()).join("bench"));
        let mut process =
            command.arg("docker-swarm").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let sockets = [(); 2].map(|()| lines.next().expect("Docker starts").unwrap().into());
        DockerSwarm { process, sockets }
    }
}

impl Drop for DockerSwarm {
    fn drop(&mut self) {
        // `wait` closes standard input first.
        self.process.wait().ok();
    }
}
