//! The binaries of ff0f340 and later releases in a cluster that uses the settings of the current one.

use serde_json::Value;
use swarm_tests::hosts::{Hosts, until};

use super::{Programs, install, stop, with_releases};

const SERVICES: [&str; 5] = ["purge", "db", "site", "shop_app", "shop_db"];
const STACK: &str = "services:
  app: {image: 'demo:1', security_opt: ['apparmor:strict'], cpu_shares: 512, deploy: {replicas: 0}}
  db: {image: 'demo:1', ports: [{published: 5433, target: 5432, x-from: [10.0.0.0/8]}], deploy: {replicas: 0}}
";

/// Returns a manager with settings of level 3, and a free host with the release.
fn with_settings(programs: &Programs) -> Hosts {
    install(&programs.new, &programs.of("m1"));
    install(&programs.old(), &programs.of("w1"));
    let hosts = programs.hosts(1, programs.new.join("swarmctl"));
    // A port with sources needs upgraded workers too.
    hosts.ok("w1", "leave");
    hosts.ok("m1", "node rm -f w1");
    use_settings(&hosts);
    assert!(hosts.ok("m1", "info").contains("Feature Level: 3"));
    hosts
}

#[test]
fn a_release_cannot_undo_newer_settings() {
    with_releases("release from ff0f340 on", Programs::has_domains, |programs| {
        let mut hosts = with_settings(&programs);
        hosts.ok("m1", &deploy(&hosts, "shop", STACK));
        assert!(
            hosts.ok("m1", "info").contains("Feature Level: 7"),
            "the record of a deploy needs that level"
        );
        let before = settings(&hosts, &SERVICES);
        hosts.use_swarmctl(programs.old().join("swarmctl"));
        change_everything(&hosts, programs.is_0_1());
        hosts.use_swarmctl(programs.new.join("swarmctl"));
        assert_eq!(settings(&hosts, &SERVICES), before);
        only_a_client_with_levels_restores_the_job(&mut hosts, &programs);
        assert_eq!(settings(&hosts, &SERVICES), before);
        hosts.end();
    });
}

#[test]
fn a_release_becomes_a_manager_only_at_its_level() {
    with_releases("release from ff0f340 on", Programs::has_domains, |programs| {
        let (mut hosts, outside_of_stacks) = (with_settings(&programs), &SERVICES[..3]);
        let before = settings(&hosts, outside_of_stacks);
        only_a_node_at_the_level_becomes_a_manager(&mut hosts, &programs);
        assert_eq!(settings(&hosts, outside_of_stacks), before);
        hosts.end();
    });
}

/// A manager that was down when the level rose still opens its state after a downgrade.
#[test]
#[ignore = "only for the releases before 0.2.0: `cargo xtask prove releases`"]
fn a_downgraded_manager_refuses_a_certificate_with_a_role() {
    with_releases("release before 0.2.0", Programs::is_0_1, |programs| {
        let mut hosts = programs.released_hosts();
        // ff0f340 logs the first with the prefix "connection refused: client".
        hosts.expect_log(&["certificate cannot be read", "cannot be a manager"]);
        ["m1", "m2", "m3"].iter().for_each(|host| programs.upgrade(&hosts, host));
        hosts.use_swarmctl(programs.new.join("swarmctl"));
        until("all managers have reported their new level", || {
            let info = hosts.ctl("m1", "info").out;
            info.contains("Feature Level:") && !info.contains("Held Back")
        });
        stop(&hosts, "m3");
        hosts.until_leader("m1", "m3");
        for role in ["admin", "viewer"] {
            let path = hosts.scratch().join(format!("{role}.pem"));
            hosts.ok("m1", &format!("admin-cert {role} --role {role} -o {}", path.display()));
            let text = std::fs::read_to_string(path).unwrap();
            let text = format!(
                "# swarm-endpoint: tcp://{}\n{}",
                hosts.address("m3"),
                text.split_once('\n').unwrap().1
            );
            file(&hosts, &format!("{role}.pem"), &text);
        }
        // The leader would demote it as soon as it registers, so it must not reach the other managers.
        let deny =
            "nft 'table inet own { chain o { type filter hook output priority 0; tcp dport 2377 drop; }; }'";
        assert_eq!(hosts.sh("m3", deny).code, 0);
        install(&programs.old(), &programs.of("m3"));
        hosts.cluster.start("m3").unwrap();
        let info = |role: &str| {
            let (ctl, dir) = (programs.new.join("swarmctl"), hosts.scratch());
            let (ctl, dir) = (ctl.display(), dir.display());
            hosts.sh(
                "m1",
                &format!("{ctl} context import {role} {dir}/{role}.pem; {ctl} --context {role} info"),
            )
        };
        until("the release answers an admin", || info("admin").code == 0);
        let viewer = info("viewer");
        assert!(viewer.code != 0 && !viewer.out.contains("NodeID"), "{viewer}");
        hosts.end();
    });
}

