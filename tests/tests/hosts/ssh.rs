//! Machines that become a cluster, are checked and upgraded from another one, over ssh. Each host has an ssh server, a root
//! folder and programs of its own; nothing is installed on the machine that runs the test.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_tests::hosts::{Hosts, Said, run, until, words};

use crate::upgrade::with_previous_release;

const HOST: &str = include_str!("ssh/host.sh");
const NAMES: [&str; 3] = ["m1", "m2", "w1"];
const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn three_machines_become_a_cluster() {
    let machines = Machines::up();
    machines.refused("join --ssh root@w1", "no context is selected");
    machines.refused("init --ssh root@m1 --ssh-option Port=9", "has to work first");
    a_port_that_is_taken_is_found_before_anything_changes(&machines);
    machines.form();
    assert_eq!(machines.on("w1", "readlink /usr/local/bin/swarmctl").out, "swarmd\n", "sent once");
    let again = machines.ok("join --ssh root@w1");
    assert!(again.out.contains("is a worker of this swarm"), "{again}");
    the_check_names_what_is_wrong(&machines);
    machines.hosts.end();
}

#[test]
#[ignore = "packing and copying programs with debug information takes minutes"]
fn machines_are_upgraded() {
    let machines = Machines::up();
    machines.form();
    machines.ok("node promote w1");
    an_upgrade_replaces_the_programs(&machines);
    with_previous_release(|programs| a_refused_worker_goes_first(&machines, &programs.old()));
    machines.hosts.end();
}

struct Machines {
    hosts: Hosts,
    /// Folder with the programs to install, and `swarmctl`.
    programs: PathBuf,
}

impl Machines {
    fn up() -> Machines {
        let hosts = Hosts::bare(2, 1);
        let programs = hosts.scratch().join("bin");
        let from = PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap());
        fs::create_dir(&programs).unwrap();
        for (built, name) in [("swarm-multicall", "swarmd"), ("swarmd-shim", "swarmd-shim")] {
            // Programs with their debug information take long to copy.
            local(Command::new("strip").arg("-o").arg(programs.join(name)).arg(from.join(built)));
        }
        // As in the packages.
        symlink("swarmd", programs.join("swarmctl")).unwrap();
        let machines = Machines { hosts, programs };
        let key = machines.file("key");
        local(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key));
        let settings = format!(
            "IdentityFile {0}\nIdentitiesOnly yes\nUserKnownHostsFile {0}.known\nGlobalKnownHostsFile /dev/null\n\
             StrictHostKeyChecking accept-new\nPasswordAuthentication no\n",
            key.display()
        );
        fs::write(machines.file("ssh_config"), settings).unwrap();
        fs::write(machines.file("host.sh"), HOST).unwrap();
        NAMES.iter().for_each(|host| machines.serve(host));
        machines
    }

    /// Makes a cluster of the machines.
    fn form(&self) {
        let said = self.ok("init --ssh root@m1 --task-history-limit 2");
        assert!(said.out.contains("the context m1 is selected"), "{said}");
        self.ok("join --ssh root@w1");
        self.ok("join --ssh root@m2 --manager");
        assert_eq!(self.managers(), ["m1 Leader", "m2 Reachable", "w1 "]);
    }

    fn file(&self, name: &str) -> PathBuf {
        self.hosts.scratch().join(name)
    }

    /// Ends the daemon that belongs to the harness, and starts an ssh server.
    fn serve(&self, host: &str) {
        let cluster = &self.hosts.cluster;
        kill(Pid::from_raw(cluster.daemon_pid(host).unwrap()), Signal::SIGTERM).unwrap();
        until("the daemon has stopped", || cluster.daemon_pid(host).is_none());
        let key = fs::read_to_string(self.file("key.pub")).unwrap();
        let line = format!(
            "unshare --mount --propagation private sh {} {} /swarm-dev/{}/{host} '{}' > /dev/null 2>&1 &",
            self.file("host.sh").display(),
            self.file(host).display(),
            cluster.name(),
            key.trim()
        );
        self.hosts.sh(host, &line);
        until("the ssh server answers", || self.on(host, "true").code == 0);
    }

    /// Runs a command on the machine `client`, which has the user's ssh settings.
    fn client(&self, argv: &[String]) -> Said {
        let argv: Vec<OsString> = argv.iter().map(OsString::from).collect();
        let mut command = self.hosts.cluster.command("client", &argv).unwrap();
        command.env("SWARM_SSH", format!("ssh -F {}", self.file("ssh_config").display()));
        command.env("SWARM_CONFIG_DIR", self.file("config")).env("USER", "alice");
        command.env_remove("SWARM_HOST").env_remove("SWARM_CONTEXT").stdin(Stdio::null());
        run(command, LIMIT)
    }

    /// Runs a shell command on a machine, over ssh.
    fn on(&self, host: &str, line: &str) -> Said {
        let config = self.file("ssh_config").display().to_string();
        self.client(&["ssh", "-F", &config, &format!("root@{host}"), line].map(String::from))
    }

    fn ctl(&self, line: &str) -> Said {
        let program = self.programs.join("swarmctl").display().to_string();
        self.client(&[vec![program], words(line)].concat())
    }

    fn ok(&self, line: &str) -> Said {
        let said = self.ctl(line);
        let logs = || NAMES.map(|host| self.on(host, "tail -n 20 /var/log/swarmd.log").out).join("\n");
        assert_eq!(said.code, 0, "swarmctl {line}\n{said}\n{}", logs());
        said
    }

    fn refused(&self, line: &str, why: &str) {
        let said = self.ctl(line);
        assert!(
            said.code != 0 && said.err.contains(why),
            "swarmctl {line}: not refused with `{why}`:\n{said}"
        );
    }

    fn managers(&self) -> Vec<String> {
        let said = self.ok("node ls --format '{{.Hostname}} {{.ManagerStatus}}'");
        said.out.lines().map(str::to_owned).collect()
    }
}

