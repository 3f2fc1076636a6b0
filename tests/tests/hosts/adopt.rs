//! `swarmctl adopt` with a running Docker swarm on the same three hosts: over and back, with a kill at each step.
//!
//! Docker needs IPVS for its virtual addresses, which not every kernel has. Clients therefore reach its tasks at host ports.

mod dockerd;
mod firewall;
mod load;
mod node_calls;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use swarm_tests::hosts::{Hosts, Said as Output, run, until, until_in, words};

use dockerd::{Dockerds, HOSTS};
use load::Database;

const RECORDED: &str = "../ctl/host/src/adopt/docker-28.json";
/// Rows of about 1 kB.
const ROWS: u64 = 900_000;
const PASSWORD: &str = "password-3f9c1e7a";
/// Files of the secrets. One is binary and ends with blanks.
const SECRETS: [(&str, &[u8]); 4] = [
    ("password", PASSWORD.as_bytes()),
    ("api-key", b"key-5b2d8a64\0\xff\x01\r\n \n"),
    ("report-token", b"token-77c0e1d2"),
    ("spare", b"spare-90aa41fe"),
];

/// Returns the directory of Debian's Postgres programs.
fn postgres() -> PathBuf {
    let versions =
        std::fs::read_dir("/usr/lib/postgresql").unwrap().map(|entry| entry.unwrap().path().join("bin"));
    versions.filter(|bin| bin.join("postgres").exists()).max().expect("install the package postgresql")
}

struct Site<'a> {
    hosts: &'a Hosts,
    docker: Dockerds,
}

/// A registry on the loopback address of w2.
struct Registry(Child);

impl Registry {
    fn start(hosts: &Hosts) -> Registry {
        let (file, root) = (hosts.scratch().join("registry.yml"), hosts.scratch().join("registry"));
        let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", root.display());
        std::fs::write(&file, format!("version: 0.1\n{storage}\nhttp: {{addr: '127.0.0.1:5000'}}\n"))
            .unwrap();
        let argv = [swarm_sys::testing::program("docker-registry").into(), "serve".into(), file.into()];
        let mut command = hosts.cluster.command("w2", &argv).unwrap();
        let registry = Registry(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        until("the registry responds", || {
            hosts.sh("w2", "busybox wget -qO- http://127.0.0.1:5000/v2/").code == 0
        });
        registry
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).ok();
    }
}

/// `UPDATE_EXPECT=1` also replaces the recorded answers.
#[test]
#[ignore = "a long form: cargo xtask prove adopt/hosts"]
fn stacks_move_from_docker_and_back() {
    let hosts = Hosts::bare(1, 2);
    let site = Site { hosts: &hosts, docker: Dockerds::start(&hosts) };
    let database = Database::new(&hosts, PASSWORD);
    site.fill(&database);
    let original = site.specs();
    site.a_dry_run_needs_no_cluster();
    site.the_cluster_is_created_on_free_ports();
    site.problems_are_found_before_anything_stops();
    site.a_failed_deploy_returns_to_docker();
    assert_eq!(site.specs(), original);
    site.a_failed_deploy_with_data_stays();
    let original = site.specs();

    let mut stopped_at = Instant::now();
    database.under_load(|| stopped_at = site.the_move_is_killed_at_each_step());
    let untouched = site.digest_of_old_data();
    database.has_all_rows();
    site.the_shop_works();
    site.the_way_back_is_killed_at_each_step(&untouched);
    database.has_rows_until(stopped_at);
    assert_eq!(site.specs(), original);

    let pause = database.under_load(|| drop(site.ok("shop front")));
    println!("the database paused for {:.1} s", pause.as_secs_f64());
    database.has_all_rows();
    site.the_shop_works();
    site.the_original_file_still_fits();
    site.data_stays_on_its_hosts();
    site.secrets_arrive_and_leave_no_trace();
    site.a_stack_in_both_clusters_is_reported();
    site.the_way_back_needs_no_cluster();
    drop(site);
    hosts.cluster.start("m1").unwrap();
    hosts.end();
}

