//! Routes: which service gets a request, and which of its tasks are tried in which order.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use swarm_types::domain::Domain;
use swarm_types::domain::rule::Rules;
use swarm_types::domain::trusted_proxy::TrustedProxy;
use swarm_types::network::endpoint::Balance;
use swarm_types::network::set::{NetworkEntry, NetworkSet, ServiceEndpoint, TaskEndpoint};

/// All domains of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes {
    /// Domains by their host names, the longest paths first.
    names: BTreeMap<String, Vec<Route>>,
    /// Balancers in front of the cluster, whose headers count.
    #[serde(with = "texts")]
    trusted_proxies: Vec<TrustedProxy>,
    /// Addresses of the tasks that are left out because their nodes are unreachable.
    #[serde(default)]
    pub(crate) avoided: BTreeSet<IpAddr>,
}

/// A domain, and the tasks that serve it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Beginning of the paths; empty: all.
    pub path: String,
    /// True if the path may end within a word: `/wp-login` covers `/wp-login.php`. Traefik reads paths so, and a protected
    /// one must protect the same here.
    #[serde(default)]
    pub ends_within_word: bool,
    /// True if the paths that the rules strip may end within a word too: tasks get `/apiv2` without `/api` as `/v2`.
    #[serde(default)]
    pub strips_within_word: bool,
    /// Name of the service.
    pub service: String,
    /// True if each client address gets the same task, as long as the set of tasks does not change.
    pub sticky: bool,
    /// Changes to requests and responses.
    #[serde(with = "text")]
    pub rules: Rules,
    /// Tasks that get new requests; empty: none is healthy.
    pub tasks: Vec<Target>,
    /// Healthy tasks of the login service, if the rules name a service.
    #[serde(default)]
    pub login_tasks: Vec<Target>,
}

/// A task that gets requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// Address and port of the task.
    pub addr: SocketAddr,
    /// Share of the requests relative to other tasks, from 1 to 100.
    pub weight: u32,
}

impl Routes {
    /// Returns the routes of a node's network state.
    pub fn of(set: &NetworkSet) -> Routes {
        let mut routes = BTreeMap::<String, Vec<Route>>::new();
        let Some(ingress) = set.ingress() else { return Routes::default() };
        let serves_labels = ingress.serves_labels();
        for service in ingress.services.values() {
            for domain in service.domains.iter().filter(|domain| serves_labels || !domain.is_from_label) {
                let of_name = routes.entry(domain.name.clone()).or_default();
                // Managers give a domain to one service only. If they have not, the first one by id keeps it.
                if of_name.iter().all(|route| route.path != domain.path) {
                    of_name.push(route(ingress, service, domain));
                }
            }
        }
        for of_name in routes.values_mut() {
            of_name.sort_by_key(|route| std::cmp::Reverse(route.path.len()));
        }
        let own = set.own.iter().flat_map(|own| &own.trusted_proxies);
        let avoided = ingress.endpoints.values().filter(|task| task.avoided).filter_map(|task| address(task));
        Routes { names: routes, trusted_proxies: own.copied().collect(), avoided: avoided.collect() }
    }

    /// Returns the routes of one name with a path each.
    #[cfg(test)]
    pub(crate) fn of_name(name: &str, routes: Vec<Route>) -> Routes {
        Routes {
            names: [(name.to_owned(), routes)].into(),
            avoided: BTreeSet::new(),
            trusted_proxies: [
                "127.0.0.7",
                "127.0.0.8,sends=x-forwarded-for",
                "127.0.0.9,sends=proxy-protocol",
            ]
            .iter()
            .map(|text| text.parse().unwrap())
            .collect(),
        }
    }

    /// Returns the balancers whose headers count.
    pub(crate) fn trusted_proxies(&self) -> &[TrustedProxy] {
        &self.trusted_proxies
    }

    /// True if the service has a domain.
    pub(crate) fn has_service(&self, name: &str) -> bool {
        self.names.values().flatten().any(|route| route.service == name)
    }

    /// True if no service has a domain.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns all domains with their host names.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Route)> {
        self.names.iter().flat_map(|(name, routes)| routes.iter().map(move |route| (name, route)))
    }

    /// Returns the host names, which need certificates.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.names.keys()
    }

    /// Returns the addresses of all tasks.
    pub fn targets(&self) -> impl Iterator<Item = SocketAddr> {
        self.names
            .values()
            .flatten()
            .flat_map(|route| route.tasks.iter().chain(&route.login_tasks))
            .map(|task| task.addr)
    }

    /// Returns the route of a request: that of the exact name before a wildcard, then the longest path. `host` is in
    /// lower case, without a port.
    pub fn find(&self, host: &str, path: &str) -> Option<&Route> {
        self.find_exact(host, path).or_else(|| self.find_exact(&wildcard(host)?, path))
    }

    /// Returns the route of a request, unless that is one of a wildcard.
    pub(crate) fn find_exact(&self, host: &str, path: &str) -> Option<&Route> {
        self.names.get(host)?.iter().find(|route| route.covers(path))
    }

    /// True if a service has the name, with any path.
    pub fn has_name(&self, host: &str) -> bool {
        self.names.contains_key(host) || wildcard(host).is_some_and(|name| self.names.contains_key(&name))
    }
}

