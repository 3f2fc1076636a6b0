//! Installation: the install script, the systemd unit, and `swarmctl dev`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use swarm_tests::hosts::{unique_name, until};

fn programs() -> PathBuf {
    PathBuf::from(std::env::var_os("SWARM_BIN_DIR").expect("cargo xtask test sets SWARM_BIN_DIR"))
}

/// Runs a command, which must succeed if `good`, otherwise fail. Returns both output streams.
fn run(command: &mut Command, good: bool) -> String {
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert_eq!(output.status.success(), good, "{command:?}\n{text}");
    text
}

#[test]
fn the_install_script_installs_and_removes() {
    let root = tempfile::tempdir().unwrap();
    let deploy = std::path::absolute("../deploy").unwrap();
    let script = |words: &[&str], from: &Path, good| {
        let mut command = Command::new(deploy.join("install.sh"));
        run(command.args(words).arg("--from").arg(from).env("DESTDIR", root.path()), good)
    };
    let said = script(&[], root.path(), false);
    assert!(said.contains("swarmd is missing"), "{said}");
    assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0, "nothing half-done");

    script(&[], &programs(), true);
    let unit = root.path().join("etc/systemd/system/swarmd.service");
    let unit = std::fs::read_to_string(unit).unwrap();
    let key = |name: &str| {
        let mut lines = unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        lines.next().unwrap_or_else(|| panic!("the unit has no {name}")).to_owned()
    };
    assert_eq!(key("KillMode"), "process", "containers survive a restart of the daemon");
    assert_eq!(
        (key("Restart"), key("Type"), key("Delegate")),
        ("always".into(), "notify".into(), "yes".into())
    );
    let start = key("ExecStart");
    let (daemon, options) = start.split_once(' ').unwrap();
    assert_eq!(options, "$SWARMD_OPTIONS", "of /etc/default/swarmd");
    for program in [daemon, "/usr/local/bin/swarmd-shim", "/usr/local/bin/swarmctl"] {
        let file = root.path().join(program.trim_start_matches('/'));
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o755, "{program}");
        run(Command::new(file).arg("--version"), true);
    }

    let said = run(Command::new(programs().join("swarmd")).arg("--check-host"), true);
    assert!(said.contains("everything that swarmd needs"), "{said}");

    let setting = root.path().join("etc/systemd/system/swarmd.service.d/docker-socket.conf");
    assert!(!setting.exists());
    script(&["--docker-socket", "/run/docker.sock"], &programs(), true);
    // An upgrade keeps the setting.
    script(&[], &programs(), true);
    let text = std::fs::read_to_string(&setting).unwrap();
    assert!(text.contains("\nEnvironment=\"SWARMD_DOCKER_SOCKET=/run/docker.sock\"\n"), "{text}");

    script(&["--uninstall"], &programs(), true);
    assert_eq!(files(root.path()), BTreeSet::new());
}

/// Packages have one program by two names, and a plain build makes two.
#[test]
fn the_install_script_replaces_one_program_by_two_and_back() {
    let work = tempfile::tempdir().unwrap();
    let root = work.path().join("root");
    let make = |kind: &str, names: &[&str]| {
        let folder = work.path().join(kind);
        std::fs::create_dir(&folder).unwrap();
        for name in names {
            std::fs::write(folder.join(name), format!("#!/bin/sh\necho {kind}: {name}\n")).unwrap();
            std::fs::set_permissions(folder.join(name), PermissionsExt::from_mode(0o755)).unwrap();
        }
        folder
    };
    let one = make("one", &["swarmd", "swarmd-shim"]);
    symlink("swarmd", one.join("swarmctl")).unwrap();
    let two = make("two", &["swarmd", "swarmd-shim", "swarmctl"]);
    for (from, daemon, client) in [
        (&one, "one: swarmd\n", "one: swarmd\n"),
        (&two, "two: swarmd\n", "two: swarmctl\n"),
        (&one, "one: swarmd\n", "one: swarmd\n"),
    ] {
        let script = std::path::absolute("../deploy/install.sh").unwrap();
        run(Command::new("sh").arg(script).arg("--from").arg(from).env("DESTDIR", &root), true);
        let says = |name| run(&mut Command::new(root.join("usr/local/bin").join(name)), true);
        assert_eq!((says("swarmd"), says("swarmctl")), (daemon.to_owned(), client.to_owned()));
    }
}