/// Runs a program of this machine that has to succeed.
fn local(command: &mut Command) {
    let status = command.stdin(Stdio::null()).status().unwrap();
    assert!(status.success(), "{command:?}");
}

fn a_port_that_is_taken_is_found_before_anything_changes(machines: &Machines) {
    let script = "import socket, time; s = socket.create_server(('', 2377)); time.sleep(1000)";
    machines.on("m1", &format!("python3 -c \"{script}\" > /dev/null 2>&1 & echo $! > /run/other.pid"));
    until("the port is taken", || machines.ctl("init --ssh root@m1").err.contains("port 2377/tcp is in use"));
    assert_eq!(machines.on("m1", "ls /usr/local/bin").out, "systemctl\n", "nothing was installed");
    machines.on("m1", "kill $(cat /run/other.pid)");
}

fn the_check_names_what_is_wrong(machines: &Machines) {
    let output = machines.ctl("check --timeout 30s --format '{{.Check}} {{.Result}} {{.Remedy}}'");
    assert_eq!(output.code, 1, "{output}");
    let wrong: Vec<&str> = output.out.lines().filter(|line| line.contains(" wrong ")).collect();
    assert_eq!(wrong, ["managers wrong swarmctl node promote w1"], "{output}");
    machines.ok("node promote w1");
    until("all is right", || machines.ctl("check").code == 0);
}

fn an_upgrade_replaces_the_programs(machines: &Machines) {
    let release = machines.file("release");
    pack(&machines.programs, &release);
    let line = format!("upgrade {}", release.display());
    let plan = machines.ok(&format!("{line} --dry-run --format '{{{{.Node}}}} {{{{.Package}}}}'")).out;
    let leader = machines.managers().into_iter().find(|row| row.ends_with(" Leader")).unwrap();
    let last = plan.lines().last().unwrap();
    assert!(plan.lines().count() == 3 && last.starts_with(leader.trim_end_matches("Leader")), "{plan}");
    a_node_that_is_down_stops_it(machines, &line);
    the_leader_dies_meanwhile(machines, &line);
    for host in NAMES {
        let running = machines.on(
            host,
            "cmp /proc/$(cat /run/swarmd.pid)/exe /usr/local/bin/swarmd && tail -c 4 /usr/local/bin/swarmd",
        );
        assert_eq!((running.code, running.out.as_str()), (0, "new\n"), "{host}: {running}");
    }
    one_goes_back(machines);
    machines.ok(&line);
    let server = "cd $0 && exec python3 -m http.server 8000 --bind 127.0.0.1 > /dev/null 2>&1";
    let server = ["sh", "-c", server, &release.display().to_string()].map(OsString::from);
    let mut server = machines.hosts.cluster.command("client", &server).unwrap().spawn().unwrap();
    let url = "upgrade http://127.0.0.1:8000";
    until("the web server answers", || machines.ctl(&format!("{url} --dry-run")).code == 0);
    let again = machines.ok(url);
    server.kill().unwrap();
    server.wait().unwrap();
    assert_eq!(again.err.matches("already has these binaries").count(), 3, "{again}");
}

