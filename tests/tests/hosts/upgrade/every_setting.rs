//! Every row of the table of feature levels, with the binaries of the releases: a cluster uses the setting, each client updates,
//! scales and redeploys, and each daemon tries to become a manager. The setting stays, or the request is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::BufReader;
use std::path::Path;

use prost::Message;
use swarm_manager_codec::SnapshotWriter;
use swarm_manager_core::store::{Object, records};
use swarm_manager_server::backup;
use swarm_proto::level::{self, Kind, TABLE};
use swarm_proto::v1;
use swarm_tests::acme::AcmeServer;
use swarm_tests::hosts::Hosts;
use swarm_types::service::{Mode, ServiceSpec};

use super::{install, update_cluster, with_each_release};

const FILES: &str = "tests/hosts/upgrade/every_setting";
const UNREADABLE: &str = "is it of another version?";

#[test]
fn no_release_undoes_a_setting() {
    with_each_release(|programs| {
        install(&programs.new, &programs.of("m1"));
        install(&programs.old(), &programs.of("w1"));
        let mut hosts = programs.hosts(1, programs.new.join("swarmctl"));
        let of_w1 = hosts.inspect("m1", "node inspect w1")["ID"].as_str().unwrap().into();
        let old_level = State::read(&hosts).view.node(&of_w1).unwrap().description.container_level;
        // A port with sources needs upgraded workers too.
        hosts.ok("w1", "leave");
        hosts.ok("m1", "node rm -f w1");
        let acme = hosts.inside("m1").run(|| AcmeServer::start([127, 0, 0, 1].into()));
        let not_used = use_settings(&mut hosts, &acme);
        let before = State::read(&hosts);
        before.assert_complete(&not_used);

        hosts.use_swarmctl(programs.old().join("swarmctl"));
        update_and_scale(&hosts, &before, old_level);
        hosts.use_swarmctl(programs.new.join("swarmctl"));
        let updated = State::read(&hosts);
        for (name, spec) in before.specs() {
            assert_eq!(updated.specs()[&name], spec, "{name}");
        }
        assert_eq!(updated.cluster_settings(), before.cluster_settings());

        hosts.use_swarmctl(programs.old().join("swarmctl"));
        for file in stack_files() {
            let result = hosts.ctl("m1", &deploy(&file));
            // The first two releases have no stacks, or refuse the keys that they do not know.
            let is_unknown =
                ["unrecognized subcommand", file.as_str()].iter().any(|text| result.err.contains(text));
            let is_refused = (old_level < 2 && is_unknown) || result.err.contains("upgrade swarmctl");
            assert!(result.code == 0 || is_refused, "{file}\n{result}");
        }
        hosts.use_swarmctl(programs.new.join("swarmctl"));
        try_to_become_a_manager(&hosts, old_level);
        // A client may translate a file in its own way where it knows the settings.
        let lost = before.settings_above(old_level);
        let lost: Vec<_> = lost.difference(&State::read(&hosts).settings_above(old_level)).cloned().collect();
        assert!(lost.is_empty(), "level {old_level} has removed {lost:?}");
        hosts.end();
    });
}

/// The managers' state, from a backup.
struct State {
    view: swarm_manager_core::store::View,
}

impl State {
    fn read(h: &Hosts) -> State {
        let file = h.scratch().join("state.backup");
        fs::remove_file(&file).ok();
        let keys: Vec<String> = h.ok("m1", "backup key -q").lines().map(str::to_owned).collect();
        h.ok("m1", &format!("backup create {}", file.display()));
        State { view: backup::load(BufReader::new(fs::File::open(file).unwrap()), &keys).unwrap().view() }
    }

    /// Returns each object with each setting that it uses. Of tasks, only standalone containers count.
    fn settings(&self) -> Vec<(String, &'static level::Row)> {
        let of_object = |object: Object| {
            let name = match &object {
                Object::Service(service) => service.spec.annotations.name.clone(),
                Object::Task(task) if !task.is_standalone() => return Vec::new(),
                other => format!("{:?}", other.key()),
            };
            // The previous spec would hide a loss in the current one.
            let object = match object {
                Object::Service(service) => {
                    let mut service = service.as_ref().clone();
                    service.previous_spec = None;
                    Object::Service(service.into())
                }
                other => other,
            };
            let chunk =
                SnapshotWriter::default().chunk(0, self.view.newest_time(), &mut [object].into_iter());
            let rows = level::added(None, &v1::SnapshotChunk::decode(&chunk[..]).unwrap());
            rows.into_iter().map(|row| (name.clone(), row)).collect()
        };
        records(&self.view).map(|record| record.object).flat_map(of_object).collect()
    }

    fn settings_above(&self, level: u32) -> BTreeSet<(String, &'static str)> {
        let newer = self.settings().into_iter().filter(|(_, row)| row.level > level);
        newer.map(|(object, row)| (object, row.name)).collect()
    }

