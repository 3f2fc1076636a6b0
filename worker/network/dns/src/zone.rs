//! Names of one network and the addresses they resolve to. A plain value, built from the data that the managers
//! sent; a lookup involves nothing else.
//!
//! | Name | Resolves to |
//! |---|---|
//! | `web`, an alias of it | the service's virtual addresses; with dnsrr, its serving tasks |
//! | `tasks.web` | its serving tasks |
//! | `web.3`, `web.3.<task id>`, the task's id or the first 12 characters of it | that task |
//! | a `hostname` | the tasks that have it |
//! | any of these and `.<network>` | the same |
//!
//! Clients that accept valid host names only cannot look up `shop_api`: it is also found as `shop-api`, and the
//! other way round, if no service has the exact name ([`Zone::find_alike`]).
//!
//! The names are the same as in Docker. If several services share a name or an alias, it resolves to the addresses
//! of all, unless some are in the stack of the querying task ([`Zone::of_stack`]). Only serving tasks have names. For a task of the same service, `tasks.web` and the names of single
//! tasks include starting tasks too: members of a database cluster have to find each other before any of them is
//! ready. The ingress network has no names: its tasks do not reach each other.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::id::{ServiceId, TaskId};
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::network::set::{NetworkEntry, NetworkPart, ServiceEndpoint, TaskEndpoint};

/// The names of one network.
#[derive(Debug, Clone)]
pub struct Zone {
    network: Arc<NetworkPart>,
    services: Vec<Named>,
    by_id: HashMap<ServiceId, usize>,
    /// Names as the user wrote them.
    exact: Names,
    /// Names with dashes for underscores.
    dashed: Names,
    tasks: BTreeMap<TaskId, Arc<TaskEndpoint>>,
    hostnames: HashMap<String, Vec<Arc<TaskEndpoint>>>,
    owners: HashMap<IpAddr, Owner>,
}

/// Names of services, in lower case.
#[derive(Debug, Clone, Default)]
struct Names {
    /// `.<network>`, the network's name as a domain.
    suffix: String,
    /// Indexes of services in [`Zone`], by name and alias.
    services: HashMap<String, Vec<usize>>,
}

/// A service and those of its tasks that have names.
#[derive(Debug, Clone)]
struct Named {
    endpoint: Arc<ServiceEndpoint>,
    /// Tasks that get new connections.
    serving: Vec<Arc<TaskEndpoint>>,
    starting: Vec<Arc<TaskEndpoint>>,
    /// Tasks on unreachable nodes. They keep their own names, which no other task can stand in for.
    avoided: Vec<Arc<TaskEndpoint>>,
}

#[derive(Debug, Clone, Copy)]
enum Owner {
    Task(TaskId),
    Service(usize),
}

/// Result of a lookup.
#[derive(Debug, Clone)]
pub enum Found<'a> {
    /// Services that have the name.
    Services {
        /// Indexes of the services in this zone.
        services: Cow<'a, [usize]>,
        /// True for `tasks.<service>`: resolves to the tasks, whatever the endpoint mode.
        all_tasks: bool,
        /// Service of the querying task.
        own: Option<ServiceId>,
    },
    /// Tasks that serve, or that start and belong to the service of the querying task.
    Tasks(Vec<&'a TaskEndpoint>),
    /// A name without addresses that has names below it (`tasks`, the network's name).
    Empty,
    /// A name that can only belong to the cluster and does not exist: never forwarded.
    Missing,
}

/// Target of a service location (SRV).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Name of the service or the task, followed by the network's name.
    pub name: String,
    /// Service whose published ports are returned.
    pub service: ServiceId,
    /// Share of new connections; 0 if there is no choice.
    pub weight: u16,
    /// Addresses of the service or the task.
    pub addrs: Vec<IpAddr>,
}

