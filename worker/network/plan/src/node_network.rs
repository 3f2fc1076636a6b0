//! Node network: containers of `docker run` on the networks that their node has alone.
//!
//! Such a container has a device `ethN` for each of these networks, where N is the place of the network in its
//! attachments. An attachment without a network keeps the place of one that the container has left, so that the names of
//! the other devices stay. As soon as the user has chosen the name of one device, the names of all are stored.
//!
//! Reads:   the spec of a container, its attachments, the networks.
//! Writes:  nothing: returns attachments, names, published ports.
//! Never:   concerns tasks that managers attach to networks.
//! Start:   [`places`], [`is_on`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarm_types::container::ContainerNetwork;
use swarm_types::id::{NetworkId, ServiceId};
use swarm_types::network::endpoint::PublishMode;
use swarm_types::network::node_network::{LINK, NodeNetworks, PRIORITY, bridge, is_of_node};
use swarm_types::network::{Attachment, AttachmentSpec, Network};
use swarm_types::standalone::{link_local, mac_address};
use swarm_types::task::{STANDALONE, Task};
use swarm_types::valid;

use super::address;
use super::kernel::Mac;
use super::node_subnet::has_ipv4;
use super::planner::LocalTask;
use super::port::{Holder, PortKey};
use super::underlay::{Facts, LEAST_V6};

/// Option of an attachment with the name of the container's device.
pub const DEVICE: &str = "com.docker.network.endpoint.ifname";
/// Option with the host's address for published ports without one.
pub const HOST_ADDRESS: &str = "com.docker.network.bridge.host_binding_ipv4";

/// True for a container that a user started on this node, and for a task on the default bridge: managers attach them to no
/// network.
pub fn is_on(task: &LocalTask) -> bool {
    let is_own = |a: &Attachment| a.network.is_empty() || is_of_node(a.network);
    !task.standalone && task.attachments.iter().all(is_own)
}

/// True for a container that a user started on this node.
pub fn is_of_user(task: &LocalTask) -> bool {
    is_on(task) && !task.outbound_only
}

/// Returns the attachments of a container that starts: the node's own networks of its spec, or the default bridge if it is
/// to have a way out and none of these gives one.
///
/// # Errors
/// Returns a network that does not exist any more.
pub fn places(task: &Task, networks: &NodeNetworks) -> Result<Vec<Attachment>, NetworkId> {
    let spec = &task.spec;
    let own = spec.networks.iter().filter(|place| is_of_node(place.network));
    let own: Vec<&AttachmentSpec> = own.collect();
    if let Some(gone) = own.iter().find(|place| !networks.contains_key(&place.network)) {
        return Err(gone.network);
    }
    let mut places: Vec<Attachment> = own.iter().map(|place| attachment(task, place)).collect();
    let is_open = |place: &&AttachmentSpec| networks.get(&place.network).is_some_and(|n| !n.spec.internal);
    let has_others = spec.networks.len() > own.len();
    let lacks_way_out = own.is_empty() || (has_others && !own.iter().any(is_open));
    if spec.container.network == ContainerNetwork::Bridge && lacks_way_out || spec.is_on_node_bridge() {
        places.push(Attachment { network: bridge(), ..Attachment::default() });
    }
    Ok(places)
}

/// Checks the name of a new network. Clients put it into the paths of their requests.
///
/// # Errors
/// Returns the reason why it is refused.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_odd = |c: char| c == '/' || c.is_control();
    match name {
        _ if name.trim().is_empty() => Err("network name cannot be empty".into()),
        "." | ".." => Err(format!("invalid network name `{name}`: it cannot be used in requests")),
        _ if name != name.trim() || name.contains(is_odd) => Err(format!(
            "invalid network name `{}`: it contains a slash, a control character, or a leading or trailing \
             space",
            name.escape_debug()
        )),
        _ => Ok(()),
    }
}

/// Returns the attachment of a container to one network, with the names by which others find it there.
pub fn attachment(task: &Task, place: &AttachmentSpec) -> Attachment {
    let mut aliases: Vec<String> = Vec::new();
    let container = task.status.container.as_ref();
    let short_id = container.and_then(|container| container.container_id.get(..12)).unwrap_or_default();
    let own = [&task.service_annotations.name, &task.spec.container.hostname].map(String::as_str);
    for name in own.into_iter().chain([short_id]).chain(place.aliases.iter().map(String::as_str)) {
        let is_known = aliases.iter().any(|known| known.eq_ignore_ascii_case(name));
        if !is_known && valid::aliases(&[name.to_owned()]).is_ok() {
            aliases.push(name.to_owned());
        }
    }
    Attachment { network: place.network, addrs: place.addrs.clone(), aliases }
}

