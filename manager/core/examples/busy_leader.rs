//! Measures for how long one input keeps a leader busy whose nodes have no room for most tasks of a service.
//!
//! `cargo run -p swarm-manager-core --example busy_leader [TASKS] [NODES]`
//!
//! All in CPU time of one thread. Nodes have room for 1000 tasks each.

#![allow(clippy::print_stdout, clippy::disallowed_methods)]

use std::collections::VecDeque;
use std::time::Duration;

use swarm_manager_core::context::Context;
use swarm_manager_core::control::cluster::{Founding, Joining, found, join};
use swarm_manager_core::control::{Denied, service};
use swarm_manager_core::leader::{Effect, Input, Leader, SessionInput};
use swarm_manager_core::store::{Draft, Store};
use swarm_types::id::{IdSource, NodeId, Seed, SessionId};
use swarm_types::node::{Availability, NodeDescription};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::resources::{NANO_CPU, Resources};
use swarm_types::time::Timestamp;

struct Bench {
    store: Store,
    leader: Leader,
    now: Timestamp,
    version: u64,
    ids: IdSource,
    /// Longest processing time of an input, and the number of inputs, since the last report.
    longest: Duration,
    inputs: u64,
}

impl Bench {
    fn new() -> Bench {
        let store = Store::default();
        let now = Timestamp(1_700_000_000_000);
        let leader = Leader::new(&store.view(), now, Seed(1));
        let ids = IdSource::new(Seed(2));
        Bench { store, leader, now, version: 0, ids, longest: Duration::ZERO, inputs: 0 }
    }

    /// Passes an input to the leader, and commits everything that follows from it.
    fn input(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let view = self.store.view();
            let began = cpu_time();
            let effects = self.leader.handle(&view, input, self.now);
            self.longest = self.longest.max(cpu_time().saturating_sub(began));
            self.inputs += 1;
            drop(view);
            for effect in effects {
                if let Effect::Propose(proposal) = effect {
                    self.version += 1;
                    let events = self.store.apply_owned(self.version, proposal.transaction);
                    let events = events.expect("nobody else writes");
                    inputs.push_back(Input::Committed { events, own: true });
                }
            }
        }
    }

    fn command<T>(&mut self, run: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>) {
        let mut draft = Draft::new(self.store.view(), self.now);
        let mut ctx = Context { now: self.now, ids: &mut self.ids };
        assert!(run(&mut draft, &mut ctx).is_ok(), "the bench's commands are valid");
        self.version += 1;
        let events = self.store.apply(self.version, &draft.into_transaction()).expect("nobody else writes");
        self.input(Input::Committed { events, own: false });
    }

    fn register(&mut self, node: NodeId) {
        let session = SessionId::new(self.ids.next_id());
        let mut description = Box::<NodeDescription>::default();
        description.resources = Resources { nano_cpus: 1000 * NANO_CPU, memory_bytes: 1 << 40 };
        let input = SessionInput::Registered { session, description, addr: String::new() };
        self.input(Input::Session(node, input));
    }

    fn set_availability(&mut self, node: NodeId, availability: Availability) {
        self.command(|draft, _| {
            let mut node = draft.node(&node).map(|node| (**node).clone()).unwrap_or_default();
            node.spec.availability = availability;
            draft.put_node(node);
            Ok(())
        });
    }

    fn report(&mut self, what: &str) {
        let (longest, inputs) = (std::mem::take(&mut self.longest), std::mem::take(&mut self.inputs));
        println!("{what:<40} longest input {:>6} ms, {inputs} inputs", longest.as_millis());
    }
}

/// CPU time of this thread: the machine may be busy with other things.
fn cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(stat.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or(0))
}

fn web(name: &str, replicas: u64) -> ServiceSpec {
    let mut task = TaskSpec::default();
    task.container.image = "image:1".into();
    task.resources.reservations.nano_cpus = NANO_CPU;
    let mode = Mode::Replicated { replicas };
    let mut spec = ServiceSpec { task: std::sync::Arc::new(task), mode, ..ServiceSpec::default() };
    spec.annotations.name = name.into();
    spec
}

fn main() {
    let mut args = std::env::args().skip(1).filter_map(|arg| arg.parse::<u64>().ok());
    let (tasks, nodes) = (args.next().unwrap_or(890_000), args.next().unwrap_or(3));
    let mut bench = Bench::new();
    let node = |n: u64| NodeId::new(format!("node{n}"));
    bench.command(|draft, _| found(draft, Founding { node: node(0), ..Founding::default() }));
    bench.register(node(0));
    for n in 1..nodes {
        bench.command(|draft, _| join(draft, &Joining { node: node(n), ..Joining::default() }));
        bench.register(node(n));
    }
    bench.report("nodes join");
    bench.command(|draft, ctx| service::create(draft, web("large", tasks), ctx));
    bench.report(&format!("{tasks} tasks are made"));
    bench.now = bench.now.plus(Duration::from_secs(1));
    bench.input(Input::Tick);
    bench.report("at rest");
    bench.set_availability(node(0), Availability::Pause);
    bench.report("a node is paused");
    bench.set_availability(node(0), Availability::Active);
    bench.report("and active again");
    bench.command(|draft, ctx| service::create(draft, web("small", 10), ctx));
    bench.report("another service is made");
    bench.input(Input::Lost);
    bench.report("a plan is lost");
    let began = cpu_time();
    bench.leader = Leader::new(&bench.store.view(), bench.now, Seed(3));
    println!("{:<40} {:>20} ms", "another leader is made", (cpu_time().saturating_sub(began)).as_millis());
    bench.input(Input::Tick);
    (0..nodes).for_each(|n| bench.register(node(n)));
    bench.report("and nodes register with it");
}
