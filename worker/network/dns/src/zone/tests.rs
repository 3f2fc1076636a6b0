use super::*;
use crate::testing::{change_network, entry, network, service, serving, starting, task};
use swarm_types::id::NetworkId;
use swarm_types::network::set::{NetworkChange, NetworkSet};

fn shown(zone: &Zone, name: &str) -> String {
    shown_to(None, zone, name)
}

fn shown_to(own: Option<ServiceId>, zone: &Zone, name: &str) -> String {
    match zone.find(name, own) {
        None => "-".into(),
        Some(Found::Missing) => "missing".into(),
        Some(found) => {
            let mut addrs: Vec<String> = zone.addrs(&found).iter().map(IpAddr::to_string).collect();
            addrs.sort();
            addrs.join(" ")
        }
    }
}

fn front() -> (NetworkSet, NetworkId, Vec<TaskId>) {
    let mut set = NetworkSet::default();
    let net = network(&mut set, "Front", 1);
    service(&mut set, net, "Web", &["www", "shared", "www.example.com"], &["10.1.1.1", "fd00:1::100"]);
    service(&mut set, net, "db", &["shared"], &[]);
    let mut tasks = vec![task(&mut set, net, "Web", 1, &["10.1.0.11", "fd00:1::11"])];
    tasks.push(task(&mut set, net, "Web", 2, &["10.1.0.12"]));
    tasks.push(task(&mut set, net, "db", 1, &["10.1.0.21"]));
    tasks.push(task(&mut set, net, "db", 2, &["10.1.0.22"]));
    tasks.push(task(&mut set, net, "db", 3, &["10.1.0.23"]));
    serving(&mut set, net, tasks[4], false);
    (set, net, tasks)
}

#[test]
fn names_stand_for_what_the_table_says() {
    let (set, net, tasks) = front();
    let zone = Zone::new(entry(&set, net));
    let web = "10.1.1.1 fd00:1::100";
    let id = tasks[0].as_str();
    let table = [
        ("web", web),
        ("www", web),
        ("www.example.com", web),
        ("web.front", web),
        ("www.example.com.front", web),
        ("tasks.web", "10.1.0.11 10.1.0.12 fd00:1::11"),
        ("tasks.www", "10.1.0.11 10.1.0.12 fd00:1::11"),
        ("tasks.web.front", "10.1.0.11 10.1.0.12 fd00:1::11"),
        ("db", "10.1.0.21 10.1.0.22"),
        ("tasks.db", "10.1.0.21 10.1.0.22"),
        ("shared", "10.1.0.21 10.1.0.22 10.1.1.1 fd00:1::100"),
        ("web.1", "10.1.0.11 fd00:1::11"),
        ("web.2.front", "10.1.0.12"),
        ("web.7", "missing"),
        ("web.7.front", "missing"),
        ("db.3", "missing"),
        ("db.front.3", "missing"),
        ("tasks.gone", "missing"),
        ("tasks.example.com", "-"),
        ("tasks", ""),
        ("front", ""),
        ("example.com", "-"),
        ("web.example.com", "-"),
        ("other", "-"),
        ("web.other", "-"),
        ("", "-"),
        (".", "-"),
        (".front", "-"),
        ("tasks.", "missing"),
        (&format!("web.1.{id}"), "10.1.0.11 fd00:1::11"),
        (&format!("web.1.{id}.front"), "10.1.0.11 fd00:1::11"),
        (&format!("web.2.{id}"), "missing"),
        (id, "10.1.0.11 fd00:1::11"),
        (&id[..12], "10.1.0.11 fd00:1::11"),
        (&id[..11], "-"),
        (tasks[4].as_str(), "-"),
    ];
    for (name, addrs) in table {
        assert_eq!(shown(&zone, name), addrs, "`{name}`");
    }
}

#[test]
fn a_dash_is_as_good_as_an_underscore() {
    let mut set = NetworkSet::default();
    let net = network(&mut set, "shop_default", 1);
    service(&mut set, net, "Shop_api", &["api_v2"], &["10.1.1.1"]);
    service(&mut set, net, "shop-web", &[], &["10.1.1.2"]);
    task(&mut set, net, "Shop_api", 1, &["10.1.0.11"]);
    let zone = Zone::new(entry(&set, net));
    for (name, addr) in [
        ("shop-api", "10.1.1.1"),
        ("api-v2", "10.1.1.1"),
        ("shop_web", "10.1.1.2"),
        ("shop-api.shop-default", "10.1.1.1"),
        ("tasks.shop-api", "10.1.0.11"),
        ("shop-api.1", "10.1.0.11"),
        ("shop-api.1.shop_default", "10.1.0.11"),
    ] {
        assert!(zone.find(name, None).is_none_or(|found| matches!(found, Found::Missing)), "{name}");
        let found = zone.find_alike(name, None).unwrap_or_else(|| panic!("{name}"));
        assert_eq!(zone.addrs(&found), [addr.parse::<IpAddr>().unwrap()], "{name}");
    }
    for name in ["shop-db", "shopapi", "my-site.example.com"] {
        assert!(zone.find_alike(name, None).is_none(), "{name}");
    }
}