/// It is never ready, so an upgrade that waited for it would be stuck.
fn a_refused_worker_goes_first(machines: &Machines, previous: &Path) {
    machines.ok("node demote w1");
    until("w1 is a worker", || {
        !machines.on("w1", "cat /var/lib/swarm/node.json").out.contains("requires_newer")
    });
    let mut copy = Command::new("cp");
    copy.arg("--remove-destination")
        .args(["swarmd", "swarmd-shim", "swarmctl"].map(|name| previous.join(name)));
    local(copy.arg(machines.file("w1/local/bin")));
    let restarted = machines.on("w1", "systemctl restart swarmd");
    assert_eq!(restarted.code, 0, "{restarted}");
    until("w1 is refused", || machines.ctl("node ls").err.contains("but the cluster needs"));

    let line = format!("upgrade {}", machines.file("release").display());
    let plan = machines.ok(&format!("{line} --dry-run --format {{{{.Node}}}}")).out;
    assert!(plan.starts_with("w1\n"), "{plan}");
    machines.ok(&line);
    assert_eq!(machines.ok("node ls --format {{.Status}}").out, "Ready\n".repeat(3));
}

/// The package had two programs. The former ones are one program by two names.
fn one_goes_back(machines: &Machines) {
    let former = "sh /var/lib/swarmd-former/install.sh --from /var/lib/swarmd-former";
    let look = "readlink /usr/local/bin/swarmctl; tail -c 4 /usr/local/bin/swarmd";
    assert_eq!(machines.on("w1", look).out, "new\n");
    let said = machines.on("w1", former);
    assert_eq!(said.code, 0, "{said}");
    assert!(machines.on("w1", look).out.starts_with("swarmd\n"));
    until("the former daemon takes part", || machines.ctl("check").code == 0);
}

fn a_node_that_is_down_stops_it(machines: &Machines, line: &str) {
    machines.on("m2", "kill -9 $(cat /run/swarmd.pid)");
    machines.refused(line, "m2");
    machines.on("m2", "rm /run/swarmd.pid /run/swarmd.sock; systemctl restart swarmd");
    until("all nodes are ready", || machines.ctl("check").code == 0);
}

/// Kills the leader's daemon when the first node is upgraded, and starts it again, as systemd does.
fn the_leader_dies_meanwhile(machines: &Machines, line: &str) {
    let managers = machines.managers();
    let leader = managers.iter().find_map(|row| row.strip_suffix(" Leader")).unwrap();
    let is_new = |host: &str| machines.on(host, "tail -c 4 /usr/local/bin/swarmd").out == "new\n";
    let said = std::thread::scope(|scope| {
        let upgrade = scope.spawn(|| machines.ctl(line));
        until("a node is upgraded", || NAMES.iter().any(|host| is_new(host)));
        machines.on(
            leader,
            "kill -9 $(cat /run/swarmd.pid); rm /run/swarmd.pid /run/swarmd.sock; systemctl restart swarmd",
        );
        upgrade.join().unwrap()
    });
    assert_eq!(said.code, 0, "{said}");
}

/// Makes a package like `cargo xtask dist`, with programs that differ from the installed ones.
fn pack(programs: &Path, release: &Path) {
    let name = format!("swarmd-{}-{}-linux", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    let folder = release.join(&name);
    fs::create_dir_all(&folder).unwrap();
    for program in ["swarmd", "swarmd-shim", "swarmctl"] {
        let mut bytes = fs::read(programs.join(program)).unwrap();
        bytes.extend(b"new\n");
        fs::write(folder.join(program), bytes).unwrap();
    }
    let deploy = std::path::absolute("../deploy").unwrap();
    for file in ["install.sh", "swarmd.service"] {
        fs::copy(deploy.join(file), folder.join(file)).unwrap();
    }
    local(Command::new("chmod").arg("-R").arg("a+rx").arg(&folder));
    let tar = release.join(format!("{name}.tar.xz"));
    local(
        Command::new("tar").env("XZ_OPT", "-0 -T2").arg("-C").arg(release).arg("-cJf").arg(&tar).arg(&name),
    );
    local(Command::new("sh").args(["-c", "sha256sum *.xz > SHA256SUMS"]).current_dir(release));
}