fn file(h: &Hosts, name: &str, text: &str) -> String {
    let path = h.scratch().join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn deploy(h: &Hosts, name: &str, text: &str) -> String {
    format!("stack deploy -d --resolve-image never -c {} {name}", file(h, "stack.yaml", text))
}

fn use_settings(h: &Hosts) {
    let middlewares = file(h, "dynamic.yml", "http: {middlewares: {gzip: {compress: {}}}}");
    h.ok("m1", &format!("domain middleware add {middlewares}"));
    for flags in [
        "--name purge --schedule '0 4 1 1 *'",
        "--name db --replicas 0 -p 5432:5432,from=10.0.0.0/8",
        "--name site --replicas 0 --domain a.test,middleware=gzip --domain b.test,from=10.0.0.0/8 \
         --domain 'c.test,user=bob:{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM=,user-header=X-User'",
    ] {
        h.ok("m1", &format!("service create -d --no-resolve-image {flags} demo:1 true"));
    }
    h.ok("m1", "volume create --backup 'CRON_TZ=Europe/Berlin daily' data");
    h.ok("m1", "update --trust-proxy 192.0.2.7,sends=proxy-protocol");
}

/// Returns all settings except those that [`change_everything`] changes.
fn settings(h: &Hosts, services: &[&str]) -> Vec<Value> {
    let mut all = Vec::from_iter(
        services.iter().map(|name| h.inspect("m1", &format!("service inspect {name}"))["Spec"].take()),
    );
    for spec in &mut all {
        spec["Labels"].as_object_mut().unwrap().remove("touched");
    }
    let mut cluster = h.info("m1")["Cluster"].take();
    cluster["Spec"]["Orchestration"].take();
    all.push(cluster);
    all.push(h.ok("m1", "volume inspect data").contains("CRON_TZ=Europe/Berlin").into());
    all
}

fn change_everything(h: &Hosts, is_0_1: bool) {
    assert_eq!(h.ok("m1", "service ls -q").lines().count(), SERVICES.len());
    assert!(h.ok("m1", "volume ls").contains("data"));
    if is_0_1 {
        h.refused("m1", &deploy(h, "shop", STACK), "upgrade swarmctl");
    } else {
        h.ok("m1", &deploy(h, "shop", STACK));
    }
    h.ok("m1", &deploy(h, "other", "services: {a: {image: 'demo:1', deploy: {replicas: 0}}}"));
    for name in SERVICES {
        h.ok("m1", &format!("service update -d --label-add touched=yes {name}"));
    }
    h.ok("m1", "service scale -d db=0 site=0 shop_app=0");
    h.ok("m1", "update --task-history-limit 4");
}

fn only_a_client_with_levels_restores_the_job(h: &mut Hosts, programs: &Programs) {
    let backup = h.scratch().join("cluster.swb").display().to_string();
    h.ok("m1", &format!("backup create {backup}"));
    h.ok("m1", "service rm purge");
    let restore = format!("restore service purge -d --from {backup}");
    h.use_swarmctl(programs.old().join("swarmctl"));
    if !programs.reports_level() {
        h.refused("m1", &restore, "purge (needs swarmctl 0.3.0)");
        h.use_swarmctl(programs.new.join("swarmctl"));
    }
    h.ok("m1", &restore);
    h.use_swarmctl(programs.new.join("swarmctl"));
}

fn only_a_node_at_the_level_becomes_a_manager(h: &mut Hosts, programs: &Programs) {
    let join = |role: &str| {
        let token = h.ok("m1", &format!("join-token -q {role}"));
        format!("join --token {} {}", token.trim(), h.address("m1"))
    };
    if !programs.reports_level() {
        h.refused("w1", &join("manager"), "need 0.2.0 (feature level 3)");
    }
    h.ok("w1", &join("worker"));
    h.until_node("m1", "w1", "Status", "Ready");
    if !programs.is_0_1() {
        h.ok("m1", "node promote w1");
        h.until_node("m1", "w1", "ManagerStatus", "Reachable");
        assert!(h.ok("m1", "info").contains(&format!("Held Back By: w1 at {}", programs.version())));
        // The release has this level, so a manager can go back to it.
        replace(h, programs, &programs.old());
        h.until_node("w1", "m1", "Status", "Ready");
        until("both managers answer", || h.ctl("m1", "update --task-history-limit 5").code == 0);
        return;
    }
    h.refused("m1", "node promote w1", "it runs swarmd ff0f340");
    h.expect_log(&["cannot take up its role again", "node maintenance"]);
    replace(h, programs, &programs.old());
    until("the release refuses the state", || h.ctl("m1", "node ls").to_string().contains("unknown field"));
    replace(h, programs, &programs.new);
    until("the manager is back", || h.ctl("m1", "node ls").code == 0);
}

/// Restarts `m1` with other binaries.
fn replace(h: &Hosts, programs: &Programs, with: &std::path::Path) {
    install(with, &programs.of("m1"));
    stop(h, "m1");
    h.cluster.start("m1").unwrap();
}
