//! Superseded: keeps tasks reachable by the ports, networks and aliases of their own spec until an update replaces them.
//!
//! Reads:   a service, its earlier specs, its wanted tasks; the ports and domains of other services.
//! Writes:  nothing.
//! Never:   keeps a port that another service has taken, or that a change without a release has removed.
//! Start:   [`refresh`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::id::ServiceId;
use swarm_types::network::Network;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::port_source::PortSources;
use swarm_types::network::set::{ServiceEndpoint, TaskEndpoint};
use swarm_types::node::Node;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::{Task, TaskSpec};

use crate::domain::former::Former;
use crate::service::change::differs_only_in_exposure;
use crate::store::View;

/// Ways to a service that only its older tasks have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Superseded {
    /// The service, with the networks, aliases, ports and domains of those tasks added.
    service: Service,
    /// Specs of those tasks, if they have other ports or domains.
    specs: Vec<ServiceSpec>,
    /// Ports that the release has removed, and the clients that they admit.
    removed: Vec<Port>,
    sources: PortSources,
    /// [`Former`] domains of those specs, on whose ports new tasks may not listen.
    former: Vec<Domain>,
}

fn ingress_ports(spec: &ServiceSpec) -> impl Iterator<Item = &Port> {
    spec.endpoint.ports.iter().filter(|port| port.mode == PublishMode::Ingress)
}

/// Returns the templates of the wanted tasks that belong to other releases.
fn templates<'a>(view: &'a View, service: &Service) -> Vec<&'a Arc<TaskSpec>> {
    let mut all = Vec::new();
    for task in view.tasks_of_service(&service.id) {
        if task.is_wanted() && !task.is_of(service) && !all.contains(&&task.spec) {
            all.push(&task.spec);
        }
    }
    let now = &service.spec.task;
    all.retain(|old| !old.runs_as(now) && !differs_only_in_exposure(old, now));
    all
}

/// True if no service, including this one, needs the port for something else.
fn is_free(view: &View, port: &Port) -> bool {
    !view.services().any(|service| {
        let mut ports = service.spec.endpoint.ports.iter().chain(&service.endpoint.ports);
        ports.any(|other| other.collides_with(port))
            || (is_port_of_domains(port) && !service.spec.domains.is_empty())
    })
}

/// Reads the entries of the changed `services` again, and those with `changed_tasks`. Adds the ones that differ to `services`.
pub(super) fn refresh(
    view: &View,
    former: &Former,
    all: &mut BTreeMap<ServiceId, Superseded>,
    changed_tasks: &BTreeSet<ServiceId>,
    services: &mut BTreeSet<ServiceId>,
) {
    // Any service may have taken or released a port.
    let others = all.keys().filter(|_| !services.is_empty());
    let due: BTreeSet<ServiceId> = others.chain(changed_tasks).chain(&*services).copied().collect();
    for id in due {
        let kept = former.kept.get(&id).map_or(&[][..], Vec::as_slice);
        let now = view.service(&id).and_then(|service| Superseded::read(view, service, kept));
        if now.as_ref() != all.get(&id) {
            services.insert(id);
            all.remove(&id);
            all.extend(now.map(|now| (id, now)));
        }
    }
}

