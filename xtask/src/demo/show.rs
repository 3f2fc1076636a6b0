//! The steps of the demo. Each prints a caption and the commands that it runs, and fails if the cluster does not do what the
//! caption claims.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::requests::{self, Counts, Load};
use super::{NAME, ctl_path, scratch};
use crate::{package, program};

const ANSWER: Duration = Duration::from_secs(30);
const HEAL: Duration = Duration::from_secs(60);
const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const WORKERS: [&str; 2] = ["w1", "w2"];
const REPLICAS: usize = 6;
const PORT: u16 = 8080;
const PAGE: &str = "version {{env \"VERSION\"}} from web.{{.Task.Slot}} on {{.Node.Hostname}}\n";

struct Show {
    /// Address of each host.
    addresses: BTreeMap<String, String>,
    killed: Vec<String>,
    steps: usize,
    results: Vec<(&'static str, Duration, Option<Counts>)>,
}

pub fn run() -> Result<()> {
    let mut show = Show { addresses: BTreeMap::new(), killed: Vec::new(), steps: 0, results: Vec::new() };
    show.start_hosts()?;
    show.form_cluster()?;
    show.create_services()?;
    show.call_every_node()?;
    show.call_by_name()?;
    show.update()?;
    show.lose_worker()?;
    show.lose_leader()?;
    show.print_results();
    Ok(())
}

/// Returns the hosts whose daemons do not run.
pub fn killed_hosts() -> Result<Vec<String>> {
    let hosts = rows("m1", &format!("dev ls --name {NAME}"))?;
    let killed = hosts.iter().filter(|host| host["Role"] != "client" && host["State"] == "stopped");
    Ok(killed.map(|host| field(host, "Name")).collect())
}

impl Show {
    fn caption(&mut self, text: &str) {
        self.steps += 1;
        println!("\n== {}. {text}", self.steps);
    }

    fn start_hosts(&mut self) -> Result<()> {
        self.caption("Five hosts start: network namespaces, each with its own daemon and disk");
        let up = format!("dev up --name {NAME} --no-init");
        println!("$ swarmctl {up}");
        program::output(Command::new(ctl_path()?).args(up.split(' ')), HEAL)?;
        let hosts = rows("m1", &format!("dev ls --name {NAME}"))?;
        self.addresses = hosts.iter().map(|host| (field(host, "Name"), field(host, "Address"))).collect();
        Ok(())
    }

    fn form_cluster(&mut self) -> Result<()> {
        self.caption("m1 creates a cluster, and the others join it with a token");
        let began = Instant::now();
        typed("m1", "init")?;
        for (role, hosts) in [("manager", &MANAGERS[1..]), ("worker", &WORKERS)] {
            let token = output("m1", &format!("join-token -q {role}"))?;
            for host in hosts {
                let address = &self.addresses["m1"];
                println!("{host}$ swarmctl join --token <{role} token> {address}");
                print!("{}", output(host, &format!("join --token {} {address}", token.trim()))?);
            }
        }
        until("five nodes are ready", || {
            Ok(rows("m1", "node ls")?.iter().filter(|node| node["Status"] == "Ready").count() == 5)
        })?;
        self.results.push(("init and four joins", began.elapsed(), None));
        typed("m1", "node ls")
    }

    fn create_services(&mut self) -> Result<()> {
        self.caption("A replicated and a global service start on an overlay network");
        std::fs::create_dir_all(scratch()).with_context(|| format!("create {}", scratch().display()))?;
        std::env::set_current_dir(scratch())?;
        let busybox = package::find("busybox").context("find busybox")?;
        program::output(ctl("m1", "dev image demo.tar --busybox")?.arg(busybox), ANSWER)?;
        std::fs::write("page.html", PAGE)?;
        for line in [
            "image load -q -i demo.tar",
            "network create backend",
            "config create --template-driver golang page page.html",
        ] {
            println!("m1$ swarmctl {line}");
            output("m1", line)?;
        }
        // Removed now because the last step does not remove them with --keep.
        ["demo.tar", "page.html"].into_iter().try_for_each(std::fs::remove_file)?;
        std::env::set_current_dir("/")?;
        std::fs::remove_dir(scratch()).ok();
        let began = Instant::now();
        let web = format!(
            "service create -d --name web --replicas {REPLICAS} --network backend -p {PORT}:80 \\\n      \
             --config source=page,target=/www/index.html --env VERSION=1 --update-monitor 1s demo:1"
        );
        for line in [&web, "service create -d --name agent --mode global --network backend demo:1"] {
            println!("m1$ swarmctl {line}");
            output("m1", line)?;
        }
        self.await_running("m1", "web", REPLICAS)?;
        self.await_running("m1", "agent", MANAGERS.len() + WORKERS.len())?;
        self.results.push(("both services running", began.elapsed(), None));
        typed("m1", "service ls")
    }

    fn call_every_node(&mut self) -> Result<()> {
        self.caption("Every node accepts requests on the published port, and passes them to the tasks");
        let mut answers = BTreeSet::new();
        for host in MANAGERS.into_iter().chain(WORKERS) {
            let line = format!("wget -qO- http://{}:{PORT}", self.addresses[host]);
            let answer = self.get(host)?;
            print!("client$ {line:<38} # {host}\n{answer}");
            answers.insert(answer);
        }
        ensure!(answers.len() > 1, "one task has answered all requests");
        Ok(())
    }

    /// Returns the page that the published port of a host serves.
    fn get(&self, host: &str) -> Result<String> {
        let address = &self.addresses[host];
        output("m1", &format!("dev exec --name {NAME} client -- busybox wget -qO- http://{address}:{PORT}"))
    }