#[test]
fn owners_have_the_names_that_lead_back() {
    let (set, net, tasks) = front();
    let zone = Zone::new(entry(&set, net));
    let owner = |addr: &str| zone.owner(addr.parse().unwrap());
    assert_eq!(owner("10.1.1.1").unwrap(), "Web.Front");
    assert_eq!(owner("fd00:1::11").unwrap(), format!("Web.1.{}.Front", tasks[0]));
    assert_eq!(owner("10.1.0.23").unwrap(), format!("db.3.{}.Front", tasks[4]), "not serving, but it calls");
    assert_eq!(owner("10.1.0.99"), None);
    assert!(zone.contains("10.1.0.99".parse().unwrap()) && !zone.contains("10.2.0.1".parse().unwrap()));
    assert_eq!(zone.task_at("10.1.0.23".parse().unwrap()), Some(tasks[4]));
    assert_eq!(zone.task_at("10.1.1.1".parse().unwrap()), None);
}

#[test]
fn a_task_that_ended_has_no_address_and_a_service_without_tasks_has_a_name() {
    let (mut set, net, tasks) = front();
    for task in &tasks[2..] {
        crate::testing::change(&mut set, NetworkChange::RemoveEndpoint(net, *task));
    }
    let zone = Zone::new(entry(&set, net));
    assert_eq!(shown(&zone, "db"), "");
    assert!(matches!(zone.find("db", None), Some(Found::Services { .. })));
    assert_eq!(shown(&zone, "db.1"), "missing");
    assert_eq!(zone.owner("10.1.0.21".parse().unwrap()), None);
    assert_eq!(shown(&zone, "shared"), "10.1.1.1 fd00:1::100");
}

#[test]
fn a_service_that_waits_for_its_virtual_address_is_reached_at_its_tasks() {
    let (mut set, net, _) = front();
    let mut endpoint = ServiceEndpoint::clone(&set.networks[&net].services[&ServiceId::new("Web")]);
    endpoint.vips.clear();
    crate::testing::change(&mut set, NetworkChange::PutService(net, Arc::new(endpoint)));
    assert_eq!(shown(&Zone::new(entry(&set, net)), "web"), "10.1.0.11 10.1.0.12 fd00:1::11");
}

#[test]
fn the_ingress_network_has_no_names() {
    let (mut set, net, tasks) = front();
    change_network(&mut set, net, |part| part.ingress = true);
    let zone = Zone::new(entry(&set, net));
    assert_eq!(shown(&zone, "web"), "-");
    assert_eq!(zone.owner("10.1.0.11".parse().unwrap()), None);
    assert_eq!(zone.task_at("10.1.0.11".parse().unwrap()), Some(tasks[0]));
}

/// Members of a database cluster are ready only after they have found each other.
#[test]
fn starting_tasks_have_names_for_their_own_service() {
    let (mut set, net, tasks) = front();
    starting(&mut set, net, tasks[4]);
    let zone = Zone::new(entry(&set, net));
    let (all, ready) = ("10.1.0.21 10.1.0.22 10.1.0.23", "10.1.0.21 10.1.0.22");
    for (name, to_members, to_others) in [
        ("tasks.db", all, ready),
        ("db", ready, ready),
        ("db.3", "10.1.0.23", "missing"),
        (&format!("db.3.{}", tasks[4]), "10.1.0.23", "missing"),
        (tasks[4].as_str(), "10.1.0.23", "-"),
    ] {
        assert_eq!(shown_to(Some(ServiceId::new("db")), &zone, name), to_members, "{name}");
        for other in [None, Some(ServiceId::new("Web"))] {
            assert_eq!(shown_to(other, &zone, name), to_others, "{name}");
        }
    }
}

#[test]
fn an_avoided_task_keeps_only_its_own_names() {
    let (mut set, net, tasks) = front();
    let endpoints = &mut set.networks.get_mut(&net).unwrap().endpoints;
    for (id, avoided) in [(tasks[2], true), (tasks[3], false)] {
        let task = Arc::make_mut(endpoints.get_mut(&id).unwrap());
        (task.serving, task.avoided, task.hostname) = (!avoided, avoided, "both".into());
    }
    let zone = Zone::new(entry(&set, net));
    assert_eq!(["db", "tasks.db", "both"].map(|name| shown(&zone, name)), ["10.1.0.22"; 3]);
    assert_eq!(["db.1", tasks[2].as_str()].map(|name| shown(&zone, name)), ["10.1.0.21"; 2]);
}