/// Returns the wildcard that includes a name: `*.example.com` for `app.example.com`.
pub(crate) fn wildcard(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, parent)| format!("*.{parent}"))
}

/// True if a path is meant as the beginning of a word, as `/wp-` is.
pub(crate) fn ends_with_sign(path: &str) -> bool {
    path.ends_with(['-', '.', '_', '~'])
}

fn route(ingress: &NetworkEntry, service: &ServiceEndpoint, domain: &Domain) -> Route {
    let target = |task: &TaskEndpoint| {
        let addr = address(task)?;
        Some(Target {
            addr: (addr, task.target(domain.target(&task.exposed)?)?).into(),
            weight: task.weight.max(1),
        })
    };
    let mut rules = domain.rules.clone();
    if let Some(tls) = rules.task_tls.as_mut().filter(|tls| tls.name.is_empty()) {
        // Any name fits a wildcard.
        tls.name = domain.name.replacen('*', "any", 1);
    }
    Route {
        path: domain.path.clone(),
        ends_within_word: domain.is_compared_by_letters(),
        strips_within_word: domain.ends_within_word,
        service: service.name.clone(),
        sticky: service.balance == Balance::Sticky || domain.rules.sticky,
        rules,
        tasks: ingress.serving(service.service).filter_map(|task| target(task)).collect(),
        login_tasks: login_tasks(ingress, domain).unwrap_or_default(),
    }
}

fn login_tasks(ingress: &NetworkEntry, domain: &Domain) -> Option<Vec<Target>> {
    let url = &domain.rules.login.as_ref()?.url;
    let name = url.service()?;
    let service = ingress.services.values().find(|service| service.name.eq_ignore_ascii_case(name))?;
    let addrs = ingress.serving(service.service).filter_map(|task| address(task));
    Some(addrs.map(|addr| Target { addr: (addr, url.port).into(), weight: 1 }).collect())
}

fn address(task: &TaskEndpoint) -> Option<IpAddr> {
    task.addrs.iter().find(|addr| addr.is_ipv4()).or(task.addrs.first()).copied()
}

mod texts {
    //! Balancers as texts.

    use serde::{Deserialize, Deserializer, Serializer, de::Error};
    use swarm_types::domain::trusted_proxy::TrustedProxy;

    pub(super) fn serialize<S: Serializer>(proxies: &[TrustedProxy], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(proxies.iter().map(ToString::to_string))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<TrustedProxy>, D::Error> {
        Vec::<String>::deserialize(from)?.iter().map(|text| text.parse().map_err(D::Error::custom)).collect()
    }
}

mod text {
    //! Rules of a domain as a text.

    use serde::{Deserialize, Deserializer, Serializer, de::Error};
    use swarm_types::domain::rule::Rules;

    pub(super) fn serialize<S: Serializer>(rules: &Rules, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(rules)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Rules, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}

impl Route {
    /// True if the path is the route's own or lies below it: `/api` covers `/api/x`, but usually not `/apix`.
    fn covers(&self, path: &str) -> bool {
        let is_whole = |rest: &str| self.path.is_empty() || rest.is_empty() || rest.starts_with('/');
        path.strip_prefix(&self.path).is_some_and(|rest| self.ends_within_word || is_whole(rest))
    }

