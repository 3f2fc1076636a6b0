//! Plans for the answers of a Docker 28 swarm, which `UPDATE_EXPECT=1 cargo xtask prove adopt/hosts` records. Tests find the hosts of
//! tasks in the answers, because Docker chooses others in each recording.

mod checks;

use expect_test::expect;
use serde_json::{Value, json};
use swarm_ctl_admin::dockerd::answer::{self, Image};
use swarm_ctl_admin::dockerd::{HostAnswers, SwarmAnswers};
use swarm_gateway_model::summary::{ContainerSummary, MountPoint};
use swarm_types::cluster::ClusterSpec;
use swarm_types::container::{Follow, MountKind};
use swarm_types::node::Node;
use swarm_types::service::Service;

use super::images::{name_of_copy, pinned};
use super::old::{OldService, Stage, Swarm, items, text};
use super::plan::{Choices, Plan, plan};
use super::report::Report;
use super::site::{Facts, Host};

const SHOP: [&str; 2] = ["front", "shop"];

struct Case {
    /// JSON of [`SwarmAnswers`].
    answers: Value,
    facts: Facts,
    choices: Choices,
}

impl Case {
    /// Returns the recorded swarm, beside an empty cluster with the same hosts.
    fn new() -> Case {
        let mut recorded: Value = serde_json::from_str(include_str!("docker-28.json")).unwrap();
        let answers = recorded["swarm"].take();
        let swarm = Swarm::new(serde_json::from_value(answers.clone()).unwrap());
        let mut facts = Facts {
            settings: ClusterSpec { data_path_port: 4800, ..ClusterSpec::default() },
            ..Facts::default()
        };
        for docker in serde_json::from_value::<Vec<HostAnswers>>(recorded["hosts"].take()).unwrap() {
            let id = docker.info.swarm.node.clone();
            let mut node = Node { id: swarm.hostname(&id).into(), ..swarm.nodes[&id].clone() };
            node.spec.annotations.labels.clear();
            facts.nodes.push(node.clone());
            facts.hosts.insert(id, Host { node, docker, free_bytes: 10 << 30, ..Host::default() });
        }
        Case { answers, facts, choices: Choices::default() }
    }

    fn swarm(&self) -> Swarm {
        Swarm::new(serde_json::from_value::<SwarmAnswers>(self.answers.clone()).unwrap())
    }

    fn list(&mut self, name: &str) -> &mut Vec<Value> {
        self.answers[name].as_array_mut().unwrap()
    }

    fn id(&self, host: &str) -> String {
        self.facts.hosts.iter().find(|(_, one)| one.node.description.hostname == host).unwrap().0.clone()
    }

    fn host(&mut self, name: &str) -> &mut Host {
        self.facts.hosts.get_mut(&self.id(name)).unwrap()
    }

    fn service(&mut self, name: &str) -> &mut Value {
        self.list("services").iter_mut().find(|service| service["Spec"]["Name"] == name).unwrap()
    }

    fn container(&mut self, service: &str) -> &mut Value {
        &mut self.service(service)["Spec"]["TaskTemplate"]["ContainerSpec"]
    }

    fn check<T>(&self, names: &[&str], check: impl FnOnce(&Swarm, Plan<'_>) -> T) -> T {
        let (swarm, names) = (self.swarm(), Vec::from_iter(names.iter().map(ToString::to_string)));
        check(&swarm, plan(&swarm, Some(&self.facts), &names, &self.choices))
    }

    #[track_caller]
    fn refuses(&self, names: &[&str], part: &str) {
        let problems = self.check(names, |_, plan| plan.problems);
        assert!(problems.len() == 1 && problems[0].contains(part), "{problems:#?}");
    }

    /// Returns the notes.
    #[track_caller]
    fn accepts(&self, names: &[&str]) -> String {
        let (problems, notes) = self.check(names, |_, plan| (plan.problems, plan.notes));
        assert_eq!(problems, [""; 0]);
        notes.join("\n")
    }

    /// Stops the services as `adopt` does.
    fn stop(&mut self, names: &[&str], stage: Stage) {
        let stopped = |plan: Plan<'_>| {
            Vec::from_iter(plan.services.iter().map(|one| one.old.stopped(&one.pins, stage)))
        };
        for spec in self.check(names, |_, plan| stopped(plan)) {
            let service = self.service(text(&spec, "/Name"));
            let id = service["ID"].clone();
            (service["Spec"], service["Endpoint"]) = (spec, json!({}));
            self.list("tasks").retain(|task| task["ServiceID"] != id);
        }
    }

    fn deploy(&mut self, names: &[&str]) {
        let service = |spec| Service { spec, ..Service::default() };
        let services = self
            .check(names, |_, plan| Vec::from_iter(plan.services.into_iter().map(|one| service(one.spec))));
        self.facts.cluster.services.extend(services);
    }
}