/// Applies the choices of the user for a container on one network: its priority as the way to other hosts, MAC address
/// and name of the device, and links.
pub fn choose(task: &mut LocalTask, place: &AttachmentSpec) {
    let (network, options) = (place.network, &place.options);
    let priority = options.get(PRIORITY).and_then(|text| text.parse().ok());
    task.priorities.extend(priority.filter(|priority| *priority != 0).map(|priority| (network, priority)));
    if is_of_node(network) {
        task.macs.extend(mac_address::of(options).map(|mac| (network, Mac(mac))));
        task.devices.extend(options.get(DEVICE).map(|name| (network, name.clone())));
        let local = link_local::of(options);
        if !local.is_empty() {
            task.link_local.insert(network, local);
        }
        // Other names cannot be looked up.
        let is_name = |name: &String| valid::aliases(std::slice::from_ref(name)).is_ok();
        let link = |(option, name): (&String, &String)| {
            let (alias, name) = (option.strip_prefix(LINK)?.to_lowercase(), name.to_lowercase());
            (is_name(&alias) && is_name(&name)).then_some((alias, name))
        };
        task.links.extend(options.iter().filter_map(link));
    }
}

/// Returns the name of a container's device on its n-th network.
pub(crate) fn device_name(task: &LocalTask, n: usize) -> String {
    let chosen = task.attachments.get(n).and_then(|place| task.devices.get(&place.network));
    chosen.cloned().unwrap_or_else(|| address::eth(n))
}

/// Gives the devices without a name the first free `ethN`, if the user has chosen the name of another one.
pub fn name_devices(task: &mut LocalTask) {
    if task.devices.is_empty() {
        return;
    }
    let networks: Vec<NetworkId> = task.attachments.iter().map(|place| place.network).collect();
    for network in networks.into_iter().filter(|network| !network.is_empty()) {
        if !task.devices.contains_key(&network) {
            let is_free = |name: &String| !task.devices.values().any(|taken| taken == name);
            task.devices.extend((0..).map(address::eth).find(is_free).map(|name| (network, name)));
        }
    }
}

/// Stores the names of the devices of a running container, which keep them when another one gets a chosen name.
pub fn keep_names(task: &mut LocalTask) {
    for n in 0..task.attachments.len() {
        let name = device_name(task, n);
        let network = task.attachments[n].network;
        if !network.is_empty() {
            task.devices.insert(network, name);
        }
    }
}

/// Returns the addresses that containers have on a network.
pub fn taken<'a>(network: NetworkId, tasks: impl Iterator<Item = &'a LocalTask>) -> BTreeSet<IpAddr> {
    let places = tasks.flat_map(|task| &task.attachments).filter(|place| place.network == network);
    places.flat_map(|place| place.addrs.iter().copied()).collect()
}

/// Returns a link-local address of a container that another one has already.
pub fn taken_link_local<'a>(
    task: &LocalTask,
    mut others: impl Iterator<Item = &'a LocalTask>,
) -> Option<Ipv4Addr> {
    let all = |task: &'a LocalTask| task.link_local.values().flatten();
    let own: BTreeSet<Ipv4Addr> = task.link_local.values().flatten().copied().collect();
    if own.is_empty() {
        return None;
    }
    others.find_map(|other| all(other).find(|addr| other.id != task.id && own.contains(*addr)).copied())
}

/// Adds an attachment at the first free place.
pub fn join(task: &mut LocalTask, place: Attachment) {
    match task.attachments.iter_mut().find(|a| a.network.is_empty()) {
        Some(left) => *left = place,
        None => task.attachments.push(place),
    }
}

/// Removes a container from a network. Its other attachments keep their places.
pub fn leave(task: &mut LocalTask, network: NetworkId) {
    task.priorities.remove(&network);
    task.macs.remove(&network);
    task.devices.remove(&network);
    task.link_local.remove(&network);
    for place in task.attachments.iter_mut().filter(|place| place.network == network) {
        *place = Attachment::default();
    }
    while task.attachments.last().is_some_and(|last| last.network.is_empty()) {
        task.attachments.pop();
    }
}

