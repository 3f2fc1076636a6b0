//! `swarmctl stack deploy` and `stack rollback` with generated pairs of files. `STACK_SEEDS=N` runs N pairs, and `STACK_SEEDS=A..B` those seeds.

mod adopted;
mod export;
mod file;
mod history;
mod repair;
mod rotation;
mod size;
mod start_order;
mod writers;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use file::File;
use futures::{FutureExt, StreamExt};
use rotation::without_secret_versions;
use swarm_proto::v1;
use swarm_tests::harness::{Cluster, PATIENCE, eventually};
use swarm_types::id::{IdSource, Seed};
use swarm_types::meta::{REVISION_LABEL, STACK_LABEL};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_worker_agent::fake::Script;
use swarm_worker_executor::ExecError;
use tempfile::TempDir;

/// Number of stacks that are tried at the same time. They mostly wait for their tasks.
const AT_ONCE: usize = 6;

/// Specs by the name of the service, with names in place of ids.
type Services = BTreeMap<String, ServiceSpec>;

pub(crate) fn swarmctl() -> PathBuf {
    let beside_tests = || std::env::current_exe().unwrap().ancestors().nth(2).map(Path::to_owned);
    let dir = std::env::var_os("SWARM_BIN_DIR").map(PathBuf::from).or_else(beside_tests);
    dir.unwrap().join("swarmctl")
}

async fn cluster() -> Cluster {
    let cluster = Cluster::start(1, 1).await;
    for host in &cluster.hosts {
        host.executor.fake_networks().change_status(|status| status.description.encryption = "kernel".into());
        let start_error = Some(ExecError::Fatal("exec: no such file".into()));
        host.executor.script("broken:1", Script { start_error, ..Script::default() });
        host.executor.script("ends:1", Script { exits: Some((Duration::ZERO, 0)), ..Script::default() });
    }
    cluster
}

struct Stack<'a> {
    cluster: &'a Cluster,
    name: String,
    dir: TempDir,
    socket: PathBuf,
    /// Commands so far and their output, for the message of a failure.
    log: String,
    /// Commands that remove the objects which the last deploy has declared external.
    external: Vec<String>,
}

impl<'a> Stack<'a> {
    fn new(cluster: &'a Cluster, name: String) -> Self {
        let socket = cluster.any().socket().to_path_buf();
        Stack {
            cluster,
            name,
            dir: TempDir::new().unwrap(),
            socket,
            log: String::new(),
            external: Vec::new(),
        }
    }

    /// Runs `swarmctl`. Returns its output, as an error if it fails.
    async fn run(&mut self, words: &str) -> Result<String, String> {
        let mut command = tokio::process::Command::new(swarmctl());
        command.arg(format!("--host=unix://{}", self.socket.display()));
        command.args(words.split(' ')).current_dir(&self.dir).env("SWARM_CONFIG_DIR", self.dir.path());
        command.envs((0..4).map(|number| (format!("CONTENT_{number}"), number.to_string())));
        self.log += &format!("$ {words}\n");
        let path = self.dir.path().join("output");
        let output = std::fs::File::create(&path).unwrap();
        command.stdout(output.try_clone().unwrap()).stderr(output).kill_on_drop(true);
        let status = tokio::time::timeout(PATIENCE, command.status()).await;
        let text = std::fs::read_to_string(path).unwrap();
        self.log += &text;
        self.expect(status.is_ok(), "the command ends");
        let status = status.unwrap().expect("swarmctl is built: run the tests of the whole workspace");
        if status.success() { Ok(text) } else { Err(text) }
    }

    async fn deploy(&mut self, text: &str, flags: &str) -> Result<String, String> {
        std::fs::write(self.dir.path().join("stack.yaml"), text).unwrap();
        self.log += &format!("{text}\n");
        let result = self
            .run(&format!("stack deploy -c stack.yaml --resolve-image never {flags} {}", self.name))
            .await;
        result.inspect(|_| self.external.clear())
    }

    async fn roll_back(&mut self) -> Result<String, String> {
        self.run(&format!("stack rollback {}", self.name)).await
    }

    #[track_caller]
    fn expect(&self, holds: bool, rule: &str) {
        assert!(holds, "stack {}: {rule}\n{}", self.name, self.log);
    }

