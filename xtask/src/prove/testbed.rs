//! The machines and the package of one test, and the steps that several tests have in common.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};

use crate::architecture::Architecture;
use crate::machine::network::{NAMES, Network};
use crate::machine::qemu::Lifetime;
use crate::machine::system::System;
use crate::machine::{Machine, TRANSCRIPT, cache};
use crate::{dist, package, program};

/// An emulated CPU on a busy host misses the default heartbeats of 1 s.
pub const SLOW_HEARTBEAT: &str = "swarmctl update --dispatcher-heartbeat 10s";

pub struct Testbed {
    name: String,
    /// Holds the machines and the package. Is removed at the end.
    pub directory: PathBuf,
    pub deb: PathBuf,
    network: Network,
    keeps_failed: bool,
    began: Instant,
    step: Mutex<String>,
    /// Another run of the same test waits for this one.
    _lock: fs::File,
}

/// Returns the archive with the images of a page, `readme` or `tutorial`.
pub fn images(page: &str) -> Result<PathBuf> {
    package::install(package::MACHINES)?;
    Ok(cache::directory(&format!("images-{page}"), include_str!("image.sh"), &[page])?.join("images.tar"))
}

impl Testbed {
    /// Makes the package of the programs in a directory.
    pub fn new(
        name: &str,
        programs: &Path,
        architecture: Architecture,
        keeps_failed: bool,
    ) -> Result<Testbed> {
        let began = Instant::now();
        let directory = program::built("machines")?.join("runs").join(name.replace('/', "-"));
        let _lock = cache::lock(&directory.with_extension("lock"))?;
        let lifetime = if keeps_failed { Lifetime::Detached } else { Lifetime::Thread };
        // An earlier run may have been interrupted, or have kept its machines.
        Network::open(&directory, lifetime)?.remove()?;
        let network = Network::open(&directory, lifetime)?;
        let deb = dist::quick_deb(programs, architecture, &directory.join("package"))?;
        let (name, step) = (name.to_owned(), Mutex::default());
        Ok(Testbed { name, directory, deb, network, keeps_failed, began, step, _lock })
    }

    /// Runs the steps of a test, writes its log, and removes its machines.
    pub fn run(self, steps: impl FnOnce(&Testbed) -> Result<()>) -> Result<()> {
        let result = steps(&self);
        let mut text = fs::read_to_string(self.directory.join(TRANSCRIPT)).unwrap_or_default();
        if result.is_err() {
            text.extend(
                NAMES.iter().filter_map(|name| self.network.machine(name).ok()).map(|one| journal(&one)),
            );
        }
        let log = self.directory.with_extension("log");
        fs::write(&log, text).with_context(|| format!("write {}", log.display()))?;
        if result.is_err() && self.keeps_failed {
            println!(
                "the machines stay on until `cargo xtask machine --dir {} down`",
                self.directory.display()
            );
        } else {
            self.network.remove()?;
        }
        let step = self.step.lock().expect("no thread panics with the lock");
        result
            .map_err(|error| anyhow!("{step}\n{error:#}\nall commands, and the journals: {}", log.display()))
    }

    /// Prints the title of the step that begins. An error names the last one.
    pub fn step(&self, title: &str) {
        println!("{}: {:>4} s  {title}", self.name, self.began.elapsed().as_secs());
        *self.step.lock().expect("no thread panics with the lock") = title.to_owned();
    }

    /// Boots fresh machines with these systems, from `m1` on.
    pub fn boot<const N: usize>(&self, systems: [System; N]) -> Result<[Machine; N]> {
        self.step("boot");
        let start = |(name, system): (&&str, System)| self.network.start(name, system);
        let machines: Vec<Machine> = NAMES.iter().zip(systems).map(start).collect::<Result<_>>()?;
        for (machine, system) in machines.iter().zip(systems) {
            machine.wait_for_boot()?;
            // The properties for which these machines exist.
            machine.ok(&format!(
                "uname -mr; grep '^{}\\.' /etc/debian_version; findmnt -nt {} /; findmnt -nt cgroup2 -O nsdelegate",
                system.release,
                system.file_system.name()
            ))?;
        }
        machines.try_into().map_err(|_| anyhow!("there are at most {} machines", NAMES.len()))
    }