impl Zone {
    /// Builds the names of a network.
    pub fn new(entry: &NetworkEntry) -> Self {
        let suffix = format!(".{}", entry.network.name.to_ascii_lowercase());
        let mut zone = Self {
            network: entry.network.clone(),
            services: Vec::new(),
            by_id: HashMap::new(),
            dashed: Names { suffix: dashed(&suffix), services: HashMap::new() },
            exact: Names { suffix, services: HashMap::new() },
            tasks: entry.endpoints.clone(),
            hostnames: HashMap::new(),
            owners: HashMap::with_capacity(entry.endpoints.len()),
        };
        for endpoint in entry.services.values() {
            zone.add_service(endpoint);
        }
        for task in entry.endpoints.values() {
            zone.owners.extend(task.addrs.iter().map(|addr| (*addr, Owner::Task(task.task))));
            if !task.hostname.is_empty() {
                zone.hostnames.entry(task.hostname.clone()).or_default().push(task.clone());
            }
            let Some(named) = zone.by_id.get(&task.service).map(|at| &mut zone.services[*at]) else {
                continue;
            };
            match (task.serving, task.starting) {
                (true, _) => named.serving.push(task.clone()),
                (false, true) => named.starting.push(task.clone()),
                (false, false) if task.avoided => named.avoided.push(task.clone()),
                (false, false) => {}
            }
        }
        zone
    }

    fn add_service(&mut self, endpoint: &Arc<ServiceEndpoint>) {
        let at = self.services.len();
        let (serving, starting, avoided) = Default::default();
        self.services.push(Named { endpoint: endpoint.clone(), serving, starting, avoided });
        self.by_id.insert(endpoint.service, at);
        self.owners.extend(endpoint.vips.iter().map(|addr| (*addr, Owner::Service(at))));
        for name in endpoint.aliases.iter().chain([&endpoint.name]) {
            let name = name.to_ascii_lowercase();
            self.dashed.add(dashed(&name), at);
            self.exact.add(name, at);
        }
    }

    /// Returns the properties of the network.
    pub fn network(&self) -> &NetworkPart {
        &self.network
    }

