//! Links (`docker run --link`): a container finds another one under a name of its own, by `/etc/hosts`. On the default bridge,
//! which has no names, it also gets variables with the address, ports and environment of the other one.

use std::net::IpAddr;
use std::sync::Arc;

use swarm_proto::v1::standalone_container as wire;
use swarm_types::container::HostName;
use swarm_types::id::TaskId;
use swarm_types::network::AttachmentSpec;
use swarm_types::network::node_network::{LINK, bridge, has_names};
use swarm_types::task::Task;
use swarm_worker_executor::ExecError;

use super::node_network::is_on;
use super::{All, Container, Refusal, Shared, StandaloneContainers, State, lock};

/// Link to another container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Link {
    /// Id of the other container for Docker's clients.
    pub container_id: String,
    /// Name of the other container for this one.
    pub alias: String,
    /// Ports that the other container exposes, as `5432/tcp`.
    pub exposed: Vec<String>,
    /// Environment of the other container.
    pub env: Vec<String>,
    /// Name of the other container. If it is removed, the next one with this name takes its place.
    pub name: String,
}

impl From<&Link> for wire::Link {
    fn from(link: &Link) -> Self {
        let Link { container_id, alias, exposed, env, name } = link.clone();
        wire::Link { container_id, alias, exposed, env, name }
    }
}

impl From<wire::Link> for Link {
    fn from(link: wire::Link) -> Self {
        let wire::Link { container_id, alias, exposed, env, name } = link;
        Link { container_id, alias, exposed, env, name }
    }
}

/// Variables that concern the other container's own programs only.
const LEFT_OUT: [&str; 2] = ["HOME=", "PATH="];

impl Shared {
    /// Returns a container that is about to start as a task, with the names and variables of its links.
    ///
    /// # Errors
    /// It was removed, or is on the default bridge while a linked container does not run there.
    pub(super) fn with_links(&self, id: TaskId) -> Result<Task, ExecError> {
        let all = lock(&self.all);
        let own = all.by_id.get(&id).map(|entry| &entry.container);
        let own = own.ok_or_else(|| ExecError::Fatal("the container was removed".into()))?;
        let mut task = own.task.clone();
        // Other containers find it by this id, too.
        task.status.container.get_or_insert_default().container_id.clone_from(&own.container_id);
        name_links(&mut task, &all, &own.links);
        let networks = &own.task.spec.networks;
        let has_default_bridge =
            networks.is_empty() || networks.iter().any(|place| place.network == bridge());
        for link in &own.links {
            let (other, addr, has_variables) = match linked(&all, own, link) {
                Ok(found) => found,
                // As in Docker, where `docker compose restart` starts all containers at once. The address follows when
                // both run.
                Err(_) if !has_default_bridge => continue,
                Err(e) => return Err(ExecError::Fatal(e)),
            };
            let spec = Arc::make_mut(&mut task.spec);
            for host in hosts(link, other, addr) {
                // Another link may lead to the same container.
                if !spec.container.hosts.contains(&host) {
                    spec.container.hosts.push(host);
                }
            }
            if has_variables {
                let name = &own.task.service_annotations.name;
                // The first ones, so that the container's own settings win.
                let own = std::mem::replace(&mut spec.container.env, variables(name, link, addr));
                spec.container.env.extend(own);
            }
        }
        Ok(task)
    }

    /// Corrects the addresses of running linked containers after the start of one of them.
    pub(super) fn tell_linked(&self, id: TaskId) {
        let all = lock(&self.all);
        let Some(started) = all.by_id.get(&id).map(|entry| &entry.container.container_id) else { return };
        let running =
            all.by_id.values().map(|entry| &entry.container).filter(|container| is_running(container));
        for own in running {
            let concerns = |link: &&Link| {
                own.container_id == *started
                    || target(&all, link).is_some_and(|other| other.container_id == *started)
            };
            for link in own.links.iter().filter(concerns) {
                let Ok((other, addr, _)) = linked(&all, own, link) else { continue };
                if let Err(e) = self.executor.put_hosts(own.task.id, &hosts(link, other, addr)) {
                    tracing::warn!(container.id = %own.task.id, error = %e, "cannot change the address of a linked container");
                }
            }
        }
    }
}