/// Returns the network by which a container reaches other hosts, and on which its published ports are: as in Docker, that
/// of the highest priority, then the first by name, of those that are not internal. One without IPv4 comes last.
pub(crate) fn way_out<'a>(task: &LocalTask, networks: &'a NodeNetworks) -> Option<&'a Network> {
    let all = task.attachments.iter().filter_map(|place| networks.get(&place.network));
    let open = all.filter(|network| !network.spec.internal);
    let rank = |network: &Network| Reverse(task.priorities.get(&network.id).copied().unwrap_or_default());
    let first = open.min_by(|a, b| {
        let by_name = || a.spec.annotations.name.cmp(&b.spec.annotations.name);
        let by_version = || has_ipv4(&b.spec).cmp(&has_ipv4(&a.spec));
        by_version().then_with(|| rank(a).cmp(&rank(b))).then_with(by_name)
    });
    first.map(|network| &**network)
}

/// Returns the MTU that the user chose for a network, or else that of the host: larger segments from a server would be dropped
/// before they reach the host, often without an ICMP message.
pub(crate) fn mtu(network: &Network, facts: &Facts) -> u32 {
    match (network.spec.mtu, facts.bridge_mtu()) {
        (0, 0) => 0,
        (0, of_host) if network.subnets.iter().any(|subnet| subnet.gateway.is_ipv6()) => {
            of_host.max(LEAST_V6)
        }
        (0, of_host) => of_host,
        (chosen, _) => chosen,
    }
}

/// Applies the network's host address to published ports without one.
pub fn bind(task: &mut LocalTask, networks: &NodeNetworks) {
    let network = way_out(task, networks).filter(|_| is_on(task));
    let addr = network.and_then(|network| network.spec.options.get(HOST_ADDRESS)?.parse().ok());
    if let Some(addr) = addr.filter(|addr: &IpAddr| !addr.is_unspecified()) {
        task.ports.iter_mut().for_each(|port| port.host_ip = port.host_ip.or(Some(addr)));
    }
}

/// Returns the address of the host for a container: that on its way out, or else on its first network.
pub fn gateway(task: &LocalTask, networks: &NodeNetworks) -> Option<IpAddr> {
    let mut all =
        task.attachments.iter().filter_map(|place| networks.get(&place.network)).map(|network| &**network);
    let network = way_out(task, networks).or_else(|| all.next())?;
    network.subnets.first().map(|subnet| subnet.gateway)
}

/// True if other hosts can reach published ports of the container, which lead to its IPv4 address.
pub fn publishes(task: &LocalTask, networks: &NodeNetworks) -> bool {
    way_out(task, networks).is_some_and(|network| has_ipv4(&network.spec))
}

