//! The thread that applies plans to the kernel: executes commands, reads notifications, repairs. No other thread
//! changes namespaces, so nothing here waits for anything but the kernel.

mod audit;
mod forwarded;
mod look;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::eventfd::EventFd;
use swarm_sys::netlink::Socket;
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::kernel::{Namespace, Place, Plan};
use tokio::sync::watch;
use tracing::warn;

use crate::forwarding::Forwarding;
use crate::kernel::{Applied, Difference, KernelError, Settings};
use crate::links::{self, OpenNamespaces, Work, Works};
use crate::namespace::Folder;
use crate::netns::{Have, Netns};
use crate::thread::Command;
use crate::{check, conntrack, describe, probe, sync};

/// Time after which failed changes are tried again.
const RETRY: Duration = Duration::from_secs(5);

/// State of the thread.
pub(crate) struct Engine {
    settings: Settings,
    folder: Folder,
    /// Network namespace of the thread while it works in no other.
    home: File,
    namespaces: OpenNamespaces,
    epoll: Epoll,
    problems: watch::Sender<Vec<NetworkProblem>>,
    repairs: watch::Sender<u64>,
    /// Problems of the whole node: other firewalls, full tables of connections.
    general: Vec<NetworkProblem>,
    /// Result of the last probe of other programs' firewalls.
    firewalls: probe::Memory,
    /// Their rules for incoming packets, which hold for published ports.
    host_rules: probe::HostRules,
    forwarding: Forwarding,
    unmade: BTreeMap<Place, NetworkProblem>,
    plan: BTreeMap<Place, Arc<Namespace>>,
    has_plan: bool,
    repair_at: Option<Instant>,
    audit_at: Instant,
    /// Last of the tasks' namespaces in the previous audit.
    last_audited: Option<Place>,
    settings_at: Instant,
    looked_at: Instant,
    look_at: Instant,
}