    /// Looks up a name; none if it does not belong to this network. `name` is in lower case, without the last dot.
    /// `own` is the service of the querying task.
    pub fn find(&self, name: &str, own: Option<ServiceId>) -> Option<Found<'_>> {
        self.find_by(&self.exact, name, own)
    }

    /// Looks up a name without an exact match: a dash and an underscore are the same.
    pub fn find_alike(&self, name: &str, own: Option<ServiceId>) -> Option<Found<'_>> {
        if !name.contains(['-', '_']) {
            return None;
        }
        self.find_by(&self.dashed, &dashed(name), own)
    }

    fn find_by<'a>(&'a self, names: &'a Names, name: &str, own: Option<ServiceId>) -> Option<Found<'a>> {
        if self.network.ingress {
            return None;
        }
        let stripped = name.strip_suffix(names.suffix.as_str());
        self.here(names, name, own)
            .or_else(|| stripped.and_then(|name| self.here(names, name, own)))
            .or_else(|| self.has_names_below(names, name).then_some(Found::Empty))
            .or_else(|| names.is_ours(name).then_some(Found::Missing))
            .or_else(|| stripped.is_some_and(|name| names.is_ours(name)).then_some(Found::Missing))
    }

    fn here<'a>(&'a self, names: &'a Names, name: &str, own: Option<ServiceId>) -> Option<Found<'a>> {
        if let Some(services) = names.services.get(name) {
            return Some(Found::Services { services: Cow::Borrowed(services), all_tasks: false, own });
        }
        if let Some(services) = name.strip_prefix("tasks.").and_then(|name| names.services.get(name)) {
            return Some(Found::Services { services: Cow::Borrowed(services), all_tasks: true, own });
        }
        let mut tasks = self.tasks_called(names, name, own);
        if tasks.iter().any(|task| task.serving) {
            tasks.retain(|task| !task.avoided);
        }
        (!tasks.is_empty()).then_some(Found::Tasks(tasks))
    }

    /// Finds tasks by their host name, their name, their container's name or their id.
    fn tasks_called<'a>(
        &'a self,
        names: &Names,
        name: &str,
        own: Option<ServiceId>,
    ) -> Vec<&'a TaskEndpoint> {
        let has_names = |task: &&TaskEndpoint| {
            task.serving || task.avoided || (task.starting && own == Some(task.service))
        };
        if let Some(tasks) = self.hostnames.get(name) {
            return tasks.iter().map(|task| &**task).filter(has_names).collect();
        }
        let Some((service, _)) = name.split_once('.') else {
            // the container's host name, unless the user has set another one
            let is_id = name.len() == 12 || name.len() == 25;
            let from = TaskId::new(if is_id { name } else { "" });
            let mut range = self.tasks.range(from..).map(|(_, task)| &**task);
            let task = range.next().filter(|t| is_id && t.task.as_str().starts_with(name));
            return task.filter(has_names).into_iter().collect();
        };
        let is_called =
            |task: &TaskEndpoint, name: &str| dashed(&task.name).eq_ignore_ascii_case(&dashed(name));
        let services = names.services.get(service).map_or(&[][..], Vec::as_slice);
        if let Some((rest, id)) = name.rsplit_once('.')
            && let Some(task) = self.tasks.get(&TaskId::new(id))
        {
            let task = Some(&**task).filter(has_names).filter(|task| is_called(task, rest));
            return task.into_iter().collect();
        }
        let services = services.iter().map(|at| &self.services[*at]);
        let tasks =
            services.flat_map(|named| named.tasks(own).chain(named.avoided.iter().map(|task| &**task)));
        tasks.filter(|task| is_called(task, name)).collect()
    }

    /// Returns the stack of a service on this network; none if it has none.
    pub fn stack_of(&self, service: ServiceId) -> Option<&str> {
        let stack = &self.services[*self.by_id.get(&service)?].endpoint.stack;
        (!stack.is_empty()).then_some(stack)
    }

    /// Returns the part of a result that belongs to a stack; none if that is empty.
    pub fn of_stack<'a>(&'a self, found: Found<'a>, stack: &str) -> Option<Found<'a>> {
        match found {
            Found::Services { services, all_tasks, own } => {
                let is_in = |at: &usize| self.services[*at].endpoint.stack == stack;
                let services: Vec<usize> = services.iter().copied().filter(is_in).collect();
                (!services.is_empty()).then(|| Found::Services { services: services.into(), all_tasks, own })
            }
            Found::Tasks(mut tasks) => {
                tasks.retain(|task| self.stack_of(task.service) == Some(stack));
                (!tasks.is_empty()).then_some(Found::Tasks(tasks))
            }
            Found::Empty | Found::Missing => None,
        }
    }

    fn has_names_below(&self, names: &Names, name: &str) -> bool {
        let is_suffix = |of: &str| of.strip_prefix('.') == Some(name);
        !self.services.is_empty() && (name == "tasks" || is_suffix(&names.suffix))
    }

    /// Returns the addresses of a name, of both families, each once and in no particular order.
    pub fn addrs(&self, found: &Found<'_>) -> Vec<IpAddr> {
        let mut addrs = Vec::new();
        match found {
            Found::Services { services, all_tasks, own } => {
                for named in services.iter().map(|at| &self.services[*at]) {
                    match named.by_tasks() || *all_tasks {
                        true => {
                            addrs.extend(named.tasks(own.filter(|_| *all_tasks)).flat_map(|task| &task.addrs))
                        }
                        false => addrs.extend(&named.endpoint.vips),
                    }
                }
            }
            Found::Tasks(tasks) => addrs.extend(tasks.iter().flat_map(|task| &task.addrs)),
            Found::Empty | Found::Missing => {}
        }
        addrs
    }

    /// Returns the targets of a service location: each service with its virtual addresses, or each of its tasks.
    pub fn targets(&self, found: &Found<'_>) -> Vec<Target> {
        let mut targets = Vec::new();
        match found {
            Found::Services { services, all_tasks, own } => {
                for named in services.iter().map(|at| &self.services[*at]) {
                    match named.by_tasks() || *all_tasks {
                        true => {
                            let tasks = named.tasks(own.filter(|_| *all_tasks));
                            targets.extend(tasks.map(|task| self.task_target(task)));
                        }
                        false => targets.push(Target {
                            name: self.qualified(&named.endpoint.name),
                            service: named.endpoint.service,
                            weight: 0,
                            addrs: named.endpoint.vips.clone(),
                        }),
                    }
                }
            }
            Found::Tasks(tasks) => targets.extend(tasks.iter().map(|task| self.task_target(task))),
            Found::Empty | Found::Missing => {}
        }
        targets
    }

    fn task_target(&self, task: &TaskEndpoint) -> Target {
        Target {
            name: self.task_name(task),
            service: task.service,
            weight: u16::try_from(task.weight).unwrap_or(u16::MAX),
            addrs: task.addrs.clone(),
        }
    }

    fn task_name(&self, task: &TaskEndpoint) -> String {
        self.qualified(&format!("{}.{}", task.name, task.task))
    }

    fn qualified(&self, name: &str) -> String {
        format!("{name}.{}", self.network.name)
    }

    /// Returns the name that belongs to an address: a service for a virtual address, or a task. The task need not
    /// serve: servers look up the name of a client that may not be ready itself.
    pub fn owner(&self, addr: IpAddr) -> Option<String> {
        match self.owners.get(&addr).filter(|_| !self.network.ingress)? {
            Owner::Task(id) => self.tasks.get(id).map(|task| self.task_name(task)),
            Owner::Service(at) => Some(self.qualified(&self.services[*at].endpoint.name)),
        }
    }

    /// True if an address is within the network's subnets, used or not.
    pub fn contains(&self, addr: IpAddr) -> bool {
        self.network.subnets.iter().any(|(net, _)| net.contains(&addr))
    }

    /// Returns the task that has an address.
    pub fn task_at(&self, addr: IpAddr) -> Option<TaskId> {
        match self.owners.get(&addr)? {
            Owner::Task(id) => Some(*id),
            Owner::Service(_) => None,
        }
    }

    /// Returns the service of a task on this network.
    pub fn service_of(&self, task: TaskId) -> Option<ServiceId> {
        self.tasks.get(&task).map(|task| task.service)
    }

    /// True if a task is on the network.
    pub fn has_task(&self, task: TaskId) -> bool {
        self.tasks.contains_key(&task)
    }
}

