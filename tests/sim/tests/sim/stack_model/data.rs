//! A stack with data: a bind mount, a site that only reads one, an init job and its reader, and a database that is pinned to a host.
//!
//! The world checks the rule at each start: a task never finds older or empty data, unless the user has asked for that.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::control::apply::{Command, apply};
use swarm_manager_core::volume::directory::choice;
use swarm_manager_core::volume::moving::{self, Action};
use swarm_stack::StackSpec;
use swarm_types::cluster::Cluster;
use swarm_types::id::{IdSource, NodeId, Seed};
use swarm_types::node::NodeReason;
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::rollout::Rollout;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::volume::MoveStep;

use super::client::Flags;
use super::disks::{Data, EMPTY};
use super::file::{BRIEF, Checkout, Variant, specs_in};
use super::world::{NODES, World};
use super::{SETTLED, pick, require, run_all, seeds};

const SITE: &str = "/srv/site";
const SERVERS: [&str; 3] = ["files", "reader", "db"];
const SECOND: Duration = Duration::from_secs(1);

struct Team {
    world: World,
    file: File,
    log: Vec<String>,
}

/// What varies between the deploys of the team.
#[derive(Clone)]
struct File {
    /// Tag of the servers' images.
    release: usize,
    /// Host in the constraint of the database.
    pin: &'static str,
    /// Number in the path of the checkout.
    checkout: usize,
    has_variables: bool,
    /// Name of the database's service, and its mount.
    database: &'static str,
    mount: &'static str,
}

impl File {
    fn specs(&self) -> StackSpec {
        let File { release, pin, checkout, has_variables, database, mount } = *self;
        let text = format!(
            "
services:
  files: {{image: 'good-files:{release}', volumes: ['./files:/data'], environment: {{PASSWORD: '${{KEY}}'}}}}
  site: {{image: 'good-site:{release}', volumes: ['{SITE}:/site:ro'], deploy: {{replicas: 2}}}}
  init: {{image: '{BRIEF}', restart: 'no', volumes: ['assets:/assets']}}
  reader: {{image: 'good-reader:{release}', volumes: ['assets:/assets:ro'],
    depends_on: {{init: {{condition: service_completed_successfully}}}}}}
  {database}: {{image: 'good-db:{release}', volumes: ['{mount}'], deploy: {{placement: {{constraints: [node.hostname=={pin}]}}}}}}
volumes: {{assets: , data: , other: }}
"
        );
        specs_in(Checkout { text, folder: format!("/app{checkout}"), has_variables })
    }

    fn directory(&self) -> String {
        format!("/app{}/files", self.checkout)
    }
}

/// A step, which gets a node to act on.
type Step = (&'static str, fn(&mut Team, &'static str));

const STEPS: &[Step] = &[
    ("deploy", |team, _| {
        team.file.release += 1;
        team.deploy();
    }),
    ("clean shutdown", Team::shut_down),
    ("power cut", |team, node| team.power_off(node, NodeReason::Other)),
    ("drain", Team::drain),
    ("activate all nodes", |team, _| team.activate()),
    ("stack rm and deploy", |team, _| team.remove_and_deploy()),
    ("history limit 0", |team, _| team.keep_no_history()),
    ("mkdir", |team, node| {
        team.directory().copies.entry(node.into()).or_insert(EMPTY);
    }),
    ("move the job's volume", |team, node| {
        team.activate();
        team.move_volume("app_assets", node);
    }),
    ("move the pinned database", Team::move_database),
    ("copy the directory", Team::copy_directory),
    ("start empty", |team, _| team.start_empty()),
    ("leader change", |team, _| team.world.elect()),
    ("deploy from another checkout", |team, _| {
        let checkout = team.file.checkout + 1;
        team.make_mistake(&File { checkout, ..team.file.clone() }, "--start-empty");
    }),
    ("deploy without variables", |team, _| {
        team.make_mistake(&File { has_variables: false, ..team.file.clone() }, "KEY");
    }),
    ("rename the volume", |team, _| {
        team.make_mistake(
            &File { mount: "other:/data", ..team.file.clone() },
            "volume use --empty app_other",
        );
    }),
    ("lose the volume's name", |team, _| {
        team.make_mistake(&File { mount: "/data", ..team.file.clone() }, "--start-empty");
    }),
    ("rename the database", |team, _| {
        team.make_mistake(&File { database: "postgres", ..team.file.clone() }, "--prune");
    }),
    ("start empty in another checkout", |team, _| team.start_in_another_checkout()),
    ("keep an old copy", Team::keep_old_copy),
    ("the disk is not mounted", |team, _| team.lose_disk()),
];

impl Team {
    fn new(seed: u64) -> Team {
        let file = File {
            release: 0,
            pin: NODES[0],
            checkout: 0,
            has_variables: true,
            database: "db",
            mount: "data:/data",
        };
        Team { world: World::new(Variant::of(seed)), file, log: Vec::new() }
    }

