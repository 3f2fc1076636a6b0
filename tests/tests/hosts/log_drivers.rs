//! Log drivers with real containers: the records that Docker sends, Debian's rsyslog over TLS, and outages.

use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, run, until};

use crate::docker_conformance::DockerSwarm;

const RECORDED: &str = "tests/hosts/log_drivers/docker-28.txt";

/// Returns the records of all cases in `records.py`, as a receiver in the network namespace of a daemon gets them.
fn records(namespace: &str, socket: &Path) -> String {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/{namespace}"));
    command.args(["/usr/bin/python3", "tests/hosts/log_drivers/records.py"]).arg(socket).arg("demo:1");
    let output = run(command, Duration::from_secs(120));
    assert_eq!(output.code, 0, "{output}");
    output.out
}

fn compare_with(docker: &str) {
    let h = Hosts::patient(1, 0);
    let ours = records(&format!("swarm-{}-m1", h.cluster.name()), &h.cluster.docker_socket("m1"));
    ours.lines().zip(docker.lines()).for_each(|(ours, docker)| assert_eq!(ours, docker));
    assert_eq!(ours.lines().count(), docker.lines().count());
    h.end();
}

#[test]
fn records_equal_those_recorded_from_docker() {
    compare_with(&std::fs::read_to_string(RECORDED).unwrap());
}

/// `UPDATE_EXPECT=1` also replaces the recording.
#[test]
#[ignore = "a long form: cargo xtask prove docker/conformance"]
fn records_equal_those_of_a_running_docker() {
    let theirs = {
        let docker = DockerSwarm::with_image("demo:1");
        records("swarm-bench-docker-0", &docker.sockets[0])
    };
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(RECORDED, &theirs).unwrap();
    }
    compare_with(&theirs);
}

/// rsyslog on m1, which accepts only clients with a certificate of its authority, and writes `TAG MESSAGE` to `received`.
struct Rsyslog(Child);

impl Rsyslog {
    fn start(h: &Hosts) -> Rsyslog {
        let dir = h.scratch().display();
        let settings = format!(
            r#"global(DefaultNetstreamDriver="gtls" DefaultNetstreamDriverCAFile="{dir}/ca.pem"
                DefaultNetstreamDriverCertFile="{dir}/server.pem" DefaultNetstreamDriverKeyFile="{dir}/server.key")
            module(load="imtcp" StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="x509/certvalid")
            template(name="plain" type="string" string="%app-name% %msg%\n")
            ruleset(name="tasks") {{ action(type="omfile" file="{dir}/received" template="plain") }}
            input(type="imtcp" address="127.0.0.1" port="6514" ruleset="tasks")"#
        );
        std::fs::write(h.scratch().join("rsyslog.conf"), settings).unwrap();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/swarm-{}-m1", h.cluster.name()));
        command.args(["rsyslogd", "-n", "-iNONE", "-f"]).arg(h.scratch().join("rsyslog.conf"));
        Rsyslog(command.stderr(std::process::Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Rsyslog {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

fn make_certificates(h: &Hosts) {
    let new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let leaf =
        "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
    let script = format!(
        "set -e; cd {}; {new} -subj /CN=ca -keyout ca.key -out ca.pem
        for name in server client; do {new} {leaf} -subj /CN=$name -keyout $name.key -out $name.pem; done",
        h.scratch().display()
    );
    let output = h.sh("m1", &script);
    assert_eq!(output.code, 0, "{output}");
}

#[test]
fn rsyslog_gets_all_lines_over_tls_after_an_outage_and_a_daemon_restart() {
    let mut h = Hosts::patient(1, 0);
    h.expect_log(&["cannot send logs"]);
    make_certificates(&h);
    let dir = h.scratch().display().to_string();
    let syslog = "--log-driver syslog --log-opt syslog-address=tcp+tls://127.0.0.1:6514 --log-opt syslog-format=rfc5424";
    let client =
        format!("--log-opt syslog-tls-cert={dir}/client.pem --log-opt syslog-tls-key={dir}/client.key");
    h.ok("m1", &format!("update {syslog} {client} --log-opt syslog-tls-ca-cert={dir}/ca.pem"));
    let create = |name: &str, flags: &str, program: &str| {
        let common = format!("--no-resolve-image --stop-grace-period 0s --name {name} --log-opt tag={name}");
        h.ok("m1", &format!("service create -d {common} {flags} demo:1 sh -c '{program}'"));
    };
    let has_finding = |result: &str, text: &str| {
        let rows = h.ctl("m1", "check --format '{{.Check}} {{.Result}} {{.Found}}'").out;
        rows.lines().any(|row| row.starts_with(&format!("logs {result} ")) && row.contains(text))
    };
    let received = |tag: &str| -> Vec<u32> {
        let text = std::fs::read_to_string(format!("{dir}/received")).unwrap_or_default();
        text.lines().filter_map(|line| line.strip_prefix(tag)?.trim().parse().ok()).collect()
    };

    // The service has the cluster's driver, and ends while the collector is down.
    create("job", "--mode replicated-job", "seq 5000");
    create("web", "", "trap \"seq 101 200\" USR1; seq 100; while :; do sleep 1000 & wait; done");
    h.until_log("m1", "job", "5000");
    h.until_log("m1", "web", "100");
    until("check reports the outage", || {
        has_finding("wrong", "2 containers cannot send to syslog at tls://127.0.0.1:6514")
    });
    let rsyslog = Rsyslog::start(&h);
    until("the backlog arrives", || received("job").len() == 5000 && received("web").len() == 100);
    until("check is satisfied", || has_finding("right", "sending to syslog"));

    let pid = h.pid_of("m1", &h.until_running("m1", "web", 1)[0].id);
    h.cluster.kill_daemon("m1").unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGUSR1).unwrap();
    h.cluster.start("m1").unwrap();
    until("the lines written meanwhile arrive", || received("web").contains(&200));
    assert_eq!((received("web"), received("job")), (Vec::from_iter(1..=200), Vec::from_iter(1..=5000)));

    h.until_leader("m1", "");
    create("untrusting", &format!("{syslog} {client}"), "echo 1; sleep 1000");
    until("the server's certificate is refused", || has_finding("wrong", "UnknownIssuer"));
    create(
        "skipping",
        &format!("{syslog} {client} --log-opt syslog-tls-skip-verify=true"),
        "echo 1; sleep 1000",
    );
    until("verification is skipped on request", || received("skipping") == [1]);
    assert_eq!(received("untrusting"), [0u32; 0]);
    drop(rsyslog);
    h.end();
}
