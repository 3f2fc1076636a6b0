//! A network that takes its settings from a network config of the node.

use swarm_types::network::{NetworkConfig, SubnetSpec};

use super::*;

fn lan() -> NetworkConfig {
    let subnet = SubnetSpec {
        subnet: "192.168.7.0/24".parse().unwrap(),
        gateway: Some([192, 168, 7, 254].into()),
        range: Some("192.168.7.64/28".parse().unwrap()),
        reserved: BTreeMap::new(),
    };
    NetworkConfig { subnets: vec![subnet], options: [("parent".into(), "under0".into())].into() }
}

fn wants(id: &str) -> Task {
    let attachment = Attachment { network: "lan".into(), ..Attachment::default() };
    Task { id: id.into(), attachments: vec![attachment], ..Task::default() }
}

#[test]
fn tasks_have_the_nodes_own_device_and_addresses() {
    alone(|place| async move {
        let mut set = set();
        let mut entry = network("lan", "10.0.9.0/24", "10.0.9.1", 0);
        let part = Arc::make_mut(&mut entry.network);
        (part.driver, part.config_from) = (NetworkDriver::Macvlan, "rack".into());
        part.subnets.clear();
        for id in ["t1", "t2"] {
            let endpoint = TaskEndpoint {
                task: id.into(),
                node: "n1".into(),
                service: "web".into(),
                name: format!("web.{id}"),
                hostname: String::new(),
                addrs: vec![],
                serving: true,
                starting: false,
                avoided: false,
                weight: 1,
                exposed: Vec::new(),
                targets: [].into(),
            };
            entry.endpoints.insert(id.into(), Arc::new(endpoint));
        }
        set.networks.insert("lan".into(), entry);
        let set = Arc::new(set);
        let plane = place.open();
        plane.apply(set.clone()).await;
        match plane.attach(&wants("t1")).await {
            Err(ExecError::Fatal(why)) => {
                assert!(why.contains("this node has no network config rack"), "{why}")
            }
            other => panic!("{other:?}"),
        }
        plane.configure("rack".into(), Some(lan())).await.unwrap();
        assert!(
            plane.configure("rack".into(), Some(lan())).await.unwrap_err().to_string().contains("already")
        );
        assert!(plane.status().borrow().description.configs.contains_key("rack"));
        let mut seen = Vec::new();
        for id in ["t1", "t2"] {
            let namespace = plane.attach(&wants(id)).await.unwrap().namespace.unwrap();
            seen.push(run(&namespace, "ip -o -4 addr show eth0 | tr -s ' ' | cut -d' ' -f4; ip route").1);
        }
        assert!(seen[0].starts_with("192.168.7.64/24\ndefault via 192.168.7.254 dev eth0"), "{seen:?}");
        assert!(seen[1].starts_with("192.168.7.65/24\n"), "{seen:?}");
        drop(plane);

        let plane = place.open();
        plane.keep_only(&["t1".into(), "t2".into()].into()).await.unwrap();
        plane.apply(set).await;
        let namespace = plane.attach(&wants("t1")).await.unwrap().namespace.unwrap();
        assert!(run(&namespace, "ip -o addr").1.contains("192.168.7.64/24"), "as it was");
        assert_eq!(plane.check(None).await.unwrap(), []);
        let used = plane.configure("rack".into(), None).await.unwrap_err().to_string();
        assert!(used.contains("in use by task web.t"), "{used}");
        plane.keep_only(&BTreeSet::new()).await.unwrap();
        plane.configure("rack".into(), None).await.unwrap();
        assert!(plane.configure("rack".into(), None).await.is_err());
    });
}
