//! Tests of the size of a stack's networks.

use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::meta::Annotations;
use swarm_types::network::{AttachmentSpec, SubnetSpec};
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::*;
use crate::store::View;

fn cluster(pool: &str, subnet_size: u8) -> View {
    let mut draft = Draft::new(View::default(), Timestamp(1));
    let spec =
        ClusterSpec { address_pools: vec![pool.parse().unwrap()], subnet_size, ..ClusterSpec::default() };
    draft.put_cluster(Cluster { id: "c".into(), spec, ..Cluster::default() });
    View::clone(&draft)
}

fn network(name: &str, subnet: Option<&str>) -> Command {
    let subnet = subnet.map(|net| SubnetSpec {
        subnet: net.parse().unwrap(),
        gateway: None,
        range: None,
        reserved: [].into(),
    });
    let annotations = Annotations { name: name.into(), ..Annotations::default() };
    let (subnets, ingress) = (Vec::from_iter(subnet), name == "ingress");
    Command::CreateNetwork(NetworkSpec { annotations, subnets, ingress, ..NetworkSpec::default() })
}

fn web(name: &str, replicas: u64) -> NamedNetworks {
    let attachment = AttachmentSpec { network: "1".into(), ..AttachmentSpec::default() };
    let spec =
        testing::service(name).replicas(replicas).with(|_, task| task.networks = vec![attachment]).build();
    NamedNetworks { spec, networks: vec!["x_default".into()], safeguards: Safeguards::default() }
}

fn deploy(view: &View, networks: &[Command], services: u64, replicas: u64) -> Result<View, String> {
    let put = |n| {
        let spec = web(&format!("s{n}"), replicas);
        match view.service_by_name(&spec.spec.annotations.name) {
            Some(old) => Command::UpdateService { id: old.id, version: old.meta.version, spec },
            None => Command::CreateService(spec),
        }
    };
    let commands: Vec<Command> = networks.iter().cloned().chain((0..services).map(put)).collect();
    let (mut draft, mut ids) = (Draft::new(view.clone(), Timestamp(2)), IdSource::new(Seed(services)));
    apply(&mut draft, &commands, &mut Context { now: Timestamp(2), ids: &mut ids })
        .map_err(|e| e.to_string())?;
    Ok(View::clone(&draft))
}

#[test]
fn a_new_network_has_room_for_its_services_and_their_updates() {
    let size = |view: &View, services, replicas| {
        let view = deploy(view, &[network("x_default", None), network("x_other", None)], services, replicas)
            .unwrap();
        ["x_default", "x_other"].map(|name| view.network_by_name(name).unwrap().subnets[0].net.prefix_len())
    };
    let usual = cluster("10.0.0.0/8", 24);
    assert_eq!([size(&usual, 0, 1), size(&usual, 42, 1)], [[24, 24]; 2]);
    assert_eq!(
        [size(&usual, 43, 1), size(&usual, 200, 1), size(&usual, 1, 400)],
        [[23, 24], [21, 24], [21, 24]]
    );
    assert_eq!(size(&usual, 1, 16_000), [18, 24]);
    assert_eq!(size(&cluster("10.0.0.0/8", 23), 200, 1), [23, 23], "the mask length was chosen");
    let small = deploy(&cluster("10.0.0.0/22", 24), &[network("x_default", None)], 200, 1).unwrap();
    assert_eq!(
        small.network_by_name("x_default").unwrap().subnets[0].net.prefix_len(),
        22,
        "all that the pool has"
    );
}

#[test]
fn a_deploy_that_cannot_fit_is_refused_with_the_size_that_it_needs() {
    let (empty, chosen) = (cluster("10.0.0.0/8", 24), [network("x_default", Some("10.7.0.0/24"))]);
    let refusal = "network x_default (10.7.0.0/24) has 253 addresses, and its services need 400: run fewer tasks, or move \
                   them to a new network; a subnet of /21 has room for their updates too";
    assert_eq!(deploy(&empty, &chosen, 200, 1).err().unwrap(), refusal);
    let full = deploy(&empty, &chosen, 1, 252).unwrap();
    assert!(deploy(&full, &[], 1, 253).err().unwrap().contains("need 254"));

    // A service that was scaled beyond its network can still be deployed, and scaled down.
    let mut draft = Draft::new(full, Timestamp(3));
    let mut service = Service::clone(draft.service_by_name("s0").unwrap());
    service.spec.mode = swarm_types::service::Mode::Replicated { replicas: 500 };
    draft.put_service(service);
    assert_eq!([499, 500, 501].map(|replicas| deploy(&draft, &[], 1, replicas).is_ok()), [true, true, false]);
}

#[test]
fn the_ingress_network_is_checked_too() {
    let networks = [network("ingress", Some("10.9.0.0/26")), network("x_default", None)];
    let refusal = deploy(&cluster("10.0.0.0/8", 24), &networks, 1, 62).err().unwrap();
    assert!(
        refusal.starts_with("network ingress (10.9.0.0/26) has 61 addresses, and its services need 62"),
        "{refusal}"
    );
    assert!(deploy(&cluster("10.0.0.0/8", 24), &networks, 1, 61).is_ok());
}
