//! Real servers from Debian's packages go through a team's changes under load. No request may fail.
//!
//! `SWARM_TEST_IMAGES` names the archive of `xtask/src/prove/image.sh`. All services take each step at the same time, because a
//! release that never listens needs five minutes to fail.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use swarm_tests::hosts::{
    Browsers, Hosts, Load, PATIENCE, Report, TaskRow, Traffic, poll, run, until, until_in,
};

use crate::network_update::{address, head, vip};

/// Images, with the flags of their services. Node has no signal handler, and with `--init` it exits at once.
const PROGRAMS: [(&str, &str); 4] = [("node", "--init"), ("gunicorn", ""), ("nginx", ""), ("jvm", "")];
const CHECK: &str =
    "--health-cmd 'wget -qO- http://127.0.0.1/' --health-interval 5s --health-start-period 1m";
const NODES: [&str; 3] = ["m1", "w1", "w2"];
const STEP_LIMIT: Duration = Duration::from_secs(600);

struct Application {
    name: String,
    image: &'static str,
    flags: String,
    port: u16,
}

/// Requests of one application in one step, by one way.
struct Row {
    step: String,
    application: String,
    way: &'static str,
    answered: u64,
    failures: Vec<String>,
}

struct Team<'a> {
    h: &'a Hosts,
    applications: Vec<Application>,
    /// A task that calls the services by their virtual addresses, to which their names resolve.
    caller: TaskRow,
    roots_pem: String,
    rows: Vec<Row>,
}

#[test]
#[ignore = "takes 25 minutes: `cargo xtask prove applications`"]
fn no_request_fails_in_updates_rollbacks_scaling_and_drains() {
    let hosts = Hosts::patient(1, 2);
    let mut team = Team::open(&hosts);
    for (order, action) in [("stop-first", "pause"), ("start-first", "rollback")] {
        let update = format!("service update --update-order {order} --update-failure-action {action}");
        team.change(&format!("good update, {order}"), &format!("{update} --env-add RELEASE={order} NAME"), 0);
        team.change(&format!("bad update, {order}"), &format!("{update} --env-add PORT=81 NAME"), 1);
        if action == "pause" {
            team.change("rollback of the paused update", "service rollback NAME", 0);
        }
    }
    team.change(
        "good update, stop-first again",
        "service update --update-order stop-first --env-add RELEASE=3 NAME",
        0,
    );
    team.change("scaling to 5", "service scale NAME=5", 0);
    team.change("scaling to 2", "service scale NAME=2", 0);
    // The second drain finds both replicas on its node.
    for node in ["w1", "w2"] {
        team.drain(node);
    }
    team.conclude();
    drop(team);
    hosts.end();
}

