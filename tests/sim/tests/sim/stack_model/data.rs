//! A stack with data: a bind mount, an init job and its reader, and a database that is pinned to a host.
//!
//! The world checks the rule at each start: a task never finds older or empty data, unless the user has asked for that.

use std::time::Duration;

use swarm_manager_core::control::apply::{Command, apply};
use swarm_manager_core::node::absence::SHUT_DOWN;
use swarm_manager_core::volume::directory::choice;
use swarm_manager_core::volume::moving::{self, Action};
use swarm_types::cluster::Cluster;
use swarm_types::id::{IdSource, NodeId, Seed};
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::rollout::Rollout;
use swarm_types::task::state::TaskState;
use swarm_types::volume::MoveStep;

use super::disks::EMPTY;
use super::file::{BRIEF, Variant, specs_of};
use super::world::{NODES, World};
use super::{SETTLED, pick, require, run_all, seeds};

const DIRECTORY: &str = "/app/files";
const SERVERS: [&str; 3] = ["files", "reader", "db"];
const SECOND: Duration = Duration::from_secs(1);

struct Team {
    world: World,
    /// Tag of the servers' images.
    release: usize,
    /// Host in the constraint of the database.
    pin: &'static str,
    log: Vec<String>,
}

/// A step, which gets a node to act on.
type Step = (&'static str, fn(&mut Team, &'static str));

const STEPS: &[Step] = &[
    ("deploy", |team, _| {
        team.release += 1;
        team.deploy();
    }),
    ("clean shutdown", Team::shut_down),
    ("power cut", |team, node| team.power_off(node, "")),
    ("drain", Team::drain),
    ("activate all nodes", |team, _| team.activate()),
    ("stack rm and deploy", |team, _| team.remove_and_deploy()),
    ("history limit 0", |team, _| team.keep_no_history()),
    ("mkdir", |team, node| {
        team.world.disks.of(DIRECTORY).copies.entry(node.into()).or_insert(EMPTY);
    }),
    ("move the job's volume", |team, node| {
        team.activate();
        team.move_volume("app_assets", node);
    }),
    ("move the pinned database", Team::move_database),
    ("copy the directory", Team::copy_directory),
    ("start empty", |team, _| team.start_empty()),
    ("leader change", |team, _| team.world.elect()),
];

impl Team {
    fn new(seed: u64) -> Team {
        Team { world: World::new(Variant::of(seed)), release: 0, pin: NODES[0], log: Vec::new() }
    }

    fn deploy(&mut self) {
        let Team { release, pin, .. } = self;
        let text = format!(
            "
services:
  files: {{image: 'good-files:{release}', volumes: ['./files:/data']}}
  init: {{image: '{BRIEF}', restart: 'no', volumes: ['assets:/assets']}}
  reader: {{image: 'good-reader:{release}', volumes: ['assets:/assets:ro'],
    depends_on: {{init: {{condition: service_completed_successfully}}}}}}
  db: {{image: 'good-db:{release}', volumes: ['data:/data'], deploy: {{placement: {{constraints: [node.hostname=={pin}]}}}}}}
volumes: {{assets: , data: }}
"
        );
        self.world.deploy_specs(&specs_of(text)).unwrap();
        self.wait(SETTLED);
    }

    fn wait(&mut self, time: Duration) {
        let end = self.world.now.plus(time);
        let comes_to_rest = (0..3000).any(|_| self.world.advance(end).is_none());
        self.check(comes_to_rest, "the loops come to rest");
    }

    #[track_caller]
    fn check(&self, holds: bool, rule: &str) {
        swarm_tests_sim::reach::met();
        assert!(holds, "{rule}\n{}", self.world);
    }

    fn drain(&mut self, name: &str) {
        self.world.edit_node(name, |node| node.spec.availability = Availability::Drain);
    }

    fn shut_down(&mut self, name: &'static str) {
        let now = self.world.now;
        self.world
            .edit_node(name, |node| (node.description.is_shutting_down, node.status.since) = (true, now));
        self.wait(30 * SECOND);
        self.power_off(name, SHUT_DOWN);
    }

    fn power_off(&mut self, name: &str, message: &str) {
        let now = self.world.now;
        self.world.edit_node(name, |node| {
            (node.status.state, node.status.since) = (NodeState::Down, now);
            (node.status.message, node.description.is_shutting_down) = (message.to_owned(), false);
        });
    }

    fn activate(&mut self) {
        for name in NODES {
            let (view, now) = (self.world.view(), self.world.now);
            self.world.edit_node(name, |node| node.spec.availability = Availability::Active);
            if view.node(&name.into()).unwrap().status.state == NodeState::Ready {
                continue;
            }
            self.world.edit_node(name, |node| {
                (node.status.state, node.status.since) = (NodeState::Ready, now);
                node.status.message.clear();
            });
            for task in
                view.tasks_on_node(&name.into()).filter(|task| task.status.state == TaskState::Running)
            {
                self.world.report(task, TaskState::Shutdown);
            }
        }
        self.wait(SETTLED);
    }