impl StandaloneContainers {
    /// Adds links to a container. They apply at once if it runs, together with the other containers.
    ///
    /// # Errors
    /// The container does not exist.
    pub async fn link(&self, container_id: &str, links: Vec<Link>) -> Result<(), Refusal> {
        self.ready().await;
        let id = self.shared.change(container_id, |entry| {
            entry.container.links.extend(links);
            entry.container.task.id
        })?;
        self.shared.tell_linked(id);
        self.name_links_of(id).await
    }

    /// Makes the links of a running container known to the DNS server of its networks.
    async fn name_links_of(&self, id: TaskId) -> Result<(), Refusal> {
        let running = {
            let all = lock(&self.shared.all);
            let own = all.by_id.get(&id).map(|entry| &entry.container).filter(|own| is_running(own));
            own.map(|own| {
                let mut task = own.task.clone();
                name_links(&mut task, &all, &own.links);
                task
            })
        };
        let Some(task) = running else { return Ok(()) };
        for place in task.spec.networks.iter().filter(|place| has_names(place.network)) {
            self.shared.executor.networks().join(&task, place.clone()).await?;
        }
        Ok(())
    }

    /// Removes a link of a container, from its next start on.
    ///
    /// # Errors
    /// The container does not exist, or has no link with this name.
    pub async fn unlink(&self, container_id: &str, alias: &str) -> Result<(), Refusal> {
        self.ready().await;
        let is_removed = self.shared.change(container_id, |entry| {
            let links = &mut entry.container.links;
            let before = links.len();
            links.retain(|link| link.alias != alias);
            links.len() < before
        })?;
        match is_removed {
            true => Ok(()),
            false => Err(Refusal::Missing(format!(
                "Cannot get parent link {alias}: the container has no such link"
            ))),
        }
    }
}

/// Adds the links to the options of the networks on which the DNS server finds the other containers by name.
fn name_links(task: &mut Task, all: &All, links: &[Link]) {
    let named = |link: &Link| {
        let other = target(all, link).map_or(&link.name, |other| &other.task.service_annotations.name);
        (format!("{LINK}{}", link.alias), other.clone())
    };
    let options: Vec<(String, String)> =
        links.iter().map(named).filter(|(_, name)| !name.is_empty()).collect();
    if !options.is_empty() {
        let places = Arc::make_mut(&mut task.spec).networks.iter_mut();
        let add = |place: &mut AttachmentSpec| place.options.extend(options.iter().cloned());
        places.filter(|place| has_names(place.network)).for_each(add);
    }
}

fn is_running(container: &Container) -> bool {
    matches!(container.state, State::Running | State::Paused)
}

/// Returns the other container, which `docker compose up` may have replaced by one of the same name.
fn target<'a>(all: &'a All, link: &Link) -> Option<&'a Container> {
    let mut others = all.by_id.values().map(|entry| &entry.container);
    let same = others.clone().find(|other| other.container_id == link.container_id);
    let has_name = |other: &&Container| other.task.service_annotations.name == link.name;
    same.or_else(|| others.find(has_name).filter(|_| !link.name.is_empty()))
}

/// Returns the other container, its address, and whether it is on the default bridge.
fn linked<'a>(all: &'a All, own: &Container, link: &Link) -> Result<(&'a Container, IpAddr, bool), String> {
    let name = &own.task.service_annotations.name;
    let other = target(all, link);
    let Some(other) = other.filter(|other| is_running(other)) else {
        let id = other.map_or(&link.container_id, |other| &other.task.service_annotations.name);
        return Err(format!("Cannot link to a non running container: /{id} AS /{name}/{}", link.alias));
    };
    let places = other.task.status.container.iter().flat_map(|status| &status.attachments);
    let mut shared = places.filter(|place| is_on(&own.task.spec, place.network));
    let found = shared.find_map(|place| Some((*place.addrs.first()?, place.network == bridge())));
    let (addr, is_on_bridge) = found.ok_or_else(|| {
        let other = &other.task.service_annotations.name;
        format!("Cannot link to /{other} AS /{name}/{}: no network has both containers", link.alias)
    })?;
    Ok((other, addr, is_on_bridge))
}

