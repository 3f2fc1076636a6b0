//! Addresses of standalone containers, and of networks with node-specific configs.

use super::*;

fn request(id: &str, name: &str, network: &str, addrs: &[&str]) -> StandaloneRequest {
    let addrs = addrs.iter().map(|addr| addr.parse().unwrap()).collect();
    StandaloneRequest { id: id.into(), name: name.into(), network: network.into(), addrs, aliases: vec![] }
}

/// Returns the addresses of a node's standalone containers, or the reasons why they have none.
fn allocated(world: &Testbed, node: &str) -> Vec<String> {
    let view = world.view();
    let places = view.node(&node.into()).unwrap().standalone.values();
    let words = |place: &swarm_types::standalone::StandalonePlace| match place.refused.as_str() {
        "" => place.addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        why => why.to_owned(),
    };
    places.map(words).collect()
}

/// Attachable networks, and addresses in use.
#[test]
fn a_container_that_is_no_task_has_an_address_or_a_reason_at_once() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    let back = network(&mut world, "back", |s| {
        (s.subnets, s.attachable) = (vec![subnet("10.1.0.0/24"), subnet("fd01::/64")], true);
    });
    network(&mut world, "tasks", |s| s.subnets = vec![subnet("10.2.0.0/24")]);
    let web = world.service(on("web", 1, &[back]));
    world.settle(SECOND);
    let report = |world: &mut Testbed, node: &str, requests: Vec<StandaloneRequest>| {
        world.edit_node(node, |n| n.description.network.standalone = requests);
        world.settle_now();
    };
    report(
        &mut world,
        "n1",
        vec![request("a", "tool", "back", &[]), request("b", "fixed", back.as_str(), &["10.1.0.77"])],
    );
    assert_eq!(allocated(&world, "n1"), ["10.1.0.4 fd01::4", "10.1.0.77 fd01::5"]);
    assert_eq!(addrs(&live(&world, &web)[0])[0], "10.1.0.3");
    let view = world.view();
    let refused = |request| {
        let mut other = world_of(&view, world.now);
        report(&mut other, "n2", vec![request]);
        allocated(&other, "n2").remove(0)
    };
    for (request, why) in [
        (request("c", "x", "nothing", &[]), "network nothing not found"),
        (
            request("c", "x", "tasks", &[]),
            "network tasks is for tasks only: it was not created with --attachable",
        ),
        (
            request("c", "x", "ingress", &[]),
            "network ingress is for tasks only: it was not created with --attachable",
        ),
        (request("c", "x", "back", &["10.1.0.77"]), "address 10.1.0.77 of network back is in use"),
        (request("c", "x", "back", &["10.1.0.1"]), "address 10.1.0.1 of network back is in use"),
        (request("c", "x", "back", &["10.1.0.255"]), "address 10.1.0.255 of network back is in use"),
        (request("c", "x", "back", &["10.9.0.1"]), "address 10.9.0.1 is not in any subnet of network back"),
        (request("c", "x", "back", &["10.1.0.8", "10.1.0.9"]), "two addresses of 10.1.0.0/24 were requested"),
        (request("c", "WEB", "back", &[]), "the name `WEB` is in use on network back by service web"),
        (request("c", "AL", "back", &[]), "the name `AL` is in use on network back by service web"),
        (
            request("c", "Tool", "back", &[]),
            "the name `Tool` is in use on network back by a container of node n1",
        ),
        (request("c", "a b", "back", &[]), "container: invalid name: `a b`"),
    ] {
        assert!(refused(request.clone()).starts_with(why), "{request:?}: {}", refused(request.clone()));
    }
    let removal = |world: &Testbed| {
        let mut draft = crate::store::Draft::new(world.view(), world.now);
        control::network::remove(&mut draft, &back).map_err(|e| e.to_string())
    };
    world.change(|d| control::service::remove(d, &web).unwrap());
    world.settle(SECOND);
    assert!(removal(&world).unwrap_err().contains("in use by container tool on node n1"));
    // The container ends: its node no longer reports it.
    report(&mut world, "n1", vec![request("b", "fixed", "back", &["10.1.0.77"])]);
    assert_eq!(allocated(&world, "n1"), ["10.1.0.77 fd01::5"]);
    let again =
        vec![request("b", "fixed", "back", &["10.1.0.77"]), request("d", "tool", "back", &["10.1.0.4"])];
    report(&mut world, "n1", again);
    assert!(
        allocated(&world, "n1")[1].starts_with("10.1.0.4 "),
        "it starts again, and has its address again"
    );
    world.change(|d| control::node::remove(d, &"n1".into(), true).unwrap());
    world.settle_now();
    assert_eq!(removal(&world), Ok(()));
}