    async fn stored(&self) -> Vec<Service> {
        let list = self.cluster.any().control().list_services(v1::ListServicesRequest {}).await.unwrap();
        let all = list
            .into_inner()
            .services
            .into_iter()
            .map(|one| Service::try_from(one.service.unwrap()).unwrap());
        all.filter(|service| service.spec.annotations.labels[STACK_LABEL] == self.name).collect()
    }

    /// Returns the names of the stack's networks, and of its secrets and configs with their contents, by id.
    async fn objects(&self) -> BTreeMap<String, String> {
        let mut control = self.cluster.any().control();
        let networks = control.list_networks(v1::ListNetworksRequest {}).await.unwrap().into_inner().networks;
        let mut all: Vec<_> =
            networks.into_iter().map(|one| (one.id, one.spec.unwrap().annotations)).collect();
        for kind in [v1::DataKind::Secret, v1::DataKind::Config] {
            let list = control
                .list_data(v1::ListDataRequest { kind: kind.into(), all: true, knows_stacks: true })
                .await
                .unwrap();
            let data = list.into_inner().data.into_iter().filter_map(|entry| entry.object);
            all.extend(data.map(|one| (one.id, one.spec.unwrap().annotations)));
        }
        let named = all.into_iter().filter_map(|(id, annotations)| {
            let v1::Annotations { name, labels } = annotations?;
            let content = labels.get("content").cloned().unwrap_or_default();
            Some((id, format!("{}{content}", name.strip_prefix(&self.name)?.strip_prefix(['_', '.'])?)))
        });
        named.collect()
    }

    /// Returns the services once they have their ports, and their tasks run their specs or have completed them.
    async fn services(&self) -> Services {
        let what = format!("the services run\n{}", self.log);
        let stored = eventually(&what, || async {
            let list =
                self.cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await.unwrap();
            let tasks: Vec<Task> =
                list.into_inner().tasks.into_iter().map(|one| one.try_into().unwrap()).collect();
            let stored = self.stored().await;
            match stored.iter().find(|service| !runs(service, &tasks)) {
                Some(service) => Err(service.spec.annotations.name.clone()),
                None => Ok(stored),
            }
        });
        let (stored, objects) = (stored.await, self.objects().await);
        let plain = |Service { mut spec, .. }| {
            spec.annotations.labels.remove(REVISION_LABEL);
            let task = Arc::make_mut(&mut spec.task);
            task.force_update = 0;
            task.networks
                .iter_mut()
                .for_each(|one| one.network = objects[one.network.as_str()].as_str().into());
            task.container.data.iter_mut().for_each(|one| one.id = objects[one.id.as_str()].as_str().into());
            (spec.annotations.name.clone(), spec)
        };
        stored.into_iter().map(plain).collect()
    }

    async fn expect_services(&self, expected: &Services, rule: &str) {
        assert_eq!(&self.services().await, expected, "stack {}: {rule}\n{}", self.name, self.log);
    }

    async fn remove(&mut self) {
        let removed = self.run(&format!("stack rm {}", self.name)).await;
        for command in std::mem::take(&mut self.external) {
            let is_kept = self.run(&command).await.is_ok();
            self.expect(is_kept, "`stack rm` keeps what is external");
        }
        self.expect(removed.is_ok() && self.objects().await.is_empty(), "`stack rm` leaves nothing else");
    }
}

fn runs(service: &Service, tasks: &[Task]) -> bool {
    let own = || tasks.iter().filter(|task| task.service == service.id);
    let works = |task: &Task| {
        match task.status.state {
            TaskState::Running => task.spec == service.spec.task,
            // The rotation of a secret does not repeat it.
            TaskState::Complete => {
                without_secret_versions(task.spec.clone())
                    == without_secret_versions(service.spec.task.clone())
            }
            _ => false,
        }
    };
    service.endpoint.ports == service.spec.endpoint.ports
        && own().any(works)
        && own().filter(|task| task.is_wanted() && task.is_live()).all(works)
}

fn is_rolled_back(result: &Result<String, String>) -> bool {
    result.as_ref().is_ok_and(|text| text.contains("was already rolled back"))
}