    /// Returns the tasks in the order in which they are tried. `draw`: a number that selects the first one. Consecutive
    /// numbers use all tasks by their weights.
    pub fn order(&self, draw: u64) -> impl Iterator<Item = Target> {
        order(&self.tasks, draw)
    }
}

/// See [`Route::order`].
pub(crate) fn order(tasks: &[Target], draw: u64) -> impl Iterator<Item = Target> {
    let total: u64 = tasks.iter().map(|task| u64::from(task.weight)).sum();
    let mut at = draw % total.max(1);
    let first = tasks.iter().position(|task| {
        let is_here = at < u64::from(task.weight);
        at = at.saturating_sub(u64::from(task.weight));
        is_here
    });
    tasks.iter().cycle().skip(first.unwrap_or(0)).take(tasks.len()).copied()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::id::{NetworkId, NodeId, ServiceId, TaskId};
    use swarm_types::network::Network;
    use swarm_types::network::endpoint::EndpointMode;
    use swarm_types::network::set::{NetworkChange, NetworkPart, NetworksMessage};

    use super::*;

    /// Address of a task, and the ports that its image exposes.
    type At<'a> = (&'a str, &'a [u16]);

    fn routes(services: &[(&str, &[&str], &[At<'_>])]) -> Routes {
        Routes::of(&set(services))
    }

    /// Returns the networks with services that have these domains, each with tasks at these addresses.
    fn set(services: &[(&str, &[&str], &[At<'_>])]) -> NetworkSet {
        let mut network = Network { id: "in".into(), ..Network::default() };
        network.spec.ingress = true;
        let id: NetworkId = "in".into();
        let mut changes = vec![NetworkChange::PutNetwork(Arc::new(NetworkPart::of(&network)))];
        for (name, domains, tasks) in services {
            changes.push(NetworkChange::PutService(
                id,
                Arc::new(ServiceEndpoint {
                    sources: Default::default(),
                    service: ServiceId::new(name),
                    name: (*name).into(),
                    stack: String::new(),
                    aliases: vec![],
                    mode: EndpointMode::Vip,
                    balance: Balance::Random,
                    vips: vec![],
                    ports: vec![],
                    domains: domains.iter().map(|text| text.parse().unwrap()).collect(),
                }),
            ));
            for (number, (addr, exposed)) in tasks.iter().enumerate() {
                let task = TaskEndpoint {
                    task: TaskId::new(format!("{name}{number}")),
                    node: NodeId::new("n"),
                    service: ServiceId::new(name),
                    name: format!("{name}.{number}"),
                    hostname: String::new(),
                    addrs: vec![addr.trim_end_matches('-').parse().unwrap()],
                    serving: !addr.ends_with('-'),
                    starting: false,
                    avoided: false,
                    weight: 1,
                    exposed: exposed.to_vec(),
                    targets: [].into(),
                };
                changes.push(NetworkChange::PutEndpoint(id, Arc::new(task)));
            }
        }
        let kind = swarm_types::task::assignment::AssignmentsKind::Complete;
        let mut set = NetworkSet::default();
        set.take(&NetworksMessage { kind, results_in: 1, changes });
        set
    }

    #[test]
    fn a_task_of_an_earlier_release_is_reached_on_its_own_port() {
        let mut set = set(&[("web", &["a.example:3000"], &[("10.0.0.1", &[]), ("10.0.0.2", &[])])]);
        let entry = set.networks.get_mut(&NetworkId::new("in")).unwrap();
        Arc::make_mut(entry.endpoints.get_mut(&TaskId::new("web0")).unwrap()).targets = [(3000, 80)].into();
        let targets: Vec<String> = Routes::of(&set).targets().map(|addr| addr.to_string()).collect();
        assert_eq!(targets, ["10.0.0.1:80", "10.0.0.2:3000"]);
    }

    #[test]
    fn domains_of_labels_give_way_to_traefik() {
        let mut set = set(&[("own", &["a.example"], &[]), ("web", &["b.example"], &[])]);
        let names = |set: &NetworkSet| Routes::of(set).names().cloned().collect::<Vec<_>>();
        let entry = set.networks.get_mut(&NetworkId::new("in")).unwrap();
        Arc::make_mut(entry.services.get_mut(&ServiceId::new("web")).unwrap()).domains[0].is_from_label =
            true;
        assert_eq!(names(&set), ["a.example", "b.example"]);
        let entry = set.networks.get_mut(&NetworkId::new("in")).unwrap();
        let port = swarm_types::network::endpoint::Port { published: 443, ..Default::default() };
        Arc::make_mut(entry.services.get_mut(&ServiceId::new("web")).unwrap()).ports.push(port);
        assert_eq!(names(&set), ["a.example"]);
    }

    #[test]
    fn names_and_paths_select_the_service() {
        let routes = routes(&[
            ("api", &["a.example/api:81", "a.example/api/v2/x"], &[]),
            ("other", &["a.example", "*.b.example"], &[]),
            ("web", &["a.example", "x.b.example/only"], &[]),
        ]);
        let find = |host: &str, path: &str| routes.find(host, path).map(|route| route.service.as_str());
        assert_eq!(find("a.example", "/"), Some("other"), "the first service by id keeps the name");
        assert_eq!(find("a.example", "/api"), Some("api"));
        assert_eq!(find("a.example", "/api/"), Some("api"));
        assert_eq!(find("a.example", "/apis"), Some("other"));
        assert_eq!(find("a.example", "/api/v2/x/y"), Some("api"));
        assert_eq!(find("y.b.example", "/"), Some("other"));
        assert_eq!(find("x.b.example", "/only/1"), Some("web"));
        assert_eq!(find("x.b.example", "/"), Some("other"));
        assert_eq!(find("b.example", "/"), None);
        assert_eq!(find("z.y.b.example", "/"), None, "a wildcard stands for one label");
        assert!(routes.has_name("y.b.example") && !routes.has_name("c.example"));
    }

    #[test]
    fn a_protected_path_of_labels_may_end_within_a_word() {
        let mut set = set(&[("web", &["a.example", "a.example/wp-login,user=ann:{SHA}x="], &[])]);
        let finds =
            |set: &NetworkSet| Routes::of(set).find("a.example", "/wp-login.php").unwrap().path.clone();
        assert_eq!(finds(&set), "");
        let entry = set.networks.get_mut(&NetworkId::new("in")).unwrap();
        let web = Arc::make_mut(entry.services.get_mut(&ServiceId::new("web")).unwrap());
        web.domains.iter_mut().for_each(|domain| domain.is_from_label = true);
        assert_eq!(finds(&set), "/wp-login");
    }

    #[test]
    fn a_path_of_labels_that_ends_with_a_sign_begins_a_word() {
        let mut set = set(&[("web", &["a.example/wp-"], &[])]);
        assert!(Routes::of(&set).find("a.example", "/wp-admin").is_none());
        let entry = set.networks.get_mut(&NetworkId::new("in")).unwrap();
        Arc::make_mut(entry.services.get_mut(&ServiceId::new("web")).unwrap()).domains[0].is_from_label =
            true;
        assert!(Routes::of(&set).find("a.example", "/wp-admin").is_some());
    }

    #[test]
    fn a_prefix_of_labels_is_compared_by_letters() {
        let mut set = set(&[("web", &["a.example/api", "a.example/doc"], &[])]);
        let entry = set.networks.get_mut(&NetworkId::new("in")).unwrap();
        let web = Arc::make_mut(entry.services.get_mut(&ServiceId::new("web")).unwrap());
        web.domains.iter_mut().for_each(|domain| domain.is_from_label = true);
        web.domains[0].ends_within_word = true;
        let routes = Routes::of(&set);
        assert!(routes.find("a.example", "/apiv2").unwrap().strips_within_word);
        assert!(routes.find("a.example", "/docs").is_none());
    }

    #[test]
    fn tasks_that_serve_get_requests_at_the_right_port() {
        let tasks: &[(&str, &[u16])] =
            &[("10.0.0.1", &[8080]), ("10.0.0.2-", &[8080]), ("10.0.0.3", &[]), ("10.0.0.4", &[1, 2])];
        let routes = routes(&[("web", &["a.example", "a.example/fixed:90"], tasks)]);
        let targets = |path: &str| {
            let route = routes.find("a.example", path).unwrap();
            route.tasks.iter().map(|task| task.addr.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(targets("/"), ["10.0.0.1:8080", "10.0.0.3:80"]);
        assert_eq!(targets("/fixed"), ["10.0.0.1:90", "10.0.0.3:90", "10.0.0.4:90"]);
    }

    #[test]
    fn a_route_has_the_tasks_of_its_login_service() {
        let tasks: &[At<'_>] = &[("10.0.0.1", &[]), ("10.0.0.2-", &[])];
        let domains =
            ["a.example,forward-auth=http://sso:9091,task-tls", "b.example,forward-auth=http://gone"];
        let routes = routes(&[("sso", &["sso.example"], tasks), ("web", &domains, &[])]);
        let route = routes.find("a.example", "/").unwrap();
        assert_eq!(route.login_tasks, [Target { addr: ([10, 0, 0, 1], 9091).into(), weight: 1 }]);
        assert_eq!(route.rules.task_tls.as_ref().unwrap().name, "a.example");
        assert!(routes.find("b.example", "/").unwrap().login_tasks.is_empty());
        let routes = Routes::of_name("a.example", vec![route.clone()]);
        assert_eq!(serde_json::from_str::<Routes>(&serde_json::to_string(&routes).unwrap()).unwrap(), routes);
    }

    #[test]
    fn all_tasks_have_their_turn_by_weight() {
        let target = |last: u8, weight| Target { addr: ([10, 0, 0, last], 80).into(), weight };
        let tasks = vec![target(1, 1), target(2, 3), target(3, 1)];
        let route = Route { service: "web".into(), tasks, ..Route::default() };
        let order = |draw| -> Vec<u8> {
            route.order(draw).map(|task| task.addr.ip().to_string().bytes().last().unwrap() - b'0').collect()
        };
        let firsts: Vec<u8> = (0..10).map(|draw| order(draw)[0]).collect();
        assert_eq!(firsts, [1, 2, 2, 2, 3, 1, 2, 2, 2, 3]);
        assert_eq!(order(4), [3, 1, 2], "then the others");
        let none = Route { tasks: vec![], ..route.clone() };
        assert_eq!(none.order(7).count(), 0);
    }
}