impl Site<'_> {
    fn command(&self, line: &str) -> Command {
        let program = PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap()).join("swarmctl");
        let (socket, files) = (self.docker.socket(), self.hosts.scratch().join("stacks"));
        let line = format!(
            "{} adopt --docker-socket {} -o {} {line}",
            program.display(),
            socket.display(),
            files.display()
        );
        let argv: Vec<OsString> = words(&line).into_iter().map(Into::into).collect();
        let mut command = self.hosts.cluster.command("m1", &argv).unwrap();
        command.env("SWARM_CONFIG_DIR", self.hosts.scratch().join("config")).stdin(Stdio::null());
        command
    }

    fn adopt(&self, line: &str) -> Output {
        let result = run(self.command(line), Duration::from_secs(600));
        println!("$ swarmctl adopt {line}\n{result}");
        assert!(SECRETS.iter().all(|(_, secret)| !result.to_string().contains(marker(secret))));
        result
    }

    fn ok(&self, line: &str) -> Output {
        let result = self.adopt(line);
        assert_eq!(result.code, 0);
        result
    }

    fn refused(&self, line: &str, why: &str) {
        let result = self.adopt(line);
        assert!(result.code == 1 && result.err.contains(why), "not refused with `{why}`");
    }

    /// Calls `fault` with the command's process ID when it has printed the beginning of a step. Returns its later messages.
    fn disturb(&self, line: &str, step: &str, fault: impl FnOnce(u32)) -> String {
        let mut child = self.command(line).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let mut lines = lines.map(Result::unwrap).inspect(|line| println!("  {line}"));
        assert!(lines.any(|line| line.starts_with(step)), "adopt {line} ended before `{step}`");
        fault(child.id());
        let rest: Vec<String> = lines.collect();
        println!("fault at `{step}`: {}", child.wait().unwrap());
        rest.join("\n")
    }

    fn kill_at(&self, line: &str, step: &str, delay_ms: u64, signal: &str) {
        self.disturb(line, step, |pid| {
            std::thread::sleep(Duration::from_millis(delay_ms));
            assert!(Command::new("kill").args([signal, &pid.to_string()]).status().unwrap().success());
        });
    }

    fn fill(&self, database: &Database<'_>) {
        let directory = self.hosts.scratch();
        std::fs::create_dir(directory.join("stacks")).unwrap();
        std::fs::rename(self.hosts.image_file("demo:1"), directory.join("demo.tar")).unwrap();
        SECRETS.iter().for_each(|(name, content)| std::fs::write(directory.join(name), content).unwrap());
        for file in ["shop.yaml", "front.yaml", "tools.yaml", "setup.sh"] {
            std::fs::copy(format!("tests/hosts/adopt/{file}"), directory.join(file)).unwrap();
        }
        let _registry = Registry::start(self.hosts);
        let mut setup = Command::new("sh");
        setup
            .arg("setup.sh")
            .arg(postgres())
            .current_dir(directory)
            .env("DOCKER_CONFIG", directory.join("client"));
        let result = run(setup, Duration::from_secs(300));
        assert_eq!(result.code, 0, "{result}");
        SECRETS.iter().for_each(|(name, _)| std::fs::remove_file(directory.join(name)).unwrap());
        until_in(Duration::from_secs(180), "Docker runs all tasks", || {
            let replicas = self.docker.ok("m1", "service ls --format {{.Replicas}}");
            replicas
                .lines()
                .all(|line| line.split_once('/').is_some_and(|(running, wanted)| running == wanted))
        });
        for (service, path) in [
            ("front_proxy", "/cache"),
            ("tools_files", "/notes"),
            ("tools_queue.1", "/queue"),
            ("tools_queue.2", "/queue"),
        ] {
            for (host, id) in self.docker.containers(service) {
                self.docker.ok(host, &format!("exec {id} sh -c 'echo {service} {host} > {path}/origin'"));
            }
        }
        database.query(&format!(
            "create table confirmed (id bigint); create table bulk (id int primary key, n int, filler text); \
             insert into bulk select i, 0, repeat(md5(i::text), 32) from generate_series(1, {ROWS}) i"
        ));
        assert!(
            database.query("select pg_database_size('postgres')").parse::<u64>().unwrap() > 1_000_000_000
        );
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(RECORDED, format!("{}\n", self.docker.answers())).unwrap();
        }
    }

    /// Returns the specs of Docker's services by name.
    fn specs(&self) -> BTreeMap<String, Value> {
        let services = self.docker.get("m1", "/services");
        let entry =
            |service: &Value| (service["Spec"]["Name"].as_str().unwrap().to_owned(), service["Spec"].clone());
        services.as_array().unwrap().iter().map(entry).collect()
    }

    fn a_dry_run_needs_no_cluster(&self) {
        let versions = || self.docker.ok("m1", "service inspect -f {{.Version.Index}} shop_db front_proxy");
        let before = versions();
        assert!(self.ok("--dry-run").out.contains("front, shop: run `swarmctl adopt front shop`"));
        let report: Value = serde_json::from_str(&self.ok("--dry-run --format json").out).unwrap();
        let groups: Vec<String> =
            report["Groups"].as_array().unwrap().iter().map(|group| group["Stacks"].to_string()).collect();
        assert_eq!(groups, [r#"["fragile"]"#, r#"["front","shop"]"#, r#"["metrics"]"#, r#"["tools"]"#]);
        assert_eq!(versions(), before);
    }

    fn the_cluster_is_created_on_free_ports(&self) {
        let (h, flags) = (self.hosts, "--listen-addr 0.0.0.0:2378 --data-path-port 4800");
        let address = h.address("m1").replace(":2377", "");
        h.refused("m1", &format!("init --advertise-addr {address}"), flags);
        h.refused(
            "m1",
            &format!("init --advertise-addr {address} --listen-addr 0.0.0.0:2378"),
            "use --data-path-port 4800",
        );
        h.init("m1", &format!("{flags} --dispatcher-heartbeat 5s"));
        let join = format!("join --token {} {address}:2378", h.token("m1", "worker"));
        h.ok("w1", &join);
        h.until_node("m1", "w1", "Status", "Ready");
        self.refused(
            "shop front",
            "host w2 has tasks or data of these services, but it is not a node of this cluster",
        );
        h.ok("w2", &join);
        h.until_node("m1", "w2", "Status", "Ready");
    }

    fn problems_are_found_before_anything_stops(&self) {
        let before = self.docker.containers("");
        self.refused("shop", "network edge is shared by front, shop, which must move together: add front");
        self.refused("tools", "volume tools_reports: no task uses it, and it has data on w1, w2");
        self.refused("shop_db", "part of stack shop");
        assert_eq!(self.adopt("--dry-run").code, 1);
        assert_eq!(self.docker.containers(""), before);
        assert!(
            self.hosts.rows("m1", "service ls").is_empty() && self.hosts.rows("m1", "secret ls").is_empty()
        );
    }

    fn a_failed_deploy_returns_to_docker(&self) {
        let result = self.adopt("--start-timeout 5s fragile");
        assert!(
            result.code == 1
                && result.err.contains("the services run in Docker")
                && result.out.contains("wrong node")
        );
        assert!(self.hosts.rows("m1", "service ls").is_empty());
        self.until_page("m1", 8081, "");
    }

    /// The same service with a volume.
    fn a_failed_deploy_with_data_stays(&self) {
        let h = self.hosts;
        self.docker
            .ok("m1", "service update -q --no-resolve-image --mount-add src=fragile_data,dst=/data fragile");
        let result = self.adopt("--start-timeout 5s fragile");
        assert!(result.code == 1 && result.err.contains("The services stay in this cluster"));
        assert_eq!((h.rows("m1", "service ls").len(), self.docker.containers("fragile")), (1, vec![]));
        h.ok("m1", "service rm fragile");
        self.refused("fragile", "whose volumes have the newer data");
        self.ok("--back fragile");
        assert_eq!(h.info("m1")["Swarm"]["Cluster"]["Adoption"], Value::Null);
        self.docker.ok("m1", "service update -q --no-resolve-image --mount-rm /data fragile");
    }

    fn a_stack_in_both_clusters_is_reported(&self) {
        let has_finding = || self.hosts.ctl("m1", "check").out.contains("front runs in both clusters");
        assert!(!has_finding());
        // Without the port, which Docker could not bind.
        let file = self.hosts.scratch().join("again.yaml");
        std::fs::write(&file, "services: {more: {image: 'demo:1'}}").unwrap();
        self.docker
            .ok("m1", &format!("stack deploy --detach --resolve-image never -c {} front", file.display()));
        until("check reports the stack", has_finding);
    }

    /// Returns a time between the last stop of Docker's database and the start of the new one.
    fn the_move_is_killed_at_each_step(&self) -> Instant {
        let names = "shop front";
        for (step, delay) in [
            ("Copying node labels", 0),
            ("Copying secrets", 700),
            ("Copying image postgres", 500),
            ("Copying volume shop_data", 2000),
        ] {
            self.kill_at(names, step, delay, "-KILL");
            assert_eq!(self.docker.containers("shop_db").len(), 1);
        }
        // An interrupt starts the old services again, and they accept further rows.
        self.kill_at(names, "Stopping the services in Docker", 1500, "-INT");
        assert_eq!(self.docker.containers("shop_db").len(), 1);
        let output = self
            .disturb(names, "Copying the last changes", |_| self.hosts.cluster.kill_daemon("w1").unwrap());
        assert!(output.ends_with("the services run in Docker."));
        self.hosts.cluster.start("w1").unwrap();
        until("w1 is back", || self.adopt("--dry-run shop front").code == 0);
        self.kill_at(names, "Stopping the services in Docker", 150, "-KILL");
        self.kill_at(names, "Copying the last changes", 0, "-KILL");
        assert_eq!(self.docker.containers("shop_"), []);
        std::thread::sleep(Duration::from_secs(3));
        let stopped_at = Instant::now();
        self.kill_at(names, "Deploying the services", 1000, "-KILL");
        self.ok(names);
        assert!(self.ok(names).out.contains("Adopted shop"));
        assert_eq!((self.docker.containers("shop_"), self.docker.containers("front_")), (vec![], vec![]));
        stopped_at
    }

    fn digest_of_old_data(&self) -> String {
        let directory = self.docker.volume("w1", "shop_data");
        let listed = self
            .hosts
            .sh("w1", &format!("find {} -printf '%p %s %T@ %C@\\n' | sort | sha256sum", directory.display()));
        assert_eq!((listed.code, listed.err.as_str()), (0, ""));
        listed.out
    }

    fn the_way_back_is_killed_at_each_step(&self, untouched: &str) {
        self.refused("--back shop", "must move together: add front");
        self.kill_at("--back shop front", "Stopping the services in this cluster", 300, "-KILL");
        until("the services are removed", || self.hosts.rows("m1", "service ls").is_empty());
        self.refused("shop front", "whose volumes have the newer data");
        assert_eq!(self.digest_of_old_data(), untouched);
        self.kill_at("--back shop front", "Starting the services in Docker", 0, "-KILL");
        assert!(HOSTS.iter().all(|host| self.hosts.live_containers(host).is_empty()));
        self.ok("--back shop front");
        self.until_page("w2", 8080, "");
    }

    fn until_page(&self, host: &str, port: u16, text: &str) {
        let url = format!("http://{}/", self.hosts.address(host).replace(":2377", &format!(":{port}")));
        until(&url, || {
            let page = self.hosts.sh("client", &format!("busybox timeout 3 busybox wget -qO- {url}"));
            page.code == 0 && page.out.contains(text)
        });
    }

    fn the_shop_works(&self) {
        let h = self.hosts;
        assert_eq!(h.until_running("m1", "shop_db", 1)[0].node, "w1");
        assert_eq!(h.ok("m1", "exec shop_web sh -c 'echo $PRICE'"), "$5\n");
        for task in h.until_running("m1", "front_proxy", 3) {
            assert_eq!(
                h.ok("m1", &format!("exec {} cat /cache/origin", task.id)),
                format!("front_proxy {}\n", task.node)
            );
            assert_eq!(h.ok("m1", &format!("exec {} wget -qO- http://shop_web/", task.id)), "the shop\n");
            self.until_page(&task.node, 8080, "");
        }
        assert_eq!(h.inspect("m1", "network inspect edge")["IPAM"]["Config"][0]["Subnet"], "10.77.0.0/24");
        for stack in ["shop", "front"] {
            let file = h.scratch().join(format!("stacks/{stack}.stack.yaml"));
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            let before = h.ok("m1", &format!("stack ps -q {stack}"));
            h.ok("m1", &format!("stack deploy --prune -c {} {stack}", file.display()));
            assert_eq!(h.ok("m1", &format!("stack ps -q {stack}")), before, "the file replaces no task");
        }
    }

    fn the_original_file_still_fits(&self) {
        let file = self.hosts.scratch().join("front.yaml");
        let result = self.hosts.ctl("m1", &format!("stack diff -c {} front", file.display()));
        assert_eq!((result.code, result.out.as_str(), result.err.as_str()), (0, "nothing to change\n", ""));
    }

    fn data_stays_on_its_hosts(&self) {
        let h = self.hosts;
        let port = self.docker.get("m1", "/services/tools_files")["Endpoint"]["Ports"][0]["PublishedPort"]
            .as_u64()
            .unwrap();
        let hosts_in_docker = || {
            ["tools_files", "tools_queue.1", "tools_queue.2"].map(|name| self.docker.containers(name)[0].0)
        };
        let before = hosts_in_docker();
        let line = "tools metrics --volume-from tools_reports=w2";
        let image = || {
            h.inspect("m1", "service inspect metrics")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
                .to_string()
        };
        self.ok(line);
        assert!(image().contains("/metrics:adopted-"), "the registry is down: {}", image());
        let file = std::fs::read_to_string(h.scratch().join("stacks/metrics.stack.yaml")).unwrap();
        assert!(file.contains("/metrics:1"), "{file}");
        assert!(self.ok("--back tools metrics").err.contains("Later writes stay behind"));
        assert_eq!(hosts_in_docker(), before);
        let _registry = Registry::start(h);
        self.ok(line);
        assert!(image().contains("/metrics:1@sha256:"), "{}", image());
        assert_eq!(
            h.ok("m1", "exec tools_files cat /notes/origin /files/readme"),
            format!("tools_files {}\na file of the host\n", before[0])
        );
        self.until_page("w1", port.try_into().unwrap(), "");
        self.until_page("w2", 9100, "");
        for slot in [1, 2] {
            assert_eq!(
                h.ok("m1", &format!("exec tools_queue.{slot} cat /queue/origin")),
                format!("tools_queue.{slot} {}\n", before[slot])
            );
        }
        self.the_original_file_deploys(before[0]);
        self.until_page("w1", port.try_into().unwrap(), "");
        h.ok("m1", "service scale tools_report=1");
        assert_eq!(h.ok("m1", "exec tools_report cat /reports/origin"), "w2\n");
    }

    /// The team's own file has none of the constraints that the move has added. `host`: that of `tools_files`.
    fn the_original_file_deploys(&self, host: &str) {
        let (h, (name, content)) = (self.hosts, SECRETS[2]);
        std::fs::write(h.scratch().join(name), content).unwrap();
        let mut deploy =
            h.ctl_command("m1", &format!("stack deploy -c {}/tools.yaml tools", h.scratch().display()));
        deploy.env("PWD", h.scratch());
        let result = run(deploy, Duration::from_secs(120));
        println!("{result}");
        assert_eq!(result.code, 0);
        std::fs::remove_file(h.scratch().join(name)).unwrap();
        h.ok("m1", "service restart tools_files");
        assert_eq!(h.ok("m1", "exec tools_files cat /notes/origin"), format!("tools_files {host}\n"));
    }

    fn the_way_back_needs_no_cluster(&self) {
        self.hosts.ok("m1", "service rm metrics");
        self.hosts.cluster.kill_daemon("m1").unwrap();
        self.refused("--back metrics", "--docker-only");
        self.ok("--back --docker-only metrics");
        assert_eq!(self.docker.containers("metrics").len(), 1);
    }

    fn secrets_arrive_and_leave_no_trace(&self) {
        let h = self.hosts;
        h.ok("m1", "service create --name reader --secret shop_password --secret api-key --secret tools_report-token --secret spare demo:1");
        let mut patterns = String::new();
        for (name, content) in SECRETS {
            let read = h
                .ctl_command("m1", &format!("exec reader sh -c 'cat /run/secrets/*{name}'"))
                .output()
                .unwrap();
            assert_eq!(read.stdout, content, "{name}");
            patterns += &format!(" -e {}", marker(content));
        }
        assert_eq!(self.docker.ok("m1", "service ls -q --filter name=swarmd-adopt"), "");
        let states = HOSTS
            .map(|host| format!("{} {}", h.cluster.state_dir(host).display(), h.cluster.log(host).display()));
        // On the host `client`, the memory of tasks is not mounted.
        let found = h.sh(
            "client",
            &format!("grep -rlsaF -D skip{patterns} {} {}", h.scratch().display(), states.join(" ")),
        );
        assert_eq!((found.code, found.out.as_str()), (1, ""));
    }
}

/// Returns the beginning of a secret, which is text.
fn marker(secret: &[u8]) -> &str {
    std::str::from_utf8(&secret[..12]).unwrap()
}