/// Deploys one file over another. Returns what has become of the second one.
async fn try_pair(cluster: &Cluster, seed: u64) -> &'static str {
    let mut random = IdSource::new(Seed(seed));
    let first = File::first(&mut random);
    let (mut second, is_broken) = (first.next(&mut random), seed % 2 == 1);
    if is_broken {
        second.break_one(&mut random);
    }
    let port = 10_000 + usize::try_from(seed % 1000).unwrap() * file::PORTS;
    let (a, b) = (first.text(port), second.text(port));
    let mut stack = Stack::new(cluster, format!("s{seed}"));
    let deployed = stack.deploy(&a, "--prune").await;
    stack.expect(deployed.is_ok(), "the first file runs");
    let (before, objects) = (stack.services().await, stack.objects().await);
    stack.expect_exact_export().await;
    let result = stack.deploy(&b, "--prune").await;
    let outcome = if second.changes_a_mode(&first) {
        stack.expect(result.is_err_and(|text| text.contains("mode change")), "another mode is refused");
        stack.expect(stack.objects().await == objects, "a refusal changes nothing");
        stack.expect_services(&before, "a refusal changes nothing").await;
        "refused"
    } else if is_broken {
        stack.expect(result.is_err(), "a broken file fails");
        if random.below(2) == 0 {
            let again = stack.deploy(&b, "--prune").await;
            stack.expect(again.is_err(), "a broken file fails again");
        }
        let undone = stack.roll_back().await;
        stack.expect(undone.is_ok(), "a broken deploy is rolled back");
        stack.expect_services(&before, "the rollback of a broken file gives the first one").await;
        stack.expect_exact_export().await;
        "restored"
    } else {
        stack.expect(result.is_ok(), "the second file runs over the first");
        undo_and_compare(&mut stack, &before, &b).await;
        "converged"
    };
    stack.remove().await;
    outcome
}

/// Checks a stack in which the file `b` has replaced the services `before`.
async fn undo_and_compare(stack: &mut Stack<'_>, before: &Services, b: &str) {
    let after = stack.services().await;
    let again = stack.deploy(b, "--prune").await;
    stack.expect(again.is_ok_and(|text| text.contains("is up to date")), "a repeated deploy changes nothing");
    stack.expect_exact_export().await;
    if after != *before {
        let undone = stack.roll_back().await;
        stack.expect(undone.is_ok(), "the second file is rolled back");
        stack.expect_services(before, "the rollback gives the first file").await;
        stack.expect_exact_export().await;
        let twice = stack.roll_back().await;
        stack.expect(is_rolled_back(&twice), "a second rollback finds it done");
        stack.expect_services(before, "a second rollback changes nothing").await;
    }
    stack.remove().await;
    let alone = stack.deploy(b, "--prune").await;
    stack.expect(alone.is_ok(), "the second file runs alone");
    stack.expect_services(&after, "the second file alone gives the same").await;
    rotation::rotate_all(stack).await;
}

#[tokio::test]
async fn any_file_follows_any_other_and_can_be_undone() {
    let wanted = std::env::var("STACK_SEEDS").unwrap_or_else(|_| "24".into());
    let (from, to) = wanted.split_once("..").unwrap_or(("0", &wanted));
    let seeds = from.parse::<u64>().unwrap()..to.parse().unwrap();
    let cluster = cluster().await;
    // Each failure prints its commands; the other pairs continue.
    let pair = |seed| {
        AssertUnwindSafe(try_pair(&cluster, seed)).catch_unwind().map(move |result| result.or(Err(seed)))
    };
    let results: Vec<_> = futures::stream::iter(seeds).map(pair).buffer_unordered(AT_ONCE).collect().await;
    let failed: Vec<u64> = results.iter().filter_map(|result| result.err()).collect();
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    let outcomes: Vec<&str> = results.into_iter().flatten().collect();
    let counts =
        ["converged", "restored", "refused"].map(|one| outcomes.iter().filter(|seen| **seen == one).count());
    println!("converged, restored, refused: {counts:?}");
    assert!(from != "0" || !counts.contains(&0), "the seeds miss a case: {counts:?}");
}

/// Returns a stack with `web` and its config. `more`: other services.
fn shop(image: &str, config: &str, more: &str) -> String {
    format!(
        "x-deploy: &deploy {{update_config: {{monitor: 50ms, failure_action: rollback}}}}\n\
         services: {{web: {{image: '{image}', configs: [{config}], deploy: *deploy}}, {more}}}\n\
         configs: {{{config}: {{content: text}}}}\n"
    )
}

