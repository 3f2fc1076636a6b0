//! Many nodes on slow links get an image from each other, while one of them loses its power.

use std::fs::{self, File};
use std::io::Read;
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, PATIENCE, poll, until_in};

use crate::images::registry;
use crate::slow_link::slow_down;

/// Size of the trial.
struct Size {
    /// Nodes that need the image, the leader among them.
    nodes: usize,
    image_bytes: u64,
    /// Rate of each link, in each direction.
    bytes_per_second: u64,
    /// True if the time is compared with that of one node, which needs an idle machine.
    is_timed: bool,
}

impl Size {
    /// Reads `SWARM_TEST_LAYERS=NODES,MB,MB_PER_SECOND`.
    fn from_environment() -> Size {
        let set = std::env::var("SWARM_TEST_LAYERS").ok();
        let numbers: Vec<u64> =
            set.as_deref().unwrap_or("5,10,2").split(',').map(|n| n.parse().unwrap()).collect();
        let [nodes, megabytes, rate] = numbers[..] else { panic!("SWARM_TEST_LAYERS has three numbers") };
        assert!(nodes >= 4, "a chain with a node in its middle needs 4 nodes");
        Size {
            nodes: usize::try_from(nodes).unwrap(),
            image_bytes: megabytes * 1_000_000,
            bytes_per_second: rate * 1_000_000,
            is_timed: set.is_some(),
        }
    }

    /// Returns the time limit for a transfer that hangs.
    fn patience(&self) -> Duration {
        PATIENCE + Duration::from_secs(4 * self.image_bytes / self.bytes_per_second)
    }
}

#[test]
fn nodes_get_an_image_from_each_other_while_one_leaves() {
    let size = Size::from_environment();
    let insecure = ["--insecure-registry", "172.28.0.0/16"].map(str::to_owned);
    let mut hosts = Hosts::up_with(1, size.nodes, |settings| settings.daemon_args = insecure.into());
    hosts.expect_log(&["node is down"]);
    hosts.ok("m1", "update --dispatcher-heartbeat 5s");
    // The last worker has the registry, and no task.
    let mut workers: Vec<String> = (1..=size.nodes).map(|n| format!("w{n}")).collect();
    let registry_host = workers.pop().unwrap();
    let registry = registry(&hosts, &registry_host);
    let image = push(&hosts, &registry_host, "all", &size);
    let single = size.is_timed.then(|| push(&hosts, &registry_host, "one", &size));
    hosts.ok("m1", "image prune --all --build-cache --force");
    for host in workers.iter().map(String::as_str).chain(["m1", registry_host.as_str()]) {
        slow_down(&hosts, host, &format!("{}bps", size.bytes_per_second));
    }
    let of_one = single.map(|image| time_of_one_node(&hosts, &image, &size));
    let (before, began) = ([sent(&hosts, "m1"), sent(&hosts, &registry_host)], Instant::now());
    let constraint = format!("--constraint node.hostname!={registry_host}");
    hosts
        .ok("m1", &format!("service create -d --name all --network none --mode global {constraint} {image}"));
    let leaving = sender_in_the_middle(&hosts, &workers, &size);
    hosts.cluster.kill(&leaving).unwrap();
    workers.retain(|worker| *worker != leaving);
    until_running_on(&hosts, "all", workers.iter().map(String::as_str).chain(["m1"]).collect(), &size);
    let of_all = began.elapsed();
    let copies = |bytes: u64| bytes as f64 / size.image_bytes as f64;
    let by_leader = copies(sent(&hosts, "m1") - before[0]);
    let by_registry = copies(sent(&hosts, &registry_host) - before[1]);
    let by_workers: Vec<f64> = workers.iter().map(|worker| copies(sent(&hosts, worker))).collect();
    let figures = format!(
        "{of_all:.1?} for all, {of_one:.1?} for one; {leaving} left; copies sent by the leader: {by_leader:.2}, \
         the registry: {by_registry:.2}, workers: {by_workers:.2?}"
    );
    println!("{figures}");
    // The counters include headers and acknowledgements, and the image has 1 MB of programs beside its data.
    assert!(by_leader < 0.25, "the leader sends no layers: {figures}");
    assert!((1.0..1.6).contains(&by_registry), "the registry sends one copy: {figures}");
    assert!(by_workers.iter().all(|copies| *copies <= 3.0), "a node sends three copies at most: {figures}");
    assert!(of_one.is_none_or(|of_one| of_all <= of_one.mul_f64(1.5)), "too slow: {figures}");
    hosts.ok("m1", "service rm all");
    drop(registry);
    hosts.end();
}

/// Pushes the demo image with one more layer of random bytes, and returns its name.
fn push(h: &Hosts, registry_host: &str, tag: &str, size: &Size) -> String {
    let context = h.scratch().join(tag);
    fs::create_dir(&context).unwrap();
    let mut random = File::open("/dev/urandom").unwrap().take(size.image_bytes);
    std::io::copy(&mut random, &mut File::create(context.join("data")).unwrap()).unwrap();
    fs::write(context.join("Dockerfile"), "FROM demo:1\nCOPY data /data\n").unwrap();
    let image = format!("{}/large:{tag}", h.address(registry_host).replace(":2377", ":5000"));
    for line in [format!("image build -q -t {image} {}", context.display()), format!("image push {image}")] {
        // Without the time limit of `Hosts::ok`, which a large image exceeds.
        let output = h.ctl_command("m1", &line).output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }
    image
}

/// Returns the time in which w1 alone starts a task with this image. Afterwards it has no image.
fn time_of_one_node(h: &Hosts, image: &str, size: &Size) -> Duration {
    let began = Instant::now();
    h.ok(
        "m1",
        &format!("service create -d --name one --network none --constraint node.hostname==w1 {image}"),
    );
    until_running_on(h, "one", vec!["w1"], size);
    let took = began.elapsed();
    h.ok("m1", "service rm one");
    h.until_no_containers();
    h.ok("m1", "image prune --all --force");
    took
}

/// Waits until a worker has passed on two fifths of the image, and returns one that passes it on.
fn sender_in_the_middle(h: &Hosts, workers: &[String], size: &Size) -> String {
    let mut senders: Vec<(u64, &String)> = Vec::new();
    until_in(size.patience(), "a worker passes the image on", || {
        senders = workers.iter().map(|worker| (sent(h, worker), worker)).collect();
        senders.retain(|(bytes, _)| *bytes > size.image_bytes / 5);
        senders.iter().any(|(bytes, _)| *bytes > size.image_bytes * 2 / 5)
    });
    senders.sort();
    senders[senders.len() / 2].1.clone()
}

fn until_running_on(h: &Hosts, service: &str, mut nodes: Vec<&str>, size: &Size) {
    let is_done = poll(size.patience(), || {
        let running = h.spread("m1", service);
        nodes.retain(|node| !running.contains_key(*node));
        nodes.is_empty()
    });
    assert!(is_done, "no task on {nodes:?}:\n{}", h.ok("m1", &format!("service ps --no-trunc {service}")));
}

/// Returns the bytes that a host has sent since it started.
fn sent(h: &Hosts, host: &str) -> u64 {
    let devices =
        fs::read_to_string(format!("/proc/{}/net/dev", h.cluster.daemon_pid(host).unwrap())).unwrap();
    let counters = devices.lines().find_map(|line| line.trim_start().strip_prefix("eth0:")).unwrap();
    // Eight counters of received packets come first.
    counters.split_whitespace().nth(8).unwrap().parse().unwrap()
}