impl Superseded {
    /// Returns none if all tasks are reached as the present spec says.
    fn read(view: &View, stored: &Service, former: &[Domain]) -> Option<Superseded> {
        let (templates, now) = (templates(view, stored), &stored.spec);
        let previous = stored.previous_spec().filter(|spec| templates.contains(&&spec.task));
        let earlier =
            || previous.into_iter().chain(stored.versions.iter().rev().map(|version| &version.spec));
        let specs = templates.iter().filter_map(|template| earlier().find(|spec| spec.task == **template));
        let differs =
            |spec: &&ServiceSpec| spec.endpoint.ports != now.endpoint.ports || spec.domains != now.domains;
        let specs: Vec<ServiceSpec> = specs.filter(differs).cloned().collect();
        let attachments = templates.iter().flat_map(|template| &template.networks);
        let attachments: Vec<_> = attachments.filter(|old| !now.task.networks.contains(old)).collect();
        if specs.is_empty() && attachments.is_empty() && former.is_empty() {
            return None;
        }
        let mut service = stored.clone();
        let networks = &mut Arc::make_mut(&mut service.spec.task).networks;
        for old in attachments {
            let Some(own) = networks.iter_mut().find(|own| own.network == old.network) else {
                networks.push(old.clone());
                continue;
            };
            let aliases: Vec<String> =
                old.aliases.iter().filter(|alias| !own.aliases.contains(alias)).cloned().collect();
            own.aliases.extend(aliases);
        }
        // Only the previous spec has the restrictions that were made during the update.
        let known =
            previous.and_then(|spec| Some((spec, PortSources::from_labels(&spec.annotations.labels).ok()?)));
        let ports = known.iter().flat_map(|(spec, _)| ingress_ports(spec));
        let is_declared = |port: &Port| now.endpoint.ports.iter().any(|own| own.collides_with(port));
        let removed: Vec<Port> = ports
            .filter(|port| port.published != 0 && !is_declared(port) && is_free(view, port))
            .copied()
            .collect();
        service.endpoint.ports.extend(&removed);
        service.spec.domains.extend_from_slice(former);
        let has_old_tasks =
            |domain: &&Domain| specs.iter().any(|spec| spec.domains.iter().any(|own| own.clashes(domain)));
        let former = former.iter().filter(has_old_tasks).cloned().collect();
        Some(Superseded {
            service,
            specs,
            removed,
            former,
            sources: known.map(|(_, sources)| sources).unwrap_or_default(),
        })
    }

    /// Returns the endpoint of the service on a network; none if nodes do not need it.
    pub(super) fn endpoint(&self, network: &Network) -> Option<ServiceEndpoint> {
        let mut endpoint = ServiceEndpoint::of(&self.service, network)?;
        for port in self.removed.iter().filter(|_| network.spec.ingress) {
            if let Some(nets) = self.sources.get(port) {
                endpoint.sources.set(port, nets);
            }
        }
        Some(endpoint)
    }

    /// Returns the endpoint of a task on a network; none if nodes do not need it.
    pub(super) fn task_endpoint(
        &self,
        task: &Task,
        node: Option<&Node>,
        network: &Network,
    ) -> Option<TaskEndpoint> {
        let mut endpoint = TaskEndpoint::of(task, Some(&self.service), node, network)?;
        if network.spec.ingress {
            endpoint.targets = self.targets(task, &endpoint.exposed);
        }
        Some(endpoint)
    }