    pub fn install(&self, machine: &Machine) -> Result<()> {
        self.step(&format!("install the package on {}", machine.name));
        machine.install(&self.deb)?;
        machine.until_ok("systemctl is-active swarmd").map(drop)
    }

    pub fn self_test(&self, machine: &Machine) -> Result<()> {
        self.step(&format!("run the self-test on {}", machine.name));
        machine.ok("SWARM_TEST_SLOWNESS=4 swarmd --self-test").map(drop)
    }

    /// Loads the images of a page, in place of a registry.
    pub fn load_images(&self, machine: &Machine, page: &str) -> Result<()> {
        self.step(&format!("load the images on {}", machine.name));
        let file = machine.put(&images(page)?)?;
        machine.ok(&format!("swarmctl load -i {file}; rm {file}")).map(drop)
    }

    /// Makes a cluster of a manager, `m1`, and a worker, with the service `web`: nginx on each node, at port 8080.
    pub fn serve_on_both(&self, manager: &Machine, worker: &Machine) -> Result<()> {
        on_each([manager, worker], |machine| self.load_images(machine, "readme"))?;
        self.step("create a cluster and a global service");
        manager.ok(&format!("swarmctl init --advertise-addr 192.0.2.1; {SLOW_HEARTBEAT}"))?;
        let token = manager.ok("swarmctl join-token -q worker")?;
        worker.ok(&format!("swarmctl join --token {} 192.0.2.1:2377", token.trim()))?;
        manager.ok(
            "swarmctl service create -d --no-resolve-image --name web --mode global -p 8080:80 nginx:1",
        )?;
        [manager, worker].into_iter().try_for_each(until_both_tasks_respond)
    }
}

/// Does the same on several machines at the same time.
pub fn on_each<const N: usize>(
    machines: [&Machine; N],
    action: impl Fn(&Machine) -> Result<()> + Sync,
) -> Result<()> {
    std::thread::scope(|scope| {
        let threads = machines.map(|machine| scope.spawn(|| action(machine)));
        threads.into_iter().try_for_each(|thread| thread.join().expect("an action returns its errors"))
    })
}

/// Waits until the port 8080 of a machine leads to two tasks of nginx.
pub fn until_both_tasks_respond(machine: &Machine) -> Result<()> {
    let request = "curl -fsS -m 20 http://127.0.0.1:8080";
    let script =
        format!("for n in 1 2 3 4 5 6; do {request}; done > hosts; test $(sort -u hosts | wc -l) = 2");
    machine.until_ok(&script).map(drop)
}

/// Sends requests to the port 8080 of a machine before, during and after an action. Fails if one of them fails.
pub fn under_requests(machine: &Machine, action: impl FnOnce() -> Result<()>) -> Result<()> {
    machine.ok("rm -f stop; : > responses; : > failures
        systemd-run -q -d -u requests -p RuntimeMaxSec=1h sh -c 'until test -e stop; do
            curl -fsS -m 20 http://127.0.0.1:8080 >> responses 2>> failures || date >> failures; sleep 0.3
        done'")?;
    let until_more = |more: usize| {
        let count = "cat responses failures | wc -l";
        let before: usize = machine.ok(count)?.trim().parse().context("count the requests")?;
        machine.until_ok(&format!("test $({count}) -ge {}", before + more))
    };
    until_more(3)?;
    action()?;
    until_more(20)?;
    machine.until_ok("touch stop; ! systemctl is-active requests")?;
    let (responses, failures) = (machine.ok("wc -l < responses")?, machine.ok("cat failures")?);
    ensure!(failures.is_empty(), "{} requests succeeded, and these failed:\n{failures}", responses.trim());
    Ok(())
}

/// Returns the console and the journal of a machine, for the log of a failed test.
fn journal(machine: &Machine) -> String {
    let journal = machine.run("journalctl --no-pager -n 2000 -o short-precise");
    let journal = journal.map_or_else(|error| format!("{error:#}"), |output| output.to_string());
    format!("\n{}\nthe journal of {}:\n{journal}", machine.console(), machine.name)
}