fn hosts(link: &Link, other: &Container, ip: IpAddr) -> Vec<HostName> {
    let mut names = vec![&link.alias];
    for name in [&other.task.spec.container.hostname, &other.task.service_annotations.name] {
        if !name.is_empty() && !names.contains(&name) {
            names.push(name);
        }
    }
    names.into_iter().map(|name| HostName { name: name.clone(), ip }).collect()
}

/// Returns Docker's variables of a link.
fn variables(name: &str, link: &Link, addr: IpAddr) -> Vec<String> {
    let prefix = link.alias.to_uppercase().replace('-', "_");
    let mut ports: Vec<(u16, &str)> = Vec::new();
    for port in &link.exposed {
        let (number, protocol) = port.split_once('/').unwrap_or((port.as_str(), "tcp"));
        ports.extend(number.parse().ok().map(|number| (number, protocol)));
    }
    ports.sort_unstable();
    ports.dedup();
    let url = |(port, protocol): &(u16, &str)| format!("{protocol}://{addr}:{port}");
    let mut all: Vec<String> =
        ports.first().map(|first| format!("{prefix}_PORT={}", url(first))).into_iter().collect();
    for port in &ports {
        let (number, protocol) = port;
        let each = format!("{prefix}_PORT_{number}_{}", protocol.to_uppercase());
        all.push(format!("{each}={}", url(port)));
        all.push(format!("{each}_ADDR={addr}"));
        all.push(format!("{each}_PORT={number}"));
        all.push(format!("{each}_PROTO={protocol}"));
    }
    all.push(format!("{prefix}_NAME=/{name}/{}", link.alias));
    let env = link.env.iter().filter(|line| !LEFT_OUT.iter().any(|out| line.starts_with(out)));
    all.extend(env.map(|line| format!("{prefix}_ENV_{line}")));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dns_server_gets_the_name_of_the_linked_container() {
        let link = Link { alias: "db".into(), name: "shop-postgres-1".into(), ..Link::default() };
        let mut task = Task::default();
        let place = |network: &str| AttachmentSpec { network: network.into(), ..AttachmentSpec::default() };
        Arc::make_mut(&mut task.spec).networks = vec![place("bridge"), place("aaaaaaaaaaaaaaaaaaaaaaaa")];
        name_links(&mut task, &All::default(), &[link]);
        let [bridge, named] = task.spec.networks.as_slice() else { panic!("{task:?}") };
        assert!(bridge.options.is_empty(), "it has no names");
        assert_eq!(named.options, [("link.db".to_owned(), "shop-postgres-1".to_owned())].into());
    }

    #[test]
    fn variables_are_those_of_docker() {
        let link = Link {
            alias: "my-pg".into(),
            exposed: vec!["5433/tcp".into(), "5432/tcp".into(), "5432/tcp".into()],
            env: vec!["PATH=/bin".into(), "PG_MAJOR=17".into()],
            ..Link::default()
        };
        let all = variables("web", &link, [172, 17, 0, 2].into());
        let first = [
            "MY_PG_PORT=tcp://172.17.0.2:5432",
            "MY_PG_PORT_5432_TCP=tcp://172.17.0.2:5432",
            "MY_PG_PORT_5432_TCP_ADDR=172.17.0.2",
            "MY_PG_PORT_5432_TCP_PORT=5432",
            "MY_PG_PORT_5432_TCP_PROTO=tcp",
        ];
        assert_eq!((&all[..5], all.len()), (&first.map(String::from)[..], 11));
        assert_eq!(all[9..], ["MY_PG_NAME=/web/my-pg", "MY_PG_ENV_PG_MAJOR=17"]);
    }
}