/// Otherwise, clients of the service would reach the container.
#[test]
fn a_container_cannot_request_what_a_service_has_just_released() {
    let mut world = cluster(ClusterSpec::default(), &["n1"]);
    let back = network(&mut world, "back", |s| {
        (s.subnets, s.attachable) = (vec![subnet("10.1.0.0/24")], true);
    });
    let web = world.service(on("web", 1, &[back]));
    world.settle(SECOND);
    let (vip, task) = ("10.1.0.2", "10.1.0.3");
    assert_eq!(world.view().service(&web).unwrap().endpoint.vips[&back][0].to_string(), vip);
    assert_eq!(addrs(&live(&world, &web)[0])[0], task);
    world.change(|d| control::service::remove(d, &web).unwrap());
    world.settle(SECOND);
    let allocate = |world: &mut Testbed, ids: [&str; 2]| {
        let requests = vec![request(ids[0], "one", "back", &[vip]), request(ids[1], "two", "back", &[task])];
        world.edit_node("n1", |n| n.description.network.standalone = requests);
        world.settle_now();
        allocated(world, "n1")
    };
    let in_use = |addr| format!("address {addr} of network back is in use");
    assert_eq!(allocate(&mut world, ["a", "b"]), [in_use(vip), in_use(task)]);
    world.settle(60 * SECOND);
    assert_eq!(allocate(&mut world, ["c", "d"]), [vip, task]);
}

/// Networks with node-specific configs.
#[test]
fn a_network_of_the_nodes_own_settings_is_where_they_are() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    let lan = network(&mut world, "lan", |s| {
        (s.driver, s.encrypted, s.config_from) = (NetworkDriver::Macvlan, false, "rack".into());
    });
    let id = world.service(on("web", 2, &[lan]));
    world.settle(SECOND);
    assert_eq!(live(&world, &id)[0].status.err, "no suitable node (network config missing on 2 nodes)");
    world.edit_node("n2", |n| {
        n.description.network.configs.insert("rack".into(), NetworkConfig::default());
    });
    world.settle(SECOND);
    let tasks = live(&world, &id);
    assert!(tasks.iter().all(|t| t.node == "n2".into() && t.attachments[0].addrs.is_empty()), "{tasks:?}");
}

/// Tasks and hosts share a physical network: no task gets the address of a host, even if the host gets it later.
#[test]
fn tasks_on_a_wire_do_not_get_the_addresses_of_hosts() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    let host = |world: &mut Testbed, node: &str, addr: &str| {
        let site = vec![SitePrefix { kind: SiteKind::Address, net: addr.parse().unwrap() }];
        world.edit_node(node, |n| n.description.network.site = site);
    };
    host(&mut world, "n1", "192.0.2.2/24");
    let lan = network(&mut world, "lan", |s| {
        (s.driver, s.encrypted) = (NetworkDriver::Macvlan, false);
        s.subnets = vec![subnet("192.0.2.0/24")];
        s.options.insert("parent".into(), "eth0".into());
    });
    let id = world.service(on("web", 1, &[lan]));
    world.settle(SECOND);
    assert_eq!(live(&world, &id)[0].attachments[0].addrs, ["192.0.2.3".parse::<IpAddr>().unwrap()]);
    host(&mut world, "n2", "192.0.2.4/24");
    let id = world.service(on("late", 1, &[lan]));
    world.settle(SECOND);
    assert_eq!(live(&world, &id)[0].attachments[0].addrs, ["192.0.2.5".parse::<IpAddr>().unwrap()]);
}

/// A container restarts during an update and requests its old address, while no other address is free or in quarantine.
#[test]
fn an_update_does_not_wait_for_an_address_that_a_container_has_taken() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    let small = network(&mut world, "small", |s| {
        (s.subnets, s.attachable) = (vec![subnet("10.1.0.0/29")], true);
    });
    let fixed = request("a", "tool", "small", &["10.1.0.6"]);
    let report = |world: &mut Testbed, requests| {
        world.edit_node("n1", |n| n.description.network.standalone = requests);
    };
    report(&mut world, vec![fixed.clone()]);
    let mut spec = on("web", 3, &[small]);
    (spec.update.order, spec.update.monitor) = (UpdateOrder::StartFirst, Duration::ZERO);
    let id = world.service(spec.clone());
    world.settle(SECOND);
    report(&mut world, vec![]);
    world.settle(SECOND);
    std::sync::Arc::make_mut(&mut spec.task).force_update = 1;
    world.service(spec);
    world.settle(SECOND);
    assert!(
        world.tasks(&id).contains("no available IPv4 addresses on network small"),
        "{}",
        world.tasks(&id)
    );
    report(&mut world, vec![fixed]);
    world.settle(10 * SECOND);
    assert_eq!(allocated(&world, "n1"), ["10.1.0.6"]);
    assert_eq!(world.update_of(&id), "completed: update completed", "{}", world.tasks(&id));
}