    /// Returns [`TaskEndpoint::targets`] of a task whose image exposes these ports.
    fn targets(&self, task: &Task, exposed: &[u16]) -> BTreeMap<u16, u16> {
        let now = &self.service.spec;
        let own = self.specs.iter().find(|spec| spec.task == task.spec).unwrap_or(now);
        let own_port = |port: &Port| ingress_ports(own).find(|own| own.collides_with(port) || *own == port);
        let ports = ingress_ports(now)
            .chain(&self.removed)
            .filter_map(|port| Some((port.target, own_port(port)?.target)));
        let is_old = !task.is_of(&self.service);
        let domains = now.domains.iter().filter(|domain| is_old || !self.former.contains(domain)).filter_map(
            |domain| {
                let own = own.domains.iter().find(|own| own.clashes(domain))?;
                domain.target(exposed).zip(own.target(exposed))
            },
        );
        let pairs: Vec<(u16, u16)> = ports.chain(domains).collect();
        let mut targets: BTreeMap<u16, u16> = self.removed.iter().map(|port| (port.target, 0)).collect();
        targets.extend(self.former.iter().filter_map(|domain| Some((domain.target(exposed)?, 0))));
        targets.extend(pairs.iter().copied());
        // If the task has one target under several ports, the unchanged one decides.
        targets.retain(|target, _| !pairs.contains(&(*target, *target)));
        targets
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::cluster::Cluster;
    use swarm_types::id::NetworkId;
    use swarm_types::network::{AttachmentSpec, NetworkSpec};
    use swarm_types::task::policy::UpdateOrder;
    use swarm_types::testing;
    use swarm_types::text::port::publish;

    use super::super::topology::Topology;
    use super::*;
    use crate::context::Context;
    use crate::control;
    use crate::testbed::Testbed;

    /// A cluster, and the topology of a leader that sees each of its events.
    struct Observed {
        world: Testbed,
        topology: Topology,
        id: ServiceId,
    }

    fn web(image: &str, change: impl FnOnce(&mut ServiceSpec, &mut TaskSpec)) -> ServiceSpec {
        let mut spec = testing::service("web").replicas(2).image(image).with(change).build();
        (spec.update.order, spec.update.delay) = (UpdateOrder::StartFirst, Duration::from_secs(90));
        spec
    }

    fn with_port(image: &str, port: &str) -> ServiceSpec {
        web(image, |spec, _| spec.endpoint.ports = publish(port).unwrap())
    }

    impl Observed {
        fn new(first: ServiceSpec) -> Observed {
            let mut world = Testbed::new(&["w1"]);
            let ingress = crate::allocator::subnet::ingress(&world.view(), "c".into()).unwrap();
            world.change(|draft| {
                assert!(
                    draft.put_network(ingress)
                        && draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() })
                )
            });
            let mut ids = swarm_types::id::IdSource::new(swarm_types::id::Seed(2));
            for name in ["old", "new"] {
                let mut spec = NetworkSpec::default();
                spec.annotations.name = name.into();
                let mut ctx = Context { now: world.now, ids: &mut ids };
                world.change(|draft| assert!(control::network::create(draft, spec, &mut ctx).is_ok()));
            }
            world.crashing.push("crash".into());
            let id = world.service(first);
            world.settle(Duration::from_secs(60));
            Observed { topology: Topology::restore(&world.view()), world, id }
        }

        /// Deploys a spec, and lets a minute pass: an update replaces one of the two tasks in that time.
        fn deploy(&mut self, spec: ServiceSpec) {
            self.world.events = Some(Vec::new());
            self.world.service(spec);
            self.wait();
        }

        fn wait(&mut self) {
            self.world.settle(Duration::from_secs(60));
            self.world
                .events
                .replace(Vec::new())
                .unwrap()
                .iter()
                .for_each(|event| self.topology.observe(event));
            self.topology.refresh(&self.world.view());
        }

        fn network(&self, name: &str) -> NetworkId {
            self.world.view().network_by_name(name).unwrap().id
        }

        fn endpoint(&self, network: &str) -> Option<&ServiceEndpoint> {
            self.topology.networks[&self.network(network)].services.get(&self.id).map(AsRef::as_ref)
        }

        /// Returns the images and ports of the tasks to which a target of the service leads.
        fn reached(&self, target: u16) -> Vec<String> {
            let view = self.world.view();
            let serving = self.topology.networks[&self.network("ingress")]
                .endpoints
                .values()
                .filter(|task| task.serving);
            let image = |id| &view.task(id).unwrap().spec.container.image;
            let mut all: Vec<_> = serving
                .filter_map(|task| Some(format!("{}:{}", image(&task.task), task.target(target)?)))
                .collect();
            all.sort();
            all
        }

