//! Machine with its daemon.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_identity::credentials::Credentials;
use swarm_node::MetricsSettings;
use swarm_node::Settings;
use swarm_node::run::run;
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::local_node_client::LocalNodeClient;
use swarm_types::id::{NodeId, TaskId};
use swarm_worker_agent::fake::FakeExecutor;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::clock::TestClock;
use super::{eventually, next_ip};

/// Client of the managers' API.
pub type Control = ControlClient<Channel>;
/// Client of the API of one machine.
pub type Local = LocalNodeClient<Channel>;

/// Machine with its daemon.
pub struct Host {
    pub name: String,
    /// Containers of the machine, which outlive the daemon.
    pub executor: Arc<FakeExecutor>,
    dir: PathBuf,
    addr: String,
    /// Clock of this machine alone.
    pub clock: Arc<TestClock>,
    running: Option<Running>,
    /// Node ids under which the daemon was stopped.
    ended: BTreeSet<NodeId>,
}

struct Running {
    runtime: Runtime,
    daemon: JoinHandle<anyhow::Result<()>>,
    stop: CancellationToken,
}

impl Host {
    pub(super) fn new(name: &str, dir: PathBuf, clock: TestClock) -> Host {
        Host::at(&format!("{}:2377", next_ip()), name, dir, clock)
    }

    /// Returns a machine with this address.
    pub(super) fn at(addr: &str, name: &str, dir: PathBuf, clock: TestClock) -> Host {
        Host {
            name: name.into(),
            executor: FakeExecutor::new(name),
            dir,
            addr: addr.into(),
            clock: Arc::new(clock),
            running: None,
            ended: BTreeSet::new(),
        }
    }

    /// Returns `host:port` of the machine's manager.
    pub fn addr(&self) -> String {
        self.addr.clone()
    }

    /// Returns the state directory.
    pub fn state_dir(&self) -> PathBuf {
        self.dir.join("state")
    }

    /// Returns the path of the local socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.join("sock")
    }

    /// Returns true while the daemon runs.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the address at which the daemon serves its metrics.
    pub fn metrics_addr(&self) -> SocketAddr {
        let mut addr: SocketAddr = self.addr.parse().expect("an address with a port");
        addr.set_port(9323);
        addr
    }

    /// Starts the daemon; returns when it answers.
    pub async fn start(&mut self) {
        assert!(self.running.is_none(), "{} runs already", self.name);
        let cluster = self.dir.parent().and_then(Path::file_name).map(|n| n.to_string_lossy().into_owned());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name(format!("{}/{}", cluster.unwrap_or_default(), self.name))
            .enable_all()
            .build()
            .expect("a runtime");
        let metrics = MetricsSettings {
            addr: self.metrics_addr(),
            token_file: None,
            labels: vec![],
            run_dir: self.dir.join("run"),
        };
        let settings = Settings {
            state_dir: self.state_dir(),
            socket: self.socket(),
            socket_group: "swarm".into(),
            docker_socket: None,
            agent_runtime: runtime.handle().clone(),
            hostname: self.name.clone(),
            metrics: Some(metrics),
        };
        let stop = CancellationToken::new();
        let daemon = runtime.spawn(run(settings, self.executor.clone(), self.clock.clone(), stop.clone()));
        self.running = Some(Running { runtime, daemon, stop });
        eventually(&format!("the daemon of {} answers", self.name), || async {
            let info = self.local().info(v1::InfoRequest {}).await;
            info.map(drop).map_err(|e| e.message().to_owned())
        })
        .await;
    }

    /// Stops the daemon as SIGTERM does.
    pub async fn stop(&mut self) {
        let Running { runtime, daemon, stop } = self.running.take().expect("it runs");
        self.ended.extend(self.node());
        stop.cancel();
        daemon.await.expect("the daemon did not panic").expect("the daemon ended well");
        end(runtime).await;
    }

    /// Kills the daemon as SIGKILL does: all of its work stops at once.
    pub async fn kill(&mut self) {
        let Running { runtime, .. } = self.running.take().expect("it runs");
        self.ended.extend(self.node());
        end(runtime).await;
        // The consensus thread ends only now, because its last user is gone.
        let lock = self.state_dir().join("manager/raft/lock");
        eventually("the log is closed", || async {
            match File::open(&lock) {
                Ok(file) => file.try_lock().map_err(|e| e.to_string()),
                Err(_) => Ok(()),
            }
        })
        .await;
    }

    /// Returns the node id of the machine, if it belongs to a cluster.
    fn node(&self) -> Option<NodeId> {
        let text = std::fs::read_to_string(self.state_dir().join("certs/node.pem")).ok()?;
        Some(Credentials::from_pem(&text).ok()?.identity().ok()?.node)
    }

    /// Returns true for a log line that reports this host's node as down after the test stopped its daemon.
    pub(super) fn explains(&self, line: &str) -> bool {
        line.contains("node is down") && self.ended.iter().any(|node| line.contains(node.as_str()))
    }

    /// Connects to the local socket.
    pub fn channel(&self) -> Channel {
        super::wire::local_channel(self.socket())
    }

    /// Returns a client of this machine's API.
    pub fn local(&self) -> Local {
        Local::new(self.channel())
    }

    /// Returns a client of the managers' API through this machine.
    pub fn control(&self) -> Control {
        Control::new(self.channel()).max_decoding_message_size(64 << 20)
    }

    /// Returns the daemon's information about itself.
    pub async fn info(&self) -> v1::InfoResponse {
        self.local().info(v1::InfoRequest {}).await.expect("info").into_inner()
    }

    /// Joins the cluster whose managers are at `addrs`.
    ///
    /// # Errors
    /// Returns the status of the daemon.
    pub async fn join(&self, token: &str, addrs: &[String]) -> Result<v1::JoinResponse, Status> {
        let request = v1::JoinRequest {
            token: token.into(),
            remote_addrs: addrs.to_vec(),
            advertise_addr: self.addr(),
            listen_addr: self.addr(),
            availability: v1::Availability::Active.into(),
            ..v1::JoinRequest::default()
        };
        Ok(self.local().join(request).await?.into_inner())
    }

    /// Returns the machine's current certificate and key.
    pub fn credentials(&self) -> Credentials {
        // Read from the file: opening the store of a running daemon would delete its temporary files.
        let text = std::fs::read_to_string(self.state_dir().join("certs/node.pem")).expect("its credentials");
        Credentials::from_pem(&text).expect("good credentials")
    }

    /// Returns the tasks whose containers run here.
    pub fn running_tasks(&self) -> Vec<TaskId> {
        self.executor.running()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(Running { runtime, .. }) = self.running.take() {
            runtime.shutdown_background();
        }
    }
}

async fn end(runtime: Runtime) {
    let ended = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(Duration::from_secs(5)));
    ended.await.expect("the runtime ended");
}