#[tokio::test]
async fn a_rollback_never_undoes_the_deploy_before_the_last() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    for (image, config) in [("web:1", "one"), ("web:2", "two"), ("web:3", "three")] {
        stack.deploy(&shop(image, config, ""), "--prune").await.unwrap();
    }
    let mut objects: Vec<String> = stack.objects().await.into_values().collect();
    objects.sort();
    assert_eq!(objects, ["default", "three", "two"], "a prune keeps only what a rollback needs");
    let good = stack.services().await;
    let added = shop("web:3", "three", "cache: {image: 'cache:1', deploy: *deploy}");
    stack.deploy(&added, "--prune").await.unwrap();
    stack.roll_back().await.unwrap();
    let after_user = stack.roll_back().await;
    stack.deploy(&shop("broken:1", "four", ""), "--prune").await.unwrap_err();
    let after_managers = stack.roll_back().await;
    stack.expect(is_rolled_back(&after_user) && is_rolled_back(&after_managers), "both find it done");
    stack.expect_services(&good, "the third file still runs").await;
}

#[tokio::test]
async fn a_repeated_deploy_finishes_the_job_and_a_quiet_one_warns() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    let file = |web: &str, job: &str| {
        format!(
            "services:\n  web: {{image: '{web}', deploy: {{replicas: 2, restart_policy: {{delay: 100ms}}, update_config: {{monitor: 50ms}}}}}}\n  \
             job: {{image: '{job}', deploy: {{mode: replicated-job, restart_policy: {{condition: none}}}}}}\n"
        )
    };
    stack.deploy(&file("web:1", "ends:1"), "--prune").await.unwrap();
    let first = stack.services().await;
    let script = |image, script: Script| {
        cluster.hosts.iter().for_each(|host| host.executor.script(image, script.clone()))
    };
    script("job:2", Script { exits: Some((Duration::ZERO, 3)), ..Script::default() });
    let second = file("broken:1", "job:2");
    stack.deploy(&second, "--prune").await.unwrap_err();
    script("job:2", Script { exits: Some((Duration::ZERO, 0)), ..Script::default() });
    script("broken:1", Script::default());
    // A task that has begun to start has the old script.
    eventually("one new task runs", || async {
        let running = stack.stored().await.into_iter().find(|one| !one.spec.mode.is_job()).unwrap();
        let list = cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await.unwrap();
        let mut tasks = list.into_inner().tasks.into_iter().map(|one| Task::try_from(one).unwrap());
        let runs =
            tasks.any(|task| task.spec == running.spec.task && task.status.state == TaskState::Running);
        runs.then_some(()).ok_or_else(|| "none".to_owned())
    })
    .await;
    let output = stack.deploy(&second, "--prune").await;
    stack.expect(output.is_ok_and(|text| text.matches("Retrying service").count() == 2), "both are retried");
    stack.expect(stack.services().await != first, "the second file runs");
    stack.roll_back().await.unwrap();
    stack.expect_services(&first, "a retry is no other deploy").await;
    stack.run("service scale -q shop_web=0").await.unwrap();
    let output = stack.deploy(&file("web:2", "ends:1"), "--quiet").await.unwrap();
    assert!(output.starts_with("Note: service shop_web keeps its number of replicas, 0"), "{output}");
}

#[tokio::test]
async fn nodes_get_the_stack_and_the_host_names_of_its_tasks() {
    let cluster = cluster().await;
    let file = "services: {queue: {image: 'queue:1', hostname: 'Queue-{{.Task.Slot}}', deploy: {update_config: {monitor: 50ms}}}}";
    Stack::new(&cluster, "shop".into()).deploy(file, "--quiet").await.unwrap();
    let sets = cluster.hosts.iter().map(|host| host.executor.fake_networks().set().borrow().clone());
    let mut networks = sets.flat_map(|set| set.networks.clone().into_values());
    let network = networks.find(|entry| entry.network.name == "shop_default").unwrap();
    let (task, service) =
        (network.endpoints.values().next().unwrap(), network.services.values().next().unwrap());
    assert_eq!((task.hostname.as_str(), service.stack.as_str()), ("queue-1", "shop"));
}
