//! Containers of one host, with their durations and results. The name of an image determines its behaviour.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::id::{IdSource, TaskId};
use swarm_types::task::ContainerStatus;
use swarm_types::task::listening::{DeclaredPorts, Listening};
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_worker_core::observed::{Exit, Found, FoundState};
use swarm_worker_core::step::{Failure, Op, Outcome};

use crate::program::{PORT, Program, Report, dice_of};

/// Simulated container.
#[derive(Debug, Clone)]
pub struct Container {
    pub state: FoundState,
    /// Number of starts.
    pub starts: u32,
    pub image: String,
    /// Last result of its health check, if it has one.
    pub health: Option<HealthStatus>,
    /// Targets of its writable bind mounts, to which it writes at once.
    written: Vec<String>,
}

impl Container {
    /// True if the container works, and its node has yet to report that once more.
    pub fn awaits_confirmation(&self) -> bool {
        let is_provisional = self.health.as_ref().is_some_and(|health| health.is_provisional);
        self.state == FoundState::Running && is_provisional && self.image.starts_with("app")
    }
}

/// Containers and images of one host.
#[derive(Debug, Default)]
pub struct Containers {
    pub all: BTreeMap<TaskId, Container>,
    images: BTreeSet<String>,
    /// Targets of the writable bind mounts of tasks that are being prepared.
    pub watched: BTreeMap<TaskId, Vec<String>>,
    /// Tasks with the volume that one service has [for itself](super::workload::OWN).
    pub writers: BTreeSet<TaskId>,
    /// Named resources of the tasks that have some.
    pub named_resources: BTreeMap<TaskId, Vec<swarm_types::task::generic::NamedResource>>,
    /// Number of starts of each task, in all its containers.
    started: BTreeMap<TaskId, u32>,
    /// Probability of a failure, in thousandths.
    pub failing_permille: u64,
    /// Longest duration of a pull in milliseconds.
    pub pull_ms: u64,
    /// Seed of the [programs](Containers::program) of the images `app` and `crash`. Without one, they have a fixed timing.
    pub timing: Option<u64>,
}

fn failed(temporary: bool, err: impl Into<String>) -> Outcome {
    Outcome::Failed(Failure { temporary, err: err.into(), ..Failure::default() })
}