    fn assert_complete(&self, not_used: &BTreeSet<String>) {
        let used: BTreeSet<&str> = self.settings().iter().map(|(_, row)| row.name).collect();
        let settings = TABLE.iter().filter(|row| row.kind != Kind::Harmless).map(|row| row.name.to_owned());
        let missing: BTreeSet<String> = settings.filter(|name| !used.contains(name.as_str())).collect();
        assert_eq!(&missing, not_used, "each setting needs a command in {FILES}/commands.txt");
    }

    /// Returns the specs without what [`update_and_scale`] changes.
    fn specs(&self) -> BTreeMap<String, ServiceSpec> {
        let plain = |spec: &ServiceSpec| {
            let mut spec = ServiceSpec { sent: ServiceSpec::default().sent, ..spec.clone() };
            spec.annotations.labels.remove("touched");
            (spec.annotations.name.clone(), spec)
        };
        self.view.services().map(|service| plain(service.newest_spec())).collect()
    }

    fn cluster_settings(&self) -> v1::ClusterSpec {
        let settings = v1::ClusterSpec::from(&self.view.cluster().unwrap().spec);
        v1::ClusterSpec { task_history_limit: v1::ClusterSpec::default().task_history_limit, ..settings }
    }
}

fn stack_files() -> BTreeSet<String> {
    let names = fs::read_dir(FILES).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".stack.yaml")).collect()
}

fn deploy(file: &str) -> String {
    let path = std::path::absolute(FILES).unwrap().join(file);
    format!("stack deploy -d --resolve-image never -c {} {}", path.display(), file.split('.').next().unwrap())
}

/// Runs `commands.txt`, and deploys the stacks. Returns the rows that the file excuses.
fn use_settings(h: &mut Hosts, acme: &AcmeServer) -> BTreeSet<String> {
    let mut not_used = BTreeSet::new();
    let text = fs::read_to_string(Path::new(FILES).join("commands.txt")).unwrap();
    let (scratch, ctl) = (h.scratch().display().to_string(), h.ctl_command("m1", ""));
    let files = std::path::absolute(FILES).unwrap().display().to_string();
    let text = text.replace("$FILES", &files).replace("$SCRATCH", &scratch).replace("$M1", &h.address("m1"));
    let text = text.replace("$CTL", ctl.get_program().to_str().unwrap()).replace("$ACME", &acme.directory);
    fs::write(h.scratch().join("acme.pem"), &acme.roots_pem).unwrap();
    h.load();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_once(' ').unwrap() {
            ("not-used", rest) => drop(not_used.insert(rest.split(':').next().unwrap().to_owned())),
            ("logs", part) => h.expect_log(&[part]),
            ("sh", script) => {
                let result = h.sh("m1", script);
                assert_eq!(result.code, 0, "{script}\n{result}");
            }
            ("service", flags) => drop(h.ok("m1", &format!("service create -d --no-resolve-image {flags}"))),
            ("swarmctl", words) => drop(h.ok("m1", words)),
            _ => panic!("unknown line: {line}"),
        }
    }
    stack_files().iter().for_each(|file| drop(h.ok("m1", &deploy(file))));
    not_used
}

fn update_and_scale(h: &Hosts, state: &State, level: u32) {
    // 80a0fc7 cannot read a job or the mount of a volume: see `docs/older-releases.md`.
    let is_first_release = level == 0;
    if is_first_release {
        h.refused("m1", "service ls -q", UNREADABLE);
    } else {
        assert_eq!(h.ok("m1", "service ls -q").lines().count(), state.specs().len());
    }
    for (name, spec) in state.specs() {
        let scale =
            (spec.mode == (Mode::Replicated { replicas: 0 })).then(|| format!("service scale -d {name}=0"));
        for line in [format!("service update -d --label-add touched=yes {name}")].into_iter().chain(scale) {
            let result = h.ctl("m1", &line);
            let refusal = if is_first_release && (spec.mode.is_job() || name == "files") {
                UNREADABLE
            } else if level > 0 && spec.task.container.log.needs_level() {
                // These clients check the driver's name before they send the spec.
                "invalid log-driver"
            } else if spec
                .endpoint
                .ports
                .iter()
                .any(|port| port.host_ip.is_some_and(|ip| ip.is_unspecified()))
            {
                "is a wildcard address"
            } else {
                "upgrade swarmctl"
            };
            assert!(result.code == 0 || result.err.contains(refusal), "{line}\n{result}");
        }
    }
    update_cluster(h, "--task-history-limit 4");
}

fn try_to_become_a_manager(h: &Hosts, old_level: u32) {
    let join = |role: &str| format!("join --token {} {}", h.token("m1", role), h.address("m1"));
    let needed = TABLE.iter().filter(|row| row.kind != Kind::Harmless).map(|row| row.level).max().unwrap();
    if old_level >= needed {
        h.ok("w1", &join("manager"));
        h.until_node("m1", "w1", "ManagerStatus", "Reachable");
        return;
    }
    let needs = level::release(needed);
    h.refused("w1", &join("manager"), &needs);
    h.ok("w1", &join("worker"));
    h.until_node("m1", "w1", "Status", "Ready");
    h.refused("m1", "node promote w1", &needs);
}