/// Server for the files of a folder, ended when dropped.
struct WebServer(Child, String);

impl WebServer {
    fn start(folder: &Path) -> WebServer {
        let mut python = Command::new("python3");
        python.args(["-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--directory"]).arg(folder);
        let mut server = python.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(server.stdout.take().unwrap()).read_line(&mut line).unwrap();
        // Serving HTTP on 127.0.0.1 port 41234 (http://127.0.0.1:41234/) ...
        let url = line.split(['(', ')']).nth(1).unwrap().to_owned();
        WebServer(server, url)
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Returns the files and links below a folder.
fn files(root: &Path) -> BTreeSet<String> {
    let listed = run(Command::new("find").arg(root).args(["!", "-type", "d", "-printf", "%P\n"]), true);
    listed.lines().map(str::to_owned).collect()
}

/// Makes a folder with the programs of the tests as packages have them: `swarmctl` is a link to `swarmd`.
fn packed_programs(work: &Path) -> PathBuf {
    let folder = work.join("programs");
    std::fs::create_dir(&folder).unwrap();
    symlink(programs().join("swarm-multicall"), folder.join("swarmd")).unwrap();
    symlink(programs().join("swarmd-shim"), folder.join("swarmd-shim")).unwrap();
    symlink("swarmd", folder.join("swarmctl")).unwrap();
    folder
}

/// `cargo xtask dist` with the programs of the tests.
#[test]
fn packages_and_the_script_install_the_same() {
    let work = tempfile::tempdir().unwrap();
    let dist = work.path().join("dist");
    let server = WebServer::start(&dist);
    let mut xtask = Command::new(programs().join("xtask"));
    xtask.args(["dist", "--quick", "--url", &server.1, "--programs"]).arg(packed_programs(work.path()));
    run(xtask.arg("--out").arg(&dist), true);
    // The version goes on with the time and the commit of the build.
    let package = |start: &str, end: String| {
        let start = format!("{start}{}", env!("CARGO_PKG_VERSION"));
        let mut names = std::fs::read_dir(&dist).unwrap().map(|entry| entry.unwrap().file_name());
        let fits = |name: &str| name.starts_with(&start) && name.ends_with(&end);
        dist.join(names.find(|name| name.to_str().is_some_and(fits)).expect("the package was made"))
    };
    let archive = package("swarmd-", format!("-{}-linux.tar.xz", std::env::consts::ARCH));

    // Read from a pipe, as by `curl URL/install.sh | sh`.
    let root = work.path().join("root");
    let install = |words: &[&str], good| {
        let script = File::open(dist.join("install.sh")).unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-s", "--"]).args(words).current_dir(work.path());
        run(shell.stdin(script).env("DESTDIR", &root), good)
    };
    let whole = std::fs::read(&archive).unwrap();
    std::fs::write(&archive, &whole[..whole.len() / 2]).unwrap();
    let said = install(&[], false);
    assert!(said.contains("the download is incomplete") && !root.exists(), "{said}");
    std::fs::write(&archive, whole).unwrap();
    install(&[], true);
    install(&[], true);
    let by_script = files(&root);
    for file in [
        "bin/swarmd",
        "share/man/man1/swarmctl-service-create.1.gz",
        "share/zsh/site-functions/_swarmctl",
        "share/swarmd/proto/control.proto",
    ] {
        assert!(by_script.contains(&format!("usr/local/{file}")), "{file}: {by_script:?}");
    }
    let link = std::fs::read_link(root.join("usr/local/bin/swarmctl")).unwrap();
    assert_eq!(link, Path::new("swarmd"), "one program by two names");
    install(&["--uninstall"], true);
    assert_eq!(files(&root), BTreeSet::new());

    let unpacked = work.path().join("deb");
    let deb = package("swarmd_", ".deb".into());
    run(Command::new("dpkg-deb").arg("-x").arg(deb).arg(&unpacked), true);
    let by_package = files(&unpacked);
    for file in by_script.iter().filter_map(|file| file.strip_prefix("usr/local/")) {
        let file = format!("usr/{}", file.replace("zsh/site-functions", "zsh/vendor-completions"));
        assert!(by_package.contains(&file), "{file}: {by_package:?}");
    }
    let unit = std::fs::read_to_string(unpacked.join("lib/systemd/system/swarmd.service")).unwrap();
    assert!(unit.contains("\nExecStart=/usr/bin/swarmd "), "{unit}");
    let rpm = package("swarmd-", format!(".{}.rpm", std::env::consts::ARCH));
    let listed = run(Command::new("rpm").args(["-qpl", "--dbpath"]).arg(work.path()).arg(rpm), true);
    assert!(
        listed.contains("/usr/bin/swarmd-shim\n") && listed.contains("/etc/default/swarmd\n"),
        "{listed}"
    );
    on_a_fresh_debian(&dist);
}

/// Installs, upgrades and removes the `.deb` where systemd is process 1.
fn on_a_fresh_debian(dist: &Path) {
    let steps = std::path::absolute("../deploy/package/test/packages.sh").unwrap();
    let mut command = Command::new("sh");
    command.arg(steps).arg(dist).env("CARGO_TARGET_DIR", programs().parent().unwrap());
    let printed = run(&mut command, true);
    assert!(printed.contains("all is well"), "{printed}");
}

/// User of `swarmctl dev` with a configuration directory of their own.
struct Person {
    name: String,
    home: tempfile::TempDir,
}

impl Person {
    fn try_swarmctl(&self, words: &[&str], good: bool) -> String {
        let mut command = Command::new(programs().join("swarmctl"));
        command.args(words).env("SWARM_CONFIG_DIR", self.home.path());
        run(command.env_remove("SWARM_CONTEXT").env_remove("SWARM_HOST"), good)
    }

    fn swarmctl(&self, line: &str) -> String {
        self.try_swarmctl(&line.split(' ').collect::<Vec<_>>(), true)
    }

    fn states(&self) -> Vec<(String, String)> {
        let rows = self.swarmctl(&format!("dev ls --name {} --format json", self.name));
        let row = |line: &str| -> Value { serde_json::from_str(line).unwrap() };
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        rows.lines().map(row).map(|row| (text(&row["Name"]), text(&row["State"]))).collect()
    }

    fn state(&self, host: &str) -> String {
        self.states().into_iter().find(|(name, _)| name == host).unwrap().1
    }
}

impl Drop for Person {
    fn drop(&mut self) {
        // Cleans up after a failure too; the test itself also runs `down` and checks its output.
        self.try_swarmctl(&["dev", "down", "--name", &self.name], true);
    }
}

#[test]
fn dev_clusters_from_the_command_line() {
    let person = Person { name: unique_name(), home: tempfile::tempdir().unwrap() };
    let name = person.name.clone();
    let said = person.swarmctl(&format!("dev up --managers 1 --workers 1 --name {name}"));
    assert!(said.contains(&format!("context dev-{name} is selected")), "{said}");
    let nodes = person.swarmctl("node ls");
    assert!(nodes.contains("m1") && nodes.contains("w1"), "plain commands work at once: {nodes}");
    let hosts: Vec<_> = person.states().into_iter().map(|(name, _)| name).collect();
    assert_eq!(hosts, ["m1", "w1", "client"]);
    let info = person.swarmctl(&format!("--context dev-{name}@w1 info --format json"));
    let info: Value = serde_json::from_str(&info).unwrap();
    assert_eq!((&info["Name"], &info["Swarm"]["ControlAvailable"]), (&"w1".into(), &false.into()));

    let usual = person.state("w1");
    for (harm, cure) in [("pause", "resume"), ("cut", "heal"), ("kill", "start")] {
        person.swarmctl(&format!("dev {harm} w1"));
        assert_ne!(person.state("w1"), usual, "after {harm}");
        person.swarmctl(&format!("dev {cure} w1"));
        assert_eq!(person.state("w1"), usual, "after {cure}");
    }
    until("ready again", || person.swarmctl("node ls --filter name=w1").contains("Ready"));
    let address = person.swarmctl("dev exec m1 -- ip -4 -o address show dev eth0");
    assert!(address.contains("172.28."), "{address}");
    assert!(person.try_swarmctl(&["dev", "kill", "w9"], false).contains("w9"));

    person.swarmctl("dev down");
    assert!(!person.swarmctl("context ls").contains(&name));
    assert!(!Path::new("/var/lib/swarm-dev").join(&name).exists());
}