fn constraints(plan: &Plan<'_>, name: &str) -> Vec<String> {
    let service = plan.services.iter().find(|one| one.old.name == name).unwrap();
    service.spec.task.placement.constraints.iter().map(ToString::to_string).collect()
}

/// Returns the volumes with the names of their source hosts.
fn sources(swarm: &Swarm, plan: &Plan<'_>) -> Vec<String> {
    let volumes = plan.volumes.iter();
    volumes
        .map(|one| {
            format!(
                "{}: {}",
                one.spec.annotations.name,
                swarm.hostnames(one.sources.iter().map(|one| &one.host))
            )
        })
        .collect()
}

#[test]
fn the_report_without_a_cluster_lists_what_moves_together() {
    let swarm = Case::new().swarm();
    assert_eq!(swarm.groups(), [&["fragile"][..], &SHOP, &["metrics"], &["tools"]]);
    let mut shop = plan(&swarm, None, &swarm.groups()[1], &Choices::default());
    // Docker allocates the subnets of the default networks.
    shop.networks[1..].iter_mut().for_each(|network| network.subnets.clear());
    let report =
        Report::new(&swarm, Err(&swarm_ctl_base::error::Failure::Refused("no swarmd".into())), vec![shop]);
    expect![[r#"
        front, shop: run `swarmctl adopt front shop`
          network edge is shared by front, shop, which must move together
          service   front_proxy     demo:1
          service   shop_db         postgres:adopt
          service   shop_web        demo:1
          network   edge            10.77.0.0/24
          network   front_default
          network   shop_default
          volume    front_cache     on m1, on w1, on w2
          volume    shop_data       on w1
          secret    api-key
          secret    shop_password
          secret    spare
          config    shop_page
          labels    w1              disk=ssd

        Not moved:
          registry credentials, which Docker does not reveal: use `swarmctl login` and --with-registry-auth
          settings of the swarm and of daemon.json: use `swarmctl update` and the flags of swarmd
          logs, and the earlier versions of services
          network unused, which no service uses

        Volumes, disk space, nodes and firewalls were not checked, because that needs a swarmd cluster:
          no swarmd
    "#]]
    .assert_eq(&report.text());
    assert_eq!(report.json()["Groups"][0]["Shared"], json!({ "network edge": SHOP }));
}

#[test]
fn stacks_on_one_network_move_together() {
    let mut case = Case::new();
    case.refuses(&["shop"], "network edge is shared by front, shop, which must move together: add front");
    assert_eq!(case.accepts(&SHOP), "");
    case.deploy(&["front"]);
    case.accepts(&["shop"]);
}

#[test]
fn a_volume_comes_from_its_running_task() {
    let mut case = Case::new();
    let stale = case.host("w1").docker.volumes.iter().find(|one| one.name == "shop_data").unwrap().clone();
    case.host("w2").docker.volumes.push(stale);
    assert_eq!(case.accepts(&SHOP), "volume shop_data also has data on w2, which is not copied");
    case.check(&SHOP, |swarm, plan| {
        assert_eq!(sources(swarm, &plan), ["front_cache: m1, w1, w2", "shop_data: w1"]);
        assert_eq!(Vec::from_iter(plan.volumes.iter().map(|one| one.is_per_node)), [true, false]);
        assert_eq!(plan.volumes[1].sources[0].directory, "/srv/w1/data/volumes/shop_data/_data");
    });
    case.choices.volume_from.insert("shop_data".into(), "w2".into());
    case.refuses(&SHOP, "a task uses its data on w1");
}

#[test]
fn the_user_chooses_between_copies_that_no_task_uses() {
    let mut case = Case::new();
    case.refuses(&["tools"], "no task uses it, and it has data on w1, w2");
    case.choices.volume_from.insert("tools_reports".into(), "m1".into());
    case.refuses(&["tools"], "m1 in --volume-from is not a node with data of it");
    case.choices.volume_from.insert("tools_reports".into(), "w2".into());
    assert!(case.accepts(&["tools"]).contains("tools_reports also has data on w1"));
    case.choices.volume_from.clear();
    case.host("w2").docker.volumes.retain(|volume| volume.name != "tools_reports");
    assert!(
        case.check(&["tools"], |swarm, plan| sources(swarm, &plan)).contains(&"tools_reports: w1".to_owned())
    );
    let mut gone = case.list("nodes")[0].clone();
    (gone["ID"], gone["Description"]["Hostname"]) = ("gone".into(), "w3".into());
    case.list("nodes").push(gone);
    case.refuses(&["tools"], "its data may be on w3");
}

#[test]
fn too_little_disk_space_is_refused() {
    let mut case = Case::new();
    case.host("w1").free_bytes = 1_100_000_000;
    case.refuses(&SHOP, "w1 has 1.1GB of free disk space, and the volumes and images need 1.");
}

#[test]
fn other_writers_of_a_volume_are_refused() {
    let mut case = Case::new();
    let backup = |is_writable: bool| ContainerSummary {
        names: vec!["/backup".into()],
        mounts: vec![MountPoint { name: "shop_data".into(), is_writable, ..MountPoint::default() }],
        ..ContainerSummary::default()
    };
    case.host("w1").docker.containers.push(backup(false));
    case.accepts(&SHOP);
    case.host("w1").docker.containers.push(backup(true));
    case.refuses(&SHOP, "container backup on w1 can write to it");
}

#[test]
fn data_in_an_anonymous_volume_is_not_lost_in_silence() {
    let mut case = Case::new();
    case.container("shop_db")["Mounts"] = json!([]);
    case.refuses(&SHOP, "service shop_db has data in an anonymous volume at /data");
    case.choices.discards_anonymous = true;
    case.accepts(&SHOP);
}

#[test]
fn a_volume_on_a_file_server_is_mounted_and_not_copied() {
    let mut case = Case::new();
    let volume = case.host("w1").docker.volumes.iter_mut().find(|one| one.name == "shop_data").unwrap();
    volume.options =
        serde_json::from_value(json!({ "type": "nfs", "o": "addr=192.0.2.9", "device": ":/shop" })).unwrap();
    case.check(&SHOP, |swarm, plan| {
        assert_eq!((sources(swarm, &plan)[1].as_str(), plan.problems.len()), ("shop_data: ", 0));
        assert_eq!(plan.volumes[1].spec.options["device"], ":/shop");
    });
}

#[test]
fn services_with_data_stay_on_their_hosts() {
    let mut case = Case::new();
    case.choices.volume_from.insert("tools_reports".into(), "w2".into());
    case.container("tools_queue")["Mounts"][0]["Source"] = "tools_queue-1".into();
    case.check(&["tools", "metrics"], |swarm, plan| {
        let [metrics, files, queue, _] = &plan.services[..] else { panic!("{plan:?}") };
        let host = &files.old.running[0].node;
        assert_eq!(constraints(&plan, "tools_files"), [format!("node.hostname=={}", swarm.hostname(host))]);
        assert_eq!(files.pins, [format!("node.id=={host}")]);
        assert_eq!(
            (constraints(&plan, "metrics"), metrics.pins.len()),
            (vec!["node.hostname==w2".to_owned()], 0)
        );
        // Its replicas have a volume of one name on two hosts.
        assert_eq!(constraints(&plan, "tools_queue"), ["node.labels.swarmd.hosts.tools_queue==true"]);
        let labelled =
            plan.node_labels.iter().filter(|(_, labels)| labels.contains_key("swarmd.hosts.tools_queue"));
        assert!(labelled.map(|(id, _)| id).eq(&queue.old.hosts()));
        let mount = &queue.spec.task.container.mounts[0].kind;
        assert!(matches!(mount, MountKind::Volume(volume) if volume.follow == Follow::Prefer));
    });
}

#[test]
fn mounts_of_system_paths_do_not_bind_a_service_and_the_socket_is_replaced() {
    let mut case = Case::new();
    let bind = |path: &str| json!({ "Type": "bind", "Source": path, "Target": path });
    case.container("shop_web")["Mounts"] = json!([bind("/var/run/docker.sock"), bind("/etc/localtime")]);
    assert_eq!(case.accepts(&SHOP), "service shop_web gets /run/swarmd.sock in place of Docker's socket");
}

#[test]
fn nodes_that_cannot_run_the_tasks_are_refused() {
    let mut case = Case::new();
    case.service("shop_db")["Spec"]["TaskTemplate"]["Placement"]["Constraints"] =
        json!(["engine.labels.fast==yes"]);
    case.refuses(
        &SHOP,
        "runs on w1, whose node in this cluster does not meet the constraint engine.labels.fast==yes",
    );
    let mut case = Case::new();
    case.facts.hosts.remove(&case.id("w2"));
    case.refuses(
        &["metrics"],
        "host w2 has tasks or data of these services, but it is not a node of this cluster",
    );
    case.facts.settings.data_path_port = 4789;
    case.refuses(&["fragile"], "both clusters use UDP port 4789");
}

#[test]
fn work_that_has_ended_runs_again_and_a_running_job_is_awaited() {
    let mut case = Case::new();
    case.service("metrics")["Spec"]["Mode"] = json!({ "ReplicatedJob": {} });
    case.refuses(&["metrics"], "job metrics is running");
    case.list("tasks").clear();
    assert_eq!(case.accepts(&["metrics"]), "job metrics runs again after the move, and after --back");
    case.service("fragile")["Spec"]["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "none" });
    assert!(case.accepts(&["fragile"]).starts_with("service fragile has ended, and runs again"));
}

#[test]
fn unsupported_settings_are_named() {
    let mut case = Case::new();
    case.service("metrics")["Spec"]["TaskTemplate"]["LogDriver"] = json!({ "Name": "awslogs" });
    case.refuses(&["metrics"], "awslogs");
    let secret = case.list("secrets").iter_mut().find(|one| one["Spec"]["Name"] == "api-key").unwrap();
    secret["Spec"]["Templating"] = json!({ "Name": "golang" });
    case.refuses(&SHOP, "secret api-key: Docker does not reveal the template of a secret");
}

#[test]
fn a_stopped_service_has_no_tasks_or_ports_and_is_restored_as_it_was() {
    let answers = Case::new().swarm().answers;
    for service in &answers.services {
        let old = OldService::new(service, &answers.tasks);
        let spec = old.stopped(&[], Stage::Stopped);
        assert!(items(&spec, "/EndpointSpec/Ports").is_empty());
        assert!(spec["Mode"]["Global"].is_object() || spec["Mode"]["Replicated"]["Replicas"] == 0);
        assert_eq!(
            items(&spec, "/TaskTemplate/Placement/Constraints").last().unwrap(),
            "node.id==adopted-by-swarmd"
        );
        let stopped = json!({ "ID": old.id, "Version": { "Index": 1 }, "Spec": spec });
        let stopped = OldService::new(&serde_json::from_value::<answer::Service>(stopped).unwrap(), &[]);
        assert_eq!(stopped.running, old.running);
        let mut restored = stopped.restored();
        // Docker omits empty lists.
        restored["TaskTemplate"]["Placement"].as_object_mut().unwrap().retain(|_, value| *value != json!([]));
        assert_eq!(restored, old.spec);
        assert_eq!(items(&restored, "/EndpointSpec/Ports"), service.endpoint.ports, "assigned ports stay");
    }
}

#[test]
fn an_interrupted_move_has_the_same_plan() {
    let mut case = Case::new();
    case.choices.volume_from.insert("tools_reports".into(), "w2".into());
    let names = ["front", "shop", "tools"];
    let summary = |swarm: &Swarm, plan: Plan<'_>| {
        (
            sources(swarm, &plan),
            plan.problems,
            Vec::from_iter(plan.services.into_iter().map(|one| (one.spec, one.pins))),
        )
    };
    let before = case.check(&names, summary);
    case.stop(&names, Stage::Stopped);
    assert_eq!(case.check(&names, summary), before);
}

#[test]
fn newer_data_of_this_cluster_is_never_replaced() {
    let mut case = Case::new();
    case.deploy(&["metrics"]);
    case.refuses(&["metrics"], "metrics exists in both clusters");
    case.stop(&SHOP, Stage::Stopped);
    case.deploy(&SHOP);
    case.check(&SHOP, |_, plan| {
        assert!(plan.deployed == SHOP && plan.volumes.is_empty() && plan.problems.is_empty())
    });
    for stage in [Stage::Deployed, Stage::Complete] {
        let mut case = Case::new();
        case.stop(&["fragile"], stage);
        case.refuses(&["fragile"], "was adopted and then removed from this cluster");
    }
}

#[test]
fn only_services_without_volumes_may_return_to_docker_by_themselves() {
    let case = Case::new();
    assert!(case.check(&SHOP, |_, plan| plan.has_own_data()));
    assert!(!case.check(&["fragile"], |_, plan| plan.has_own_data()));
}

#[test]
fn images_of_registries_keep_their_digests_and_never_hide_their_tags() {
    let repo_digests = vec!["reg.example:5000/shop@sha256:aa".into(), "nginx@sha256:bb".into()];
    let image = Image { repo_digests, ..Image::default() };
    assert_eq!(pinned("reg.example:5000/shop", Some(&image)).unwrap(), "reg.example:5000/shop@sha256:aa");
    assert_eq!(
        pinned("docker.io/library/nginx:1", Some(&image)).unwrap(),
        "docker.io/library/nginx:1@sha256:bb"
    );
    assert_eq!((pinned("built:1", Some(&image)), pinned("built:1", None)), (None, None));
    assert_eq!(
        name_of_copy("reg.example:5000/shop:1@sha256:aa", "sha256:0123456789abcdef"),
        "reg.example:5000/shop:adopted-0123456789ab"
    );
    assert_eq!(name_of_copy("built:1", "sha256:0123456789abcdef"), "built:1");
}
