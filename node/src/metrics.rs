//! `--metrics-addr`: the metrics of this node for Prometheus, and on managers the list of all nodes that have some.
//!
//! Each scrape reads the kernel's files and the cluster's state anew; only a manager counts in between. A new source
//! of metrics gets a file with a function that adds its families to a [`Page`], and a line in [`Metrics::page`].

mod cluster;
mod container;
mod exposition;
mod log_driver;
mod machine;
mod request;
mod server;
mod targets;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::time::Clock;
use swarm_worker_agent::standalone::{StandaloneContainers, State};
use swarm_worker_executor::ExecError;
use swarm_worker_runtime::clock_state::ClockState;

use cluster::Engine;
pub(crate) use cluster::Membership;
use container::Container;
use exposition::Page;
pub(crate) use request::RequestCounters;
pub(crate) use server::serve;

use crate::node::Node;

/// Settings of the metrics.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Address to listen on.
    pub addr: SocketAddr,
    /// File with the token that each request needs; `None`: only this machine can send requests.
    pub token_file: Option<PathBuf>,
    /// Names of further container labels that become labels of the metrics.
    pub labels: Vec<String>,
    /// The daemon's `--run-dir`.
    pub run_dir: PathBuf,
}

/// Sources of this node's metrics.
pub(crate) struct Metrics {
    pub(crate) settings: Settings,
    pub(crate) node: Arc<Node>,
    pub(crate) standalone: StandaloneContainers,
    pub(crate) requests: RequestCounters,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Metrics {
    /// Returns all metrics as a page.
    async fn page(&self) -> Result<String, ExecError> {
        let (info, member) = (self.node.info().await, self.node.membership().await);
        let executor = self.node.executor();
        let (containers, stopped) = self.containers().await?;
        let paused = containers.iter().filter(|one| one.is_paused()).fold(0, |count, _| count + 1);
        let running = u64::try_from(containers.len()).unwrap_or(u64::MAX).saturating_sub(paused);
        let engine = Engine {
            version: info.version,
            architecture: info.architecture,
            kernel: info.kernel,
            os: info.os,
            id: info.node_id,
            cpus: info.cpus,
            memory_bytes: info.memory_bytes,
            containers: [running, paused, stopped],
        };
        let (work, now) = (executor.tasks().work(), self.clock.wall());
        // Only executors without containers have none.
        let machine_usage = executor.tasks().machine_usage().await.unwrap_or_default();
        let requests = self.requests.read().await;
        let collectors = executor.log_collectors();
        let build = move || {
            let mut page = Page::default();
            cluster::add_engine(&mut page, &engine, &work);
            if let Some(member) = &member {
                cluster::add(&mut page, member);
            }
            let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
            container::add(&mut page, &containers, now, &machine_usage);
            request::add(&mut page, &requests);
            log_driver::add(&mut page, &collectors);
            machine::add_identity(&mut page, now, ClockState::read().ok());
            machine::add(&mut page, &read);
            machine::add_file_systems(&mut page, &machine::file_systems(&read("/proc/self/mountinfo")));
            page.into_text()
        };
        let built = tokio::task::spawn_blocking(build).await;
        built.map_err(|e| ExecError::Temporary(format!("write the metrics: {e}")))
    }

    /// Returns the running containers, and the number of the others.
    async fn containers(&self) -> Result<(Vec<Container>, u64), ExecError> {
        let executor = self.node.executor();
        let usage = executor.tasks().usage().await?;
        let mut usage: BTreeMap<TaskId, _> = usage.tasks.into_iter().map(|one| (one.task, one)).collect();
        let (mut running, mut stopped) = (Vec::new(), 0);
        let mut add = |task: &Task, id: &str, is_paused| match usage.remove(&task.id) {
            Some(usage) => {
                let health = executor.health(task.id);
                running.push(Container::new(task, id, usage, health, is_paused, &self.settings.labels));
            }
            None => stopped += 1,
        };
        for task in self.node.tasks().await {
            if let Some(container) = &task.status.container {
                add(&task, &container.container_id, false);
            }
        }
        for one in self.standalone.list().await {
            add(&one.task, &one.container_id, one.state == State::Paused);
        }
        Ok((running, stopped))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::Write;
    use std::process::{Command, Stdio};
    use std::time::Duration;

    use swarm_manager_server::monitoring::counts::{ClusterCounts, ServiceCount};
    use swarm_types::time::Timestamp;
    use swarm_worker_executor::task_access::{OperationCount, TaskUsage, UsageDetails, Work};
    use swarm_worker_executor::usage::Counters;

    use super::*;

    /// Returns a page with every family.
    fn full_page() -> String {
        let mut page = Page::default();
        let operations = vec![OperationCount { name: "start", count: 1, total: Duration::from_millis(5) }];
        let work = Work { containers: operations.clone(), networks: operations, ..Work::default() };
        cluster::add_engine(&mut page, &Engine::default(), &work);
        let service = ServiceCount { name: "web".into(), stack: String::new(), wanted: 2, running: 1 };
        let counts = ClusterCounts {
            is_leader: true,
            nodes: [("ready", 1)].into(),
            tasks: [("running", 1)].into(),
            services: vec![service],
            ..ClusterCounts::default()
        };
        cluster::add(&mut page, &Membership { counts: Some(counts), ..Membership::default() });
        let details = UsageDetails { disk_operations: Some((1, 2)), ..UsageDetails::default() };
        let mut task = Task { service: "s".into(), ..Task::default() };
        Arc::make_mut(&mut task.spec).resources.limits.nano_cpus = 1;
        let usage = TaskUsage { details, ..TaskUsage::default() };
        container::add(
            &mut page,
            &[Container::new(&task, "c", usage, None, false, &[])],
            Timestamp(1),
            &Counters::default(),
        );
        request::add(&mut page, &request::tests::counters());
        log_driver::add(&mut page, &[Default::default()]);
        let clock = ClockState {
            is_synchronized: true,
            offset: Duration::from_millis(1),
            is_ahead: true,
            max_error: Duration::ZERO,
            estimated_error: Duration::ZERO,
        };
        machine::add_identity(&mut page, Timestamp(1), Some(clock));
        machine::add(&mut page, &machine::tests::read);
        machine::add_file_systems(&mut page, &[machine::FileSystem::default()]);
        page.into_text()
    }

    #[test]
    fn boards_and_rules_read_metrics_that_exist() {
        let page = full_page();
        let metrics = page.lines().filter(|line| !line.starts_with('#'));
        let known: BTreeSet<&str> = metrics.filter_map(|line| line.split(['{', ' ']).next()).collect();
        let dir = "../deploy/metrics";
        let mut found = 0;
        for file in fs::read_dir(dir).unwrap() {
            let path = file.unwrap().path();
            let text = fs::read_to_string(&path).unwrap();
            let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
            for word in text.split(|letter| !is_part(letter)) {
                let is_metric =
                    ["swarm_", "node_", "container_", "engine_"].iter().any(|start| word.starts_with(start));
                // The ring `cluster` checks those of Raft, which need a running manager.
                let is_checked = !word.starts_with("container_label_") && !word.starts_with("swarm_raft_");
                if is_metric && is_checked && word != "node_name" {
                    assert!(known.contains(word), "{} reads {word}", path.display());
                    found += 1;
                }
            }
        }
        assert!(found > 50, "{found}");
    }

    /// Names of Docker's daemon and of node_exporter that do not follow Prometheus's advice. Boards read them as they are.
    const UNUSUAL: [&str; 7] = [
        "swarm_manager_tasks_total",
        "swarm_manager_services_total",
        "swarm_manager_networks_total",
        "swarm_manager_secrets_total",
        "swarm_manager_configs_total",
        "node_memory_",
        "node_netstat_",
    ];

    #[test]
    #[ignore = "needs promtool"]
    fn prometheus_accepts_the_page() {
        let mut command = Command::new("promtool");
        command
            .args(["check", "metrics"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(full_page().as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap();
        let complaints: Vec<&str> =
            text.lines().filter(|line| !UNUSUAL.iter().any(|name| line.starts_with(name))).collect();
        assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    }
}