impl Engine {
    pub(crate) fn new(
        settings: Settings,
        folder: Folder,
        host: File,
        home: File,
        bell: &EventFd,
        (problems, repairs): (watch::Sender<Vec<NetworkProblem>>, watch::Sender<u64>),
    ) -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        epoll.add(bell, EpollEvent::new(EpollFlags::EPOLLIN, u64::MAX))?;
        let now = Instant::now();
        let (audit_at, settings_at) = (now + settings.audit, now + settings.settings);
        let look_at = now + settings.look;
        let mut engine = Self {
            forwarding: Forwarding::open(&settings),
            settings,
            folder,
            home,
            namespaces: OpenNamespaces::new(),
            epoll,
            problems,
            repairs,
            general: Vec::new(),
            firewalls: probe::Memory::default(),
            host_rules: probe::HostRules::default(),
            unmade: BTreeMap::new(),
            plan: BTreeMap::new(),
            has_plan: false,
            repair_at: None,
            audit_at,
            last_audited: None,
            settings_at,
            looked_at: now,
            look_at,
        };
        engine.enter_room(Place::Host, host)?;
        Ok(engine)
    }

    fn enter_room(&mut self, place: Place, file: File) -> io::Result<()> {
        let netns = Netns::open(place, file, &self.home)?;
        for socket in netns.monitor_sockets() {
            self.epoll.add(socket.fd(), EpollEvent::new(EpollFlags::EPOLLIN, token(socket)))?;
        }
        self.namespaces.insert(place, netns);
        Ok(())
    }

    pub(crate) fn run(&mut self, commands: &mpsc::Receiver<Command>, bell: &EventFd) {
        loop {
            self.wait();
            // clear the event, if there was one
            let _rung = bell.read();
            loop {
                match commands.try_recv() {
                    Ok(command) => self.command(command),
                    Err(mpsc::TryRecvError::Empty) => break,
                    Err(mpsc::TryRecvError::Disconnected) => return,
                }
            }
            self.read_notifications();
            if self.settings_at <= Instant::now() {
                self.settings_at = Instant::now() + self.settings.settings;
                self.look_at_settings();
                self.follow_host_rules();
            }
            if self.repair_at.is_some_and(|at| at <= Instant::now()) {
                self.repair_at = None;
                self.repair();
            }
            if self.audit_at <= Instant::now() {
                self.audit_at = Instant::now() + self.settings.audit;
                self.audit();
            }
            if self.look_at <= Instant::now() {
                self.look_around();
                self.publish();
            }
        }
    }

    fn wait(&self) {
        let next = self.audit_at.min(self.settings_at).min(self.look_at);
        let next = self.repair_at.map_or(next, |at| at.min(next));
        let left = next.saturating_duration_since(Instant::now());
        let millis = u16::try_from(left.as_millis() + 1).unwrap_or(u16::MAX);
        let mut events = [EpollEvent::empty(); 8];
        // a wait that a signal interrupts is only shorter
        let _woken = self.epoll.wait(&mut events, EpollTimeout::from(millis));
    }

    fn command(&mut self, command: Command) {
        match command {
            Command::Apply(plan, reply) => drop(reply.send(self.apply(*plan))),
            Command::Check(place, reply) => drop(reply.send(self.check(place))),
            Command::ClosedPorts(ports, reply) => drop(reply.send(self.closed_ports(&ports))),
            Command::CheckFirewall(check, reply) => drop(reply.send(self.check_firewall(&check))),
            Command::Namespace(place, reply) => {
                let file = self.netns(place).and_then(|netns| netns.file.try_clone());
                drop(reply.send(file));
            }
            Command::Count(place, addr, reply) => {
                let netns = self.netns(place);
                let count = netns.and_then(|netns| Ok(conntrack::count(&mut netns.nft, addr)?));
                drop(reply.send(count));
            }
        }
    }

    fn netns(&mut self, place: Place) -> io::Result<&mut Netns> {
        self.namespaces.get_mut(&place).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn apply(&mut self, plan: Plan) -> Applied {
        let first = !std::mem::replace(&mut self.has_plan, true);
        let before = std::mem::take(&mut self.plan);
        let host_before = before.get(&Place::Host).cloned().unwrap_or_default();
        for (place, namespace) in plan.namespaces {
            let same = before.get(&place).filter(|old| Arc::ptr_eq(old, &namespace) || **old == namespace);
            self.plan.insert(place, same.cloned().unwrap_or(namespace));
        }
        self.plan.entry(Place::Host).or_default();
        // read pending notifications first: this plan's own changes must not hide those of other programs
        self.read_notifications();
        // A new port is closed in the transaction that publishes it.
        self.host_rules.setting = plan.published_ports;
        self.host_rules.origin = plan.published_ports_origin;
        self.host_rules.serves_domains = plan.serves_domains;
        let returned = &self.host_rules.adopted - &plan.adopted_ports;
        let had_adopted = !std::mem::replace(&mut self.host_rules.adopted, plan.adopted_ports).is_empty();
        self.plan_host_rules(false);
        let spent = |namespaces: &OpenNamespaces| {
            namespaces.values().map(|r| r.route.spent() + r.nft.spent()).sum::<Duration>()
        };
        let before = spent(&self.namespaces);
        self.work();
        self.renew(&host_before, &returned);
        self.part(&host_before);
        let in_kernel = spent(&self.namespaces).saturating_sub(before);
        self.remove_namespaces();
        // A firewall of another program may block the first container.
        let now = self.plan.get(&Place::Host).map(|host| probe::forwarding(host));
        let has_adopted = !self.host_rules.adopted.is_empty();
        if first || now != Some(probe::forwarding(&host_before)) || has_adopted != had_adopted {
            self.look_around();
        }
        Applied { problems: self.publish(), in_kernel }
    }

    /// Opens the namespaces of the plan, and creates those that are missing.
    fn open_namespaces(&mut self) {
        self.unmade.clear();
        let places: Vec<Place> = self.plan.keys().copied().collect();
        for place in places {
            if let Some(path) = self.folder.path(place) {
                let is_there = self.namespaces.get(&place).is_some_and(|netns| netns.is_at(&path));
                if !is_there {
                    drop(self.namespaces.remove(&place));
                    let file = self.folder.open(place, &self.home);
                    if let Err(err) = file.and_then(|file| self.enter_room(place, file)) {
                        let text = format!("create the network namespace {}: {err}", path.display());
                        let problem = NetworkProblem { subject: place.to_string(), text, target: None };
                        self.unmade.insert(place, problem);
                        continue;
                    }
                }
            }
            if let (Some(netns), Some(want)) = (self.namespaces.get_mut(&place), self.plan.get(&place)) {
                netns.want(want.clone());
            }
        }
    }

    /// Applies the plan to each namespace that differs from it or whose state is unknown. Returns the number of
    /// changes in each.
    fn work(&mut self) -> BTreeMap<Place, usize> {
        self.plan_forwarding();
        self.open_namespaces();
        let places = self
            .namespaces
            .iter()
            .filter(|(place, netns)| self.plan.contains_key(place) && !netns.is_as_wanted());
        let places: Vec<Place> = places.map(|(place, _)| *place).collect();
        let mut works = Works::new();
        self.begin(places, &mut works);
        for (place, work) in &mut works {
            if let Some(netns) = self.namespaces.get_mut(place) {
                settings::write(netns, &self.home, false, work);
            }
        }
        let mut outside = links::remove(&mut self.namespaces, &mut works);
        outside.extend(links::create(&mut self.namespaces, &mut works));
        outside.retain(|place| !works.contains_key(place) && self.plan.contains_key(place));
        outside.iter().for_each(|place| {
            self.namespaces.get_mut(place).map(Netns::doubt_paths);
        });
        self.begin(outside.into_iter().collect(), &mut works);
        links::early_paths(&mut self.namespaces, &mut works);
        let mut changed = BTreeMap::new();
        for (place, mut work) in works {
            let Some(netns) = self.namespaces.get_mut(&place) else { continue };
            sync::tables(netns, &work.created, &mut work.outcome);
            sync::raise(netns, &work.have, &work.created, &mut work.outcome);
            settings::write(netns, &self.home, true, &mut work);
            if !work.has_paths {
                sync::new_paths(netns, &work.have.namespace, &mut work.outcome);
            }
            sync::old_paths(netns, &work.have.namespace, &mut work.outcome);
            if work.outcome.changed > 0 {
                changed.insert(place, work.outcome.changed);
            }
            netns.problems = work.outcome.problems(netns);
            if work.outcome.failed.is_empty() {
                netns.known = Some(netns.want.clone());
                netns.known_tables = netns.generation.map(|_| netns.want.clone());
                netns.before = netns.want.clone();
            } else {
                netns.doubt_paths();
                netns.doubt_tables();
                self.repair_at.get_or_insert(Instant::now() + RETRY);
            }
        }
        changed
    }

    /// Determines the current state of these namespaces: the known one, or else the one that the kernel reports.
    fn begin(&mut self, places: Vec<Place>, works: &mut Works) {
        for place in places {
            let known = self.namespaces.get(&place).and_then(|netns| netns.known.clone());
            let known = known.map(|namespace| Ok(Have { namespace, ..Have::default() }));
            let mut work = Work::default();
            match known.unwrap_or_else(|| links::look(&mut self.namespaces, place)) {
                Ok(have) => work.have = have,
                // Unreadable state is not missing state: new devices would cut all existing connections.
                Err(why) => {
                    work.outcome.fail(format!("read the current state: {}", describe::refused(&why)));
                    if let Some(netns) = self.namespaces.get_mut(&place) {
                        netns.problems = work.outcome.problems(netns);
                    }
                    self.repair_at.get_or_insert(Instant::now() + RETRY);
                    continue;
                }
            }
            works.insert(place, work);
        }
    }

    /// Removes swarmd's namespaces that are not in the plan, with everything in them.
    fn remove_namespaces(&mut self) {
        let open = self.namespaces.keys().copied().collect::<BTreeSet<_>>();
        let there = self.folder.list().unwrap_or_default();
        for place in open.into_iter().chain(there).filter(|place| *place != Place::Host) {
            if self.plan.contains_key(&place) {
                continue;
            }
            let path = self.folder.path(place);
            let file = path.and_then(|path| crate::namespace::look(&path).ok().flatten());
            let found = file.and_then(|file| Netns::open(place, file, &self.home).ok());
            if let Some(mut netns) = self.namespaces.remove(&place).or(found) {
                // Remove the devices first: the kernel takes some time to destroy a namespace, and until then no
                // other VXLAN device can have the same VNI.
                links::remove_all(&mut netns);
            }
            if let Err(err) = self.folder.remove(place) {
                let text = format!("remove the network namespace: {err}");
                self.unmade.insert(place, NetworkProblem { subject: place.to_string(), text, target: None });
            }
        }
    }

    fn repair(&mut self) {
        let changed = self.work();
        if !changed.is_empty() {
            let count = *self.repairs.borrow() + 1;
            let failed = self.namespaces.values().map(|netns| netns.problems.len()).sum::<usize>();
            let places: Vec<String> = changed.keys().map(ToString::to_string).collect();
            warn!(
                network.changed = changed.values().sum::<usize>(),
                network.places = places.join(", "),
                network.failed = failed,
                "restored network state that another program had changed"
            );
            self.repairs.send_replace(count);
        }
        self.publish();
    }

    fn publish(&mut self) -> Vec<NetworkProblem> {
        let namespaces = self.namespaces.values().flat_map(|netns| &netns.problems);
        let all = namespaces
            .chain(self.unmade.values())
            .chain(&self.general)
            .chain(self.host_rules.problems())
            .cloned();
        let mut all: Vec<NetworkProblem> = all.collect();
        // The problems of one namespace keep their order: the first one may be the cause of the others.
        all.sort_by(|a, b| a.subject.cmp(&b.subject));
        self.problems.send_if_modified(|old| {
            let is_new = *old != all;
            old.clone_from(&all);
            is_new
        });
        all
    }

    fn check(&mut self, place: Option<Place>) -> Result<Vec<Difference>, KernelError> {
        let mut found = Vec::new();
        let places: Vec<Place> =
            self.plan.keys().copied().filter(|p| place.is_none_or(|place| place == *p)).collect();
        for place in places {
            let in_place = check::netns(&mut self.namespaces, place, &self.home);
            let failed = |why: swarm_sys::netlink::Refusal| {
                KernelError::Query(format!("read the state of {}", place), why.into())
            };
            found.extend(in_place.map_err(failed)?);
        }
        found.sort();
        Ok(found)
    }
}

/// Returns the number under which epoll reports a socket.
fn token(socket: &Socket) -> u64 {
    socket.fd().as_raw_fd().unsigned_abs().into()
}