    fn call_by_name(&mut self) -> Result<()> {
        self.caption("A task of agent calls web by name, across the overlay network");
        (0..2).try_for_each(|_| typed("m1", "exec agent wget -qO- http://web"))
    }

    fn update(&mut self) -> Result<()> {
        self.caption("A rolling update replaces every task of web, under load");
        let load = self.start_load()?;
        let began = Instant::now();
        typed("m1", "service update -q --env-add VERSION=2 --update-parallelism 2 web")?;
        self.results.push(("rolling update", began.elapsed(), Some(load.stop()?)));
        let answer = self.get("m1")?;
        print!("client$ wget -qO- http://{}:{PORT}\n{answer}", self.addresses["m1"]);
        ensure!(answer.starts_with("version 2 "), "the old version still answers");
        Ok(())
    }

    fn lose_worker(&mut self) -> Result<()> {
        self.caption("A worker loses power under load, and its tasks start on other nodes");
        let (load, began) = self.kill("w1")?;
        self.await_running("m1", "web", REPLICAS)?;
        self.results.push(("worker lost, tasks replaced", began.elapsed(), Some(load.stop()?)));
        typed("m1", "service ps --filter desired-state=running web")
    }

    fn lose_leader(&mut self) -> Result<()> {
        self.caption("The leader loses power under load, and another manager takes over");
        let leader = find_leader("m1")?.context("no leader in `node ls`")?;
        let other = MANAGERS.into_iter().find(|host| *host != leader).context("no other manager")?;
        let (load, began) = self.kill(&leader)?;
        until("a new leader", || Ok(find_leader(other)?.is_some_and(|new| new != leader)))?;
        self.results.push(("leader lost, new one elected", began.elapsed(), None));
        self.await_running(other, "web", REPLICAS)?;
        self.results.push(("leader lost, tasks replaced", began.elapsed(), Some(load.stop()?)));
        typed(other, "node ls")?;
        typed(other, "service ls")
    }

    /// Kills a host while requests go through the others. Returns them and the time of the kill.
    fn kill(&mut self, host: &str) -> Result<(Load, Instant)> {
        self.killed.push(host.to_owned());
        let load = self.start_load()?;
        println!("$ swarmctl dev kill {host}");
        let began = Instant::now();
        output("m1", &format!("dev kill --name {NAME} {host}"))?;
        Ok((load, began))
    }

    fn start_load(&self) -> Result<Load> {
        let alive =
            MANAGERS.iter().chain(&WORKERS).filter(|host| !self.killed.iter().any(|killed| killed == *host));
        Load::start(&alive.map(|host| format!("{}:{PORT}", self.addresses[*host])).collect::<Vec<_>>())
    }

    fn await_running(&self, manager: &str, service: &str, count: usize) -> Result<()> {
        let runs = |task: &&Value| {
            task["DesiredState"] == "Running"
                && field(task, "CurrentState").starts_with("Running")
                && !self.killed.contains(&field(task, "Node"))
        };
        until(&format!("{count} running tasks of {service}"), || {
            Ok(rows(manager, &format!("service ps {service}"))?.iter().filter(runs).count() == count)
        })
    }

    fn print_results(&self) {
        println!("\n{:<32}{:>8}{:>10}{:>8}{:>10}", "== Measured", "time", "answered", "failed", "slowest");
        for (step, time, counts) in &self.results {
            let counts =
                counts.as_ref().map_or_else(String::new, |Counts { answered, failed, slowest_ms }| {
                    format!("{answered:>10}{failed:>8}{slowest_ms:>7} ms")
                });
            println!("{step:<32}{:>6.1} s{counts}", time.as_secs_f64());
        }
        println!(
            "The load is a new connection every {} ms, to the surviving nodes in turn. A request fails after {} s.",
            requests::INTERVAL.as_millis(),
            requests::LIMIT.as_secs()
        );
    }
}

fn find_leader(manager: &str) -> Result<Option<String>> {
    let nodes = rows(manager, "node ls")?;
    Ok(nodes.iter().find(|node| node["ManagerStatus"] == "Leader").map(|node| field(node, "Hostname")))
}

/// Returns `swarmctl` for a host, with the words of `line`, which may be continued with a backslash.
fn ctl(host: &str, line: &str) -> Result<Command> {
    let mut command = Command::new(ctl_path()?);
    command.args(["--context", &format!("dev-{NAME}@{host}")]);
    command.args(line.split_whitespace().filter(|word| *word != "\\"));
    Ok(command)
}

/// Prints a command as if it were typed on a host, and runs it.
fn typed(host: &str, line: &str) -> Result<()> {
    println!("{host}$ swarmctl {line}");
    program::show(&mut ctl(host, line)?)
}

fn output(host: &str, line: &str) -> Result<String> {
    program::output(&mut ctl(host, line)?, ANSWER)
}

fn rows(host: &str, line: &str) -> Result<Vec<Value>> {
    let text = output(host, &format!("{line} --format json"))?;
    text.lines().map(|line| serde_json::from_str(line).with_context(|| format!("read `{line}`"))).collect()
}

fn field(row: &Value, name: &str) -> String {
    row[name].as_str().unwrap_or_default().to_owned()
}

/// Polls until the condition holds. After `HEAL`, returns the last error.
fn until(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + HEAL;
    loop {
        let seen = condition();
        match seen {
            Ok(true) => return Ok(()),
            Err(error) if Instant::now() >= end => {
                return Err(error).with_context(|| format!("wait for {what}"));
            }
            Ok(false) if Instant::now() >= end => bail!("wait for {what}: not in {} s", HEAL.as_secs()),
            _ => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}