        fn published(&self) -> Vec<u16> {
            self.endpoint("ingress").unwrap().ports.iter().map(|port| port.published).collect()
        }
    }

    #[test]
    fn each_task_is_reached_on_its_own_target_port() {
        let with_domain = |image: &str, port: &str| {
            web(image, |spec, _| spec.domains = vec![format!("a.example:{port}").parse().unwrap()])
        };
        let by_port = |image: &str, port: &str| with_port(image, &format!("8080:{port}"));
        for spec in [&with_domain as &dyn Fn(&str, &str) -> ServiceSpec, &by_port] {
            let mut cluster = Observed::new(spec("a", "80"));
            cluster.deploy(spec("b", "3000"));
            assert_eq!(cluster.reached(3000), ["a:80", "b:3000"]);
        }
    }

    #[test]
    fn a_change_without_a_release_applies_to_all_tasks_at_once() {
        let mut cluster = Observed::new(with_port("a", "8080:80"));
        cluster.deploy(with_port("a", "9090:3000"));
        assert_eq!(cluster.published(), [9090]);
        assert_eq!(cluster.reached(3000), ["a:3000"; 2]);
        cluster.deploy(web("a", |_, _| ()));
        assert_eq!(
            (cluster.world.update_of(&cluster.id).as_str(), cluster.endpoint("ingress")),
            ("updating: update in progress", None)
        );
    }

    #[test]
    fn a_port_that_a_release_removes_leads_to_the_old_tasks_until_they_are_replaced() {
        let mut first = with_port("a", "8080:80");
        first.annotations.labels.insert("swarm.from.8080:80/tcp".into(), "10.0.0.0/8".into());
        let mut cluster = Observed::new(first);
        cluster.deploy(with_port("b", "9090:3000"));
        assert_eq!((cluster.published(), cluster.reached(80)), (vec![9090, 8080], vec!["a:80".to_owned()]));
        let endpoint = cluster.endpoint("ingress").unwrap();
        assert_eq!(
            endpoint.sources.admitted(&endpoint.ports[1], &endpoint.ports),
            Some(&["10.0.0.0/8".parse().unwrap()][..])
        );
        cluster.wait();
        assert_eq!(cluster.published(), [9090]);
    }

    #[test]
    fn a_removed_port_gives_way_to_another_service() {
        let mut cluster = Observed::new(with_port("a", "8080:80"));
        cluster.deploy(with_port("crash", "9090:80"));
        assert_eq!(cluster.published(), [9090, 8080]);
        cluster.deploy(
            testing::service("other")
                .with(|spec, _| spec.endpoint.ports = publish("8080:80").unwrap())
                .build(),
        );
        assert_eq!(cluster.published(), [9090]);
    }

    #[test]
    fn old_tasks_keep_their_networks_and_aliases() {
        let on = |image: &str, network: &str, alias: &str| {
            let attachment = AttachmentSpec {
                network: network.into(),
                aliases: vec![alias.into()],
                ..AttachmentSpec::default()
            };
            web(image, |_, task| task.networks = vec![attachment])
        };
        let mut cluster = Observed::new(on("a", "old", "one"));
        let before = cluster.endpoint("old").unwrap().clone();
        cluster.deploy(on("crash", "old", "two"));
        assert_eq!(cluster.endpoint("old").unwrap().aliases, ["two", "one"]);
        cluster.deploy(on("b", "new", "two"));
        assert_eq!((cluster.endpoint("old"), before.vips.len()), (Some(&before), 1));
        cluster.wait();
        let vips = cluster.world.view().service(&cluster.id).unwrap().endpoint.vips.clone();
        assert_eq!(
            (cluster.endpoint("old"), vips.into_keys().collect()),
            (None, vec![cluster.network("new")])
        );
    }

    #[test]
    fn nodes_get_a_service_without_a_port_while_a_domain_calls_it_for_authentication() {
        let mut cluster = Observed::new(web("sso:1", |_, task| {
            task.container.network = swarm_types::container::ContainerNetwork::Bridge
        }));
        let site = |domain: &str| {
            testing::service("site").with(|spec, _| spec.domains = vec![domain.parse().unwrap()]).build()
        };
        let known = |cluster: &Observed| {
            let tasks = cluster.topology.networks[&cluster.network("ingress")].endpoints.values();
            (cluster.endpoint("ingress").is_some(), tasks.filter(|task| task.service == cluster.id).count())
        };
        assert_eq!(known(&cluster), (false, 0));
        cluster.deploy(site("a.example,forward-auth=http://web:4181"));
        assert_eq!(known(&cluster), (true, 2));
        cluster.topology = Topology::restore(&cluster.world.view());
        assert_eq!(known(&cluster), (true, 2));
        cluster.deploy(site("a.example"));
        assert_eq!(known(&cluster), (false, 0));
    }
}