    fn remove_and_deploy(&mut self) {
        let view = self.world.view();
        let commands: Vec<Command> =
            view.services().map(|one| Command::RemoveService(one.id.to_string())).collect();
        self.world.command(|draft, ctx| apply(draft, &commands, ctx)).unwrap();
        self.wait(SETTLED);
        self.deploy();
    }

    fn keep_no_history(&mut self) {
        self.world.change(|draft| {
            let mut cluster = Cluster::clone(draft.cluster().unwrap());
            cluster.spec.task_history_limit = 0;
            draft.put_cluster(cluster);
        });
    }

    /// `volume move`, with the leader's part.
    fn move_volume(&mut self, name: &str, to: &'static str) {
        let stored = |team: &Team| team.world.view().volume_by_name(name).unwrap().clone();
        let (id, to) = (stored(self).id, NodeId::from(to));
        if stored(self).newest().is_some_and(|(node, _)| node == to) {
            return;
        }
        let result = self.world.command(|draft, _| moving::begin(draft, &id, to));
        self.check(result.is_ok(), &format!("a move of {name} is accepted\n{result:?}"));
        while let Some(step) = stored(self).moving {
            match moving::next(&self.world.view(), &stored(self), &step, self.world.now) {
                Action::Copy if step.step == MoveStep::Copying => {
                    self.world.command(|draft, _| moving::stop(draft, &id, &step)).unwrap();
                }
                Action::Copy => {
                    self.world.disks.copy(name, &step.from, to);
                    self.world.command(|draft, _| moving::arrive(draft, &id, &step)).unwrap();
                }
                Action::Wait(_) => self.wait(SECOND),
                Action::End => drop(self.world.change(|draft| moving::end(draft, &id, &step))),
                Action::GiveUp(why) | Action::GoBack(why) => {
                    self.check(false, &format!("a move of {name} succeeds\n{why}"))
                }
            }
        }
    }

    fn move_database(&mut self, to: &'static str) {
        self.activate();
        let from = std::mem::replace(&mut self.pin, to);
        self.deploy();
        let remedy = self.world.remedy_with(&format!("volume move --to {to} app_data"));
        self.check(remedy.is_some() || from == to, "`why` names the move");
        self.move_volume("app_data", to);
        self.wait(SETTLED);
        let result = self.world.result(&self.world.service("db").unwrap());
        self.check(result == Rollout::Succeeded, &format!("the move completes the update\n{result:?}"));
    }

    /// Drains the node of the directory, and copies it to another one.
    fn copy_directory(&mut self, to: &'static str) {
        self.activate();
        let from = self.world.disks.of(DIRECTORY).node;
        if from.as_str() == to {
            return;
        }
        self.drain(from.as_str());
        self.wait(SETTLED);
        // An older copy is removed first.
        self.world.disks.of(DIRECTORY).copies.remove(&to.into());
        self.wait(10 * SECOND);
        self.world.disks.copy(DIRECTORY, &from, to.into());
        self.wait(SETTLED);
        self.check(self.world.running("files").len() == 1, "a task follows its copied directory");
    }

    /// Gives up the directory of a host that is down.
    fn start_empty(&mut self) {
        self.activate();
        let lost = self.world.disks.of(DIRECTORY).node;
        self.power_off(lost.as_str(), "");
        self.wait(SETTLED);
        let names_the_way =
            |err: &str| err.contains(&format!("is on {lost}")) && err.contains("use --empty /app/files");
        self.check(
            self.world.tasks("files").iter().any(|task| names_the_way(&task.status.err)),
            "the wait has a reason",
        );
        let spare = NODES.into_iter().rfind(|name| *name != lost.as_str()).unwrap();
        let data = self.world.disks.of(DIRECTORY);
        data.copies.remove(&spare.into());
        data.expected = EMPTY;
        self.world.command(|draft, _| choice::choose(draft, DIRECTORY, None)).unwrap();
        self.wait(SETTLED);
        self.check(self.world.running("files").len() == 1, "a task starts empty on request");
    }

    fn finish(&mut self) {
        self.activate();
        self.release += 1;
        self.deploy();
        for name in SERVERS {
            let images: Vec<String> =
                self.world.running(name).iter().map(|task| task.spec.container.image.clone()).collect();
            self.check(images == [format!("good-{name}:{}", self.release)], "the stack converges");
        }
    }
}

impl Drop for Team {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("steps: {}", self.log.join("; "));
        }
    }
}

#[test]
fn no_task_starts_on_older_or_empty_data() {
    let reached = run_all(seeds(0..300), |seed| {
        let (mut team, mut random) = (Team::new(seed), IdSource::new(Seed(seed)));
        if seed % 4 == 0 {
            // The team brings the directory from Compose.
            team.world.disks.write(DIRECTORY, pick(&NODES, random.next_u64()).into());
        }
        team.deploy();
        for _ in 0..3 + random.below(6) {
            let (name, run) = pick(STEPS, random.next_u64());
            let node = pick(&NODES, random.next_u64());
            team.log.push(format!("{name} ({node})"));
            run(&mut team, node);
            team.wait(pick(&[SECOND, 20 * SECOND, SETTLED], random.next_u64()));
        }
        team.finish();
    });
    require(&reached, &["copies", "homes"], &["data.rs"]);
}