impl Names {
    fn add(&mut self, name: String, service: usize) {
        let services = self.services.entry(name).or_default();
        if !services.contains(&service) {
            services.push(service);
        }
    }

    /// True if the name can only belong to the cluster: it has the form of a task's name of a service in this
    /// zone, or is `tasks.<name>`. Any other name below a service's name may be a public domain: a service may be
    /// called `dev`.
    fn is_ours(&self, name: &str) -> bool {
        let Some((first, rest)) = name.split_once('.') else { return false };
        let last = rest.rsplit('.').next().unwrap_or(rest);
        let number = !last.is_empty() && last.bytes().all(|b| b.is_ascii_digit());
        let id = last.len() == 25 && last.bytes().all(|b| b.is_ascii_alphanumeric());
        (first == "tasks" && !rest.contains('.')) || (self.services.contains_key(first) && (number || id))
    }
}

fn dashed(name: &str) -> String {
    name.replace('_', "-")
}

impl Named {
    /// True if the names resolve to the tasks: with dnsrr, or without a virtual address (not assigned yet, or not
    /// supported by the driver).
    fn by_tasks(&self) -> bool {
        self.endpoint.mode == EndpointMode::Dnsrr || self.endpoint.vips.is_empty()
    }

    /// Returns the tasks that a task of the service `own` can find.
    fn tasks(&self, own: Option<ServiceId>) -> impl Iterator<Item = &TaskEndpoint> {
        let starting = self.starting.iter().filter(move |task| own == Some(task.service));
        self.serving.iter().chain(starting).map(|task| &**task)
    }
}

#[cfg(test)]
mod tests;