/// True if the image has a `VOLUME`.
pub fn declares_volume(image: &str) -> bool {
    image == "app:3"
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// What a started container does later, each with the milliseconds until then.
#[derive(Debug, Default)]
pub struct Life {
    pub checks: Vec<(u64, HealthStatus)>,
    pub end: Option<(u64, Exit)>,
}

impl Containers {
    /// Returns the program of an image whose timing is drawn. A broken one always runs first, as the image `unstartable` does not.
    fn program(&self, image: &str) -> Option<Program> {
        let mut dice = dice_of(image, self.timing?);
        let working = Program::working(&mut dice, &[1000, 4000]);
        match image.split(':').next() {
            Some("app") => Some(working),
            Some("crash") => std::iter::repeat_with(|| working.breaking(&mut dice, Duration::from_secs(4)))
                .find(|broken| broken.reports()[0].state == TaskState::Running),
            Some(_) | None => None,
        }
    }

    /// Returns the report with which the start of a container ends, if the timing of its image is drawn.
    fn first_report(&self, image: &str) -> Option<Report> {
        self.program(image)?.reports().into_iter().next()
    }

    /// Returns what a container of this image does by itself after its start.
    pub fn life(&self, image: &str) -> Life {
        let exit = |code, oom_killed| Exit { code, oom_killed, ..Exit::default() };
        let Some(reports) = self.program(image).map(|program| program.reports()) else {
            let end = match image.split(':').next().unwrap_or_default() {
                "crash" => Some((200, exit(1, false))),
                "once" => Some((1000, exit(0, false))),
                "hog" => Some((500, exit(137, true))),
                _ => None,
            };
            return Life { checks: Vec::new(), end };
        };
        let mut life = Life::default();
        for Report { at, state, health, .. } in reports.iter().skip(1).cloned() {
            let after = milliseconds(at - reports[0].at);
            match state {
                TaskState::Running => life.checks.extend(health.map(|health| (after, health))),
                // The agent must stop it.
                _ if health.as_ref().is_some_and(|health| health.state == HealthState::Unhealthy) => {}
                _ => life.end = Some((after, Exit { health, ..exit(1, false) })),
            }
        }
        life
    }

    /// Stores a new result of a running container's health check, and returns the last one.
    pub fn checked(&mut self, task: TaskId, health: Option<HealthStatus>) -> Option<HealthStatus> {
        let container = self.all.get_mut(&task).filter(|container| container.state == FoundState::Running)?;
        let known = container.health.as_mut()?;
        if let Some(health) = health.filter(|_| known.state != HealthState::Unhealthy) {
            *known = health;
        }
        Some(known.clone())
    }

    /// Returns the duration of an operation in milliseconds; `None` if it lasts until the container ends.
    pub fn time_of(&mut self, task: TaskId, op: Op, image: &str, dice: &mut IdSource) -> Option<u64> {
        match op {
            Op::Prepare if self.images.contains(image) => Some(2 + dice.below(10)),
            Op::Prepare if image.starts_with("large") => Some(10_000),
            Op::Prepare => Some(20 + dice.below(self.pull_ms + 1)),
            Op::Start => {
                Some(5 + dice.below(20) + self.first_report(image).map_or(0, |first| milliseconds(first.at)))
            }
            Op::Wait => match self.all.get(&task).map(|c| &c.state) {
                Some(FoundState::Running) => None,
                _ => Some(1),
            },
            Op::Shutdown if image.starts_with("stubborn") => Some(10_000),
            Op::Shutdown => {
                let runs =
                    self.all.get(&task).is_some_and(|container| container.state == FoundState::Running);
                let program = self.program(image).filter(|_| runs);
                Some(10 + dice.below(50) + program.map_or(0, |program| milliseconds(program.stops_after)))
            }
            Op::Remove => Some(2 + dice.below(5)),
        }
    }

    /// Performs the operation and returns its result.
    pub fn perform(
        &mut self,
        task: TaskId,
        op: Op,
        image: &str,
        now: Timestamp,
        dice: &mut IdSource,
    ) -> Outcome {
        if op != Op::Wait && dice.below(1000) < self.failing_permille {
            return failed(true, "the machine is busy");
        }
        match op {
            Op::Prepare => self.prepare(task, image),
            Op::Start => self.start(task, image),
            Op::Wait => self.wait(task),
            Op::Shutdown => self.shutdown(task, now),
            Op::Remove => {
                self.all.remove(&task);
                Outcome::Done
            }
        }
    }

    fn prepare(&mut self, task: TaskId, image: &str) -> Outcome {
        if image.starts_with("missing") {
            return failed(false, format!("No such image: {image}"));
        }
        self.images.insert(image.to_owned());
        let new = Container {
            state: FoundState::Created,
            starts: 0,
            image: image.to_owned(),
            health: None,
            written: self.watched.remove(&task).unwrap_or_default(),
        };
        self.all.entry(task).or_insert(new);
        Outcome::Done
    }

    fn start(&mut self, task: TaskId, image: &str) -> Outcome {
        let first_health = self.first_report(image).and_then(|first| first.health);
        let Some(container) = self.all.get_mut(&task) else {
            return failed(false, "no such container");
        };
        if image.starts_with("unstartable") {
            return failed(false, "exec: no such file or directory");
        }
        match &container.state {
            FoundState::Created => {
                container.state = FoundState::Running;
                container.health = first_health;
                let starts = self.started.entry(task).or_default();
                *starts += 1;
                container.starts = *starts;
            }
            FoundState::Running => {}
            FoundState::Exited(exit) => return Outcome::Ended(exit.clone()),
        }
        Outcome::Started(status(task, container))
    }

    fn wait(&self, task: TaskId) -> Outcome {
        match self.all.get(&task).map(|c| &c.state) {
            Some(FoundState::Exited(exit)) => Outcome::Ended(exit.clone()),
            Some(FoundState::Running) => failed(true, "it still runs"),
            Some(FoundState::Created) | None => failed(false, "container was removed"),
        }
    }

    fn shutdown(&mut self, task: TaskId, now: Timestamp) -> Outcome {
        let killed = Exit { code: 143, at: now, ..Exit::default() };
        match self.all.get_mut(&task) {
            Some(container) => {
                if container.state == FoundState::Running {
                    container.state = FoundState::Exited(killed);
                }
                match &container.state {
                    FoundState::Exited(exit) => Outcome::Ended(exit.clone()),
                    FoundState::Created | FoundState::Running => Outcome::Ended(Exit::default()),
                }
            }
            None => Outcome::Ended(Exit { code: 137, at: now, ..Exit::default() }),
        }
    }

    /// An operator removes a container. If a power failure then removes its end from the node's journal before
    /// a manager received it, no record of the run is left: the task may be started once more.
    pub fn vanish(&mut self, task: TaskId) -> bool {
        self.started.remove(&task);
        self.all.remove(&task).is_some()
    }

    /// A container ends by itself. Returns true if it ran.
    pub fn exit(&mut self, task: TaskId, exit: Exit) -> bool {
        match self.all.get_mut(&task) {
            Some(container) if container.state == FoundState::Running => {
                container.state = FoundState::Exited(exit);
                true
            }
            _ => false,
        }
    }

    /// The host loses power.
    pub fn power_loss(&mut self) {
        self.end_all(&Exit { code: 255, ..Exit::default() });
    }

    /// Ends all running containers.
    pub fn end_all(&mut self, exit: &Exit) {
        for container in self.all.values_mut().filter(|c| c.state == FoundState::Running) {
            container.state = FoundState::Exited(exit.clone());
        }
    }

    /// Returns the containers that a starting daemon finds.
    pub fn found(&self) -> BTreeMap<TaskId, Found> {
        let found = |(id, c): (&TaskId, &Container)| {
            (*id, Found { container: status(*id, c), state: c.state.clone() })
        };
        self.all.iter().map(found).collect()
    }

    /// Returns the tasks whose containers run.
    pub fn running(&self) -> impl Iterator<Item = &TaskId> {
        self.all.iter().filter(|(_, c)| c.state == FoundState::Running).map(|(id, _)| id)
    }
}

fn status(task: TaskId, container: &Container) -> ContainerStatus {
    // Its successors then wait for the port, also across a restart of their daemon.
    let ports = DeclaredPorts { exposed: [PORT].into(), ..DeclaredPorts::default() };
    ContainerStatus {
        listening: container.image.starts_with("app").then(|| Box::new(Listening { is_open: true, ports })),
        container_id: format!("c{}", task.short()),
        pid: if container.state == FoundState::Running { 100 } else { 0 },
        health: container.health.clone(),
        image_volumes: Vec::from_iter(declares_volume(&container.image).then(|| "/cache".to_owned())),
        changed_mounts: container.written.clone(),
        ..ContainerStatus::default()
    }
}