    fn directory(&mut self) -> &mut Data {
        self.world.disks.of(&self.file.directory())
    }

    fn deploy(&mut self) {
        self.world.deploy_specs(&self.file.specs(), Flags::PRUNE).unwrap();
        self.wait(SETTLED);
    }

    /// Deploys a file that would lose data. With a node down, the managers could only warn.
    fn make_mistake(&mut self, file: &File, remedy: &str) {
        self.activate();
        let result = self.world.deploy_specs(&file.specs(), Flags::NONE);
        self.wait(SETTLED);
        let has_remedy = result.as_ref().is_err_and(|why| why.contains(remedy));
        self.check(has_remedy, &format!("a deploy that loses data is refused with {remedy}\n{result:?}"));
    }

    fn start_in_another_checkout(&mut self) {
        self.activate();
        self.file.checkout += 1;
        self.world.disks.filled.retain(|(service, _)| service != "app_files");
        self.world.deploy_specs(&self.file.specs(), Flags { start_empty: true, ..Flags::NONE }).unwrap();
        self.wait(SETTLED);
        self.check(self.directory_is_used(), "--start-empty starts a task in the new directory");
    }

    fn directory_is_used(&self) -> bool {
        let mounts = |task: &Arc<Task>| task.spec.container.mounts[0].source == self.file.directory();
        self.world.running("files").iter().any(mounts)
    }

    /// Copies the directory to another node, while its task continues to write.
    fn keep_old_copy(&mut self, to: &'static str) {
        let (path, from) = (self.file.directory(), self.directory().node);
        self.world.disks.copy(&path, &from, to.into());
        self.world.disks.write(&path, from);
    }

    /// The node of the directory boots without the disk, which is mounted later.
    fn lose_disk(&mut self) {
        self.activate();
        let node = self.directory().node;
        self.power_off(node.as_str(), NodeReason::Other);
        let files = self.directory().copies.remove(&node).unwrap();
        self.activate();
        self.directory().copies.insert(node, files);
        self.wait(SETTLED);
        self.check(self.directory_is_used(), "a task starts once its disk is back");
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
        self.power_off(name, NodeReason::ShutDown);
    }

    fn power_off(&mut self, name: &str, reason: NodeReason) {
        let now = self.world.now;
        self.world.edit_node(name, |node| {
            (node.status.state, node.status.since) = (NodeState::Down, now);
            (node.status.reason, node.description.is_shutting_down) = (reason, false);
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
        let from = std::mem::replace(&mut self.file.pin, to);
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
        let from = self.directory().node;
        if from.as_str() == to {
            return;
        }
        self.drain(from.as_str());
        self.wait(SETTLED);
        // An older copy is removed first.
        self.directory().copies.remove(&to.into());
        self.wait(10 * SECOND);
        let path = self.file.directory();
        self.world.disks.copy(&path, &from, to.into());
        self.wait(10 * SECOND);
        self.world.command(|draft, _| choice::choose(draft, &path, Some(to.into()))).unwrap();
        self.wait(SETTLED);
        self.check(self.world.running("files").len() == 1, "a task follows its copied directory");
    }

    /// Gives up the directory of a host that is down.
    fn start_empty(&mut self) {
        self.activate();
        let lost = self.directory().node;
        self.power_off(lost.as_str(), NodeReason::Other);
        self.wait(SETTLED);
        let path = self.file.directory();
        let names_the_way = |err: &str| {
            err.contains(&format!("is on {lost}")) && err.contains(&format!("use --empty {path}"))
        };
        self.check(
            self.world.tasks("files").iter().any(|task| names_the_way(&task.status.err)),
            "the wait has a reason",
        );
        let spare = NODES.into_iter().rfind(|name| *name != lost.as_str()).unwrap();
        let data = self.directory();
        data.copies.remove(&spare.into());
        data.expected = EMPTY;
        self.world.disks.filled.retain(|(service, _)| service != "app_files");
        self.world.command(|draft, _| choice::choose(draft, &path, None)).unwrap();
        self.wait(SETTLED);
        self.check(self.world.running("files").len() == 1, "a task starts empty on request");
    }

    fn finish(&mut self) {
        self.activate();
        self.file.release += 1;
        self.deploy();
        for name in SERVERS {
            let images: Vec<String> =
                self.world.running(name).iter().map(|task| task.spec.container.image.clone()).collect();
            self.check(images == [format!("good-{name}:{}", self.file.release)], "the stack converges");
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
            team.world.disks.write(&team.file.directory(), pick(&NODES, random.next_u64()).into());
        }
        // Further replicas of the site need not find its files on their nodes.
        team.world.disks.write(SITE, NODES[0].into());
        if seed % 2 == 0 {
            NODES.into_iter().for_each(|node| team.world.disks.copy(SITE, &NODES[0].into(), node.into()));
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