impl<'a> Team<'a> {
    fn open(h: &'a Hosts) -> Team<'a> {
        let archive = std::env::var("SWARM_TEST_IMAGES").expect("SWARM_TEST_IMAGES is set");
        let loaded = run(h.ctl_command("m1", &format!("image load -q -i {archive}")), STEP_LIMIT);
        assert_eq!(loaded.code, 0, "{loaded}");
        h.ok("m1", "network create app");
        let place = "--network app --constraint node.role==manager";
        h.ok("m1", &format!("service create -d --name caller --init {place} demo:1 sleep 10000"));
        let caller = h.until_running("m1", "caller", 1).remove(0);
        let mut applications = Vec::new();
        for ((image, flags), port) in PROGRAMS.into_iter().zip((8080..).step_by(2)) {
            applications.push(Application { name: image.into(), image, flags: flags.into(), port });
            let (name, flags) = (format!("{image}-checked"), format!("{flags} {CHECK}"));
            applications.push(Application { name, image, flags, port: port + 1 });
        }
        let team = Team { h, applications, caller, roots_pem: h.ok("m1", "domain ca"), rows: Vec::new() };
        team.each(|Application { name, image, flags, port }| {
            let place = "--replicas 3 --network app --constraint node.role==worker";
            let routes = format!("-p {port}:80 --domain {name}.example");
            let line =
                format!("service create --no-resolve-image --name {name} {place} {routes} {flags} {image}:1");
            let created = run(h.ctl_command("m1", &line), STEP_LIMIT);
            assert_eq!(created.code, 0, "{created}");
        });
        team.each(|application| {
            let mut reports = Vec::new();
            let serves = poll(2 * PATIENCE, || {
                reports = team.sample(application);
                reports.iter().all(|one| one.by_server.len() == 3 && failures(one).is_empty())
            });
            assert!(serves, "three replicas of {} do not answer: {reports:?}", application.name);
        });
        team
    }

    fn each(&self, work: impl Fn(&Application) + Sync) {
        std::thread::scope(|scope| {
            for application in &self.applications {
                scope.spawn(|| work(application));
            }
        });
    }

    /// Returns the results of a short load, by way.
    fn sample(&self, application: &Application) -> Vec<Report> {
        let load = self.load(application);
        std::thread::sleep(Duration::from_secs(3));
        load.map(|(_, traffic)| traffic.stop()).into()
    }

    fn load(&self, Application { name, port, .. }: &Application) -> [(&'static str, Traffic); 3] {
        let at = |port| NODES.map(|node| SocketAddr::new(address(self.h, node), port)).to_vec();
        let load = |targets| Load { targets, fresh_per_second: 10, kept: 0, long: (0, 0) };
        let browsers = Browsers {
            name: format!("{name}.example"),
            roots_pem: self.roots_pem.clone(),
            targets: at(443),
            clients: 1,
            pause: Duration::from_secs(1),
        };
        [
            ("port", Traffic::start(self.h.inside("client"), load(at(*port)))),
            ("domain", browsers.start(self.h.inside("client"))),
            (
                "name",
                Traffic::start(
                    self.h.inside_task("m1", &self.caller),
                    load(vec![SocketAddr::new(vip(self.h, name), 80)]),
                ),
            ),
        ]
    }

    /// Runs a command for each service, whose name replaces `NAME`.
    fn change(&mut self, step: &str, line: &str, code: i32) {
        self.under_load(step, |team| {
            team.each(|Application { name, .. }| {
                let result = run(team.h.ctl_command("m1", &line.replace("NAME", name)), STEP_LIMIT);
                assert_eq!(result.code, code, "{step} of {name}: {result}");
                let has_cause =
                    result.err.contains("not listening after 5m") || result.err.contains("unhealthy");
                assert!(code == 0 || has_cause, "{step} of {name}: {result}");
            });
        });
    }

    fn drain(&mut self, node: &str) {
        self.under_load(&format!("drain of {node}"), |team| {
            team.h.ok("m1", &format!("node update --availability drain {node}"));
            team.each(|Application { name, .. }| {
                let elsewhere = || team.h.running("m1", name).iter().filter(|task| task.node != node).count();
                until_in(STEP_LIMIT, "both replicas have moved", || elsewhere() == 2);
            });
            until("the node is empty", || team.h.live_containers(node).is_empty());
        });
        self.h.ok("m1", &format!("node update --availability active {node}"));
    }

    fn under_load(&mut self, step: &str, work: impl FnOnce(&Team<'_>)) {
        let began = Instant::now();
        let loads = Vec::from_iter(self.applications.iter().map(|application| self.load(application)));
        let until_answered = |more: u64| {
            let all = || loads.iter().flatten().map(|(_, traffic)| traffic);
            let wanted = Vec::from_iter(all().map(|traffic| traffic.answered() + more));
            until("all ways answer", || {
                all().zip(&wanted).all(|(traffic, wanted)| traffic.answered() >= *wanted)
            });
        };
        until_answered(10);
        work(self);
        // Old tasks may still be stopping, and new replicas may not listen yet.
        until_answered(150);
        for (application, load) in self.applications.iter().zip(loads) {
            for (way, traffic) in load {
                let (report, step, application) = (traffic.stop(), step.to_owned(), application.name.clone());
                self.rows.push(Row {
                    step,
                    application,
                    way,
                    answered: report.answered,
                    failures: failures(&report),
                });
            }
        }
        println!("{step}, {} s", began.elapsed().as_secs());
        for Application { name, .. } in &self.applications {
            println!("  {}", summary(name, self.rows.iter().filter(|row| row.step == step)));
        }
    }

    fn conclude(&self) {
        println!("all steps");
        for Application { name, .. } in &self.applications {
            println!("  {}", summary(name, self.rows.iter()));
        }
        let failed = self.rows.iter().filter(|row| !row.failures.is_empty());
        let text = |row: &Row| {
            format!("{} by {} in {}:\n{}", row.application, row.way, row.step, head(&row.failures))
        };
        let texts = Vec::from_iter(failed.map(text));
        assert!(texts.is_empty(), "requests failed:\n{}", texts.join("\n"));
    }
}

fn failures(report: &Report) -> Vec<String> {
    [&report.failures[..], &report.refused].concat()
}

/// Returns a line with the failed requests of an application, by way.
fn summary<'a>(application: &str, rows: impl Iterator<Item = &'a Row> + Clone) -> String {
    let of_way = |way| {
        let rows = || rows.clone().filter(|row| row.application == application && row.way == way);
        let failed: u64 = rows().map(|row| row.failures.len() as u64).sum();
        let answered: u64 = rows().map(|row| row.answered).sum();
        format!("{way}: {failed} of {}", failed + answered)
    };
    format!("{application:<18} failed by {}", ["port", "domain", "name"].map(of_way).join(", "))
}