/// Returns the ports of this node that such containers publish.
pub fn published<'a>(
    tasks: impl Iterator<Item = &'a LocalTask>,
    networks: &NodeNetworks,
) -> BTreeMap<PortKey, Holder> {
    let mut all = BTreeMap::new();
    for task in tasks.filter(|task| is_on(task) && publishes(task, networks)) {
        for port in &task.ports {
            let Some(key) = PortKey::of(port) else { continue };
            let holder = Holder {
                service: ServiceId::new(STANDALONE),
                name: task.id.to_string(),
                mode: PublishMode::Host,
                target: port.target,
                serving: true,
            };
            all.insert(key, holder);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::network::NetworkSpec;
    use swarm_types::network::endpoint::Port;

    use super::*;

    const OPEN: &str = "aaaaaaaaaaaaaaaaaaaaaaaa";
    const INNER: &str = "bbbbbbbbbbbbbbbbbbbbbbbb";

    fn networks() -> NodeNetworks {
        let network = |id: &str, name: &str, internal| {
            let mut spec = NetworkSpec { internal, ..NetworkSpec::default() };
            spec.annotations.name = name.into();
            (id.into(), Arc::new(Network { id: id.into(), spec, ..Network::default() }))
        };
        [network("bridge", "bridge", false), network(OPEN, "web", false), network(INNER, "db", true)].into()
    }

    fn task(own: ContainerNetwork, networks: &[&str]) -> Task {
        let mut task = Task::default();
        let spec = Arc::make_mut(&mut task.spec);
        spec.container.network = own;
        let place = |id: &&str| AttachmentSpec { network: (*id).into(), ..AttachmentSpec::default() };
        spec.networks = networks.iter().map(place).collect();
        task
    }

    #[test]
    fn the_default_bridge_is_for_containers_without_another_way_out() {
        use ContainerNetwork::{Bridge, Loopback};
        let on = |own, wanted: &[&str]| {
            let places = places(&task(own, wanted), &networks())?;
            Ok::<_, NetworkId>(places.iter().map(|place| place.network.to_string()).collect::<Vec<_>>())
        };
        assert_eq!(on(Bridge, &[]), Ok(vec!["bridge".into()]));
        assert_eq!(on(Loopback, &[]), Ok(vec![]));
        assert_eq!(on(Bridge, &["of-the-cluster"]), Ok(vec!["bridge".into()]));
        assert_eq!(on(Bridge, &[OPEN, INNER]), Ok(vec![OPEN.into(), INNER.into()]));
        assert_eq!(on(Bridge, &[INNER]), Ok(vec![INNER.into()]), "it has left the other one");
        assert_eq!(on(Bridge, &[INNER, "of-the-cluster"]), Ok(vec![INNER.into(), "bridge".into()]));
        let gone = "cccccccccccccccccccccccc";
        assert_eq!(on(Bridge, &[gone]), Err(gone.into()));
    }

    #[test]
    fn a_network_has_a_name_that_paths_can_hold() {
        for name in ["web", "shop_back.1", "my net", "größe"] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        for name in ["", " ", "../x", "a/b", ".", "..", " web", "web\n", "a\u{7}b"] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
    }

    #[test]
    fn a_link_is_a_name_for_one_container_only() {
        let mut local = LocalTask::default();
        let link = |alias: &str| (format!("{LINK}{alias}"), "shop-Postgres-1".to_owned());
        let options = [link("DB"), link(""), link("a b"), link("a\nend"), ("other".into(), "x".into())];
        let place =
            AttachmentSpec { network: OPEN.into(), options: options.into(), ..AttachmentSpec::default() };
        choose(&mut local, &place);
        assert_eq!(local.links, [("db".to_owned(), "shop-postgres-1".to_owned())].into());
    }

    #[test]
    fn others_find_a_container_by_each_of_its_names_once() {
        let mut task = task(ContainerNetwork::Bridge, &[OPEN]);
        Arc::make_mut(&mut task.service_annotations).name = "shop-web-1".into();
        Arc::make_mut(&mut task.spec).container.hostname = "0123456789ab".into();
        task.status.container.get_or_insert_default().container_id = "0123456789abcdef".into();
        let place =
            AttachmentSpec { aliases: vec!["web".into(), "WEB".into(), "a b".into()], ..Default::default() };
        assert_eq!(attachment(&task, &place).aliases, ["shop-web-1", "0123456789ab", "web"]);
    }

    #[test]
    fn a_device_keeps_its_name_when_another_network_is_left() {
        let place = |id: &str| Attachment { network: id.into(), ..Attachment::default() };
        let port = Port { target: 80, published: 8080, ..Port::default() };
        let attachments = vec![place("bridge"), place(OPEN), place(INNER)];
        let mut task = LocalTask { attachments, ports: vec![port], ..LocalTask::default() };
        let names =
            |task: &LocalTask| task.attachments.iter().map(|a| a.network.to_string()).collect::<Vec<_>>();
        task.priorities = [(OPEN.into(), 1), (INNER.into(), 2)].into();
        assert_eq!(
            way_out(&task, &networks()).unwrap().id.as_str(),
            OPEN,
            "internal networks do not lead outside"
        );
        task.priorities.clear();
        assert_eq!(way_out(&task, &networks()).unwrap().id, bridge());
        leave(&mut task, bridge());
        assert_eq!((names(&task), is_on(&task)), (vec![String::new(), OPEN.into(), INNER.into()], true));
        assert_eq!(way_out(&task, &networks()).unwrap().id.as_str(), OPEN, "published ports move with it");
        leave(&mut task, OPEN.into());
        assert!(published([&task].into_iter(), &networks()).is_empty(), "internal networks open no ports");
        join(&mut task, place(OPEN));
        assert_eq!(names(&task), [OPEN, "", INNER]);
        assert_eq!(published([&task].into_iter(), &networks()).len(), 1);
        let mut bound = networks();
        let open = Arc::make_mut(bound.get_mut(&OPEN.into()).unwrap());
        open.spec.options.insert(HOST_ADDRESS.into(), "127.0.0.1".into());
        bind(&mut task, &bound);
        assert_eq!(task.ports[0].host_ip, Some([127, 0, 0, 1].into()), "for this host only");
        leave(&mut task, INNER.into());
        assert_eq!(names(&task), [OPEN]);
    }
}
