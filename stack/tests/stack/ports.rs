//! Published ports: ranges, several files, and ports that exclude each other.

use swarm_stack::Choice;
use swarm_stack::model::{Port, Project};

use super::Machine;

/// Returns the ports of the service `web`, each with its address, mode and protocol.
fn ports(machine: &Machine, files: &[&str]) -> Vec<String> {
    let loaded = machine.load(files);
    let specs = swarm_stack::specs(&loaded, "shop", machine);
    let stack = specs.stack.unwrap_or_else(|| panic!("{:?} {:?}", loaded.errors, specs.errors));
    let web = stack.services.iter().find(|service| service.spec.annotations.name == "shop_web");
    let web = web.expect("the files have a service `web`");
    let shown = web.spec.endpoint.ports.iter().map(|port| {
        let ip = port.host_ip.map(|ip| format!("{ip} ")).unwrap_or_default();
        format!("{ip}{}:{}/{} {}", port.published, port.target, port.protocol.as_str(), port.mode.as_str())
    });
    shown.collect()
}

fn web(ports: &str) -> String {
    format!("services:\n  web:\n    image: x\n    ports: {ports}\n")
}

#[test]
fn ranges_lead_to_one_port() {
    for text in ["[\"8000-8002:80\"]", "[{target: 80, published: \"8000-8002\"}]"] {
        let found = ports(&Machine::new(&web(text)), &["compose.yaml"]);
        assert_eq!(found, ["8000:80/tcp ingress", "8001:80/tcp ingress", "8002:80/tcp ingress"], "{text}");
    }
    let twice = Machine::new(&web("[\"80:80\", \"0.0.0.0:80:80/TCP\", \"80:80/udp\"]"));
    assert_eq!(ports(&twice, &["compose.yaml"]), ["80:80/tcp ingress", "80:80/udp ingress"]);
}

#[test]
fn the_mode_overlay_is_ingress_but_a_mistyped_mode_is_an_error() {
    let with_mode =
        |mode: &str| Machine::new(&web(&format!("[{{target: 80, published: 8080, mode: {mode}}}]")));
    assert_eq!(ports(&with_mode("overlay"), &["compose.yaml"]), ["8080:80/tcp ingress"]);
    assert!(with_mode("overlay").warnings().contains("published in mode `ingress`"));
    assert!(with_mode("hots").errors().contains("is not one of `ingress` `host`"));
}

#[test]
fn a_container_of_one_node_keeps_its_range() {
    let project = |machine: &Machine, files: &[&str]| {
        let files = files.iter().map(|file| (*file).to_owned()).collect();
        let loaded = swarm_stack::load(&Choice { files, is_local: true, ..Choice::default() }, machine);
        loaded.project.unwrap_or_else(|| panic!("{:?}", loaded.errors))
    };
    let published = |project: &Project| -> Vec<String> {
        let text = |port: &Port| format!("{}:{}", port.published.unwrap(), port.target);
        project.services["web"].ports.iter().map(text).collect()
    };
    let machine = Machine::default()
        .file("/app/a.yaml", web("[\"8000-8002:80\", \"90-91:90-91\"]"))
        .file("/app/b.yaml", web("[{target: 80, published: \"8000-8002\"}, \"8003-8004:80\"]"));
    let merged = project(&machine, &["a.yaml", "b.yaml"]);
    let expected = ["8000-8002:80", "90:90", "91:91", "8003-8004:80"];
    assert_eq!(published(&merged), expected);
    let printed = Machine::new(&swarm_stack::yaml(&merged));
    assert_eq!(published(&project(&printed, &["compose.yaml"])), expected);
}

#[test]
fn later_files_win() {
    let both = ["a.yaml", "b.yaml"];
    for (first, later, expected) in [
        ("[\"8080:80\"]", "[\"8080:81\"]", vec!["8080:81/tcp ingress"]),
        ("[\"8080:80\"]", "[\"127.0.0.1:8080:80\"]", vec!["127.0.0.1 8080:80/tcp ingress"]),
        (
            "[\"8080:80\", \"53:53/udp\"]",
            "[\"53:53\"]",
            vec!["8080:80/tcp ingress", "53:53/udp ingress", "53:53/tcp ingress"],
        ),
        ("[{target: 80, published: 80, mode: host}]", "[\"80:8080\"]", vec!["80:8080/tcp ingress"]),
        ("[\"8000-8001:80\"]", "[\"8001:81\"]", vec!["8000:80/tcp ingress", "8001:81/tcp ingress"]),
        ("[80]", "[81]", vec!["0:80/tcp ingress", "0:81/tcp ingress"]),
    ] {
        let machine = Machine::default().file("/app/a.yaml", web(first)).file("/app/b.yaml", web(later));
        assert_eq!(ports(&machine, &both), expected, "{first} {later}");
    }
}

#[test]
fn services_share_a_port_on_different_nodes() {
    let two = |first: &str, second: &str| {
        let text = format!("{}  db:\n    image: x\n    ports: {second}\n", web(first));
        Machine::new(&text).errors()
    };
    let host = "[{target: 9100, published: 9100, mode: host}]";
    assert_eq!(two(host, host), "");
    assert!(two(host, "[\"9100:80\"]").contains("9100/tcp is already published by db on line 7"));
}

#[test]
fn refusals_name_the_part() {
    for (text, why) in [
        ("[\"8000-8002:80-81\"]", "invalid port `8000-8002:80-81`: the ranges have different lengths"),
        ("[\"localhost:80:80\"]", "`localhost` is not a valid IP address"),
        ("[{target: 80, host_ip: localhost}]", "ports.host_ip: `localhost` is not an IP address of a node"),
        ("[\"80/icmp\"]", "unknown protocol `icmp`: use tcp, udp or sctp"),
    ] {
        let errors = Machine::new(&web(text)).errors();
        assert!(errors.contains(why), "{text}: {errors}");
    }
}

#[test]
fn log_sizes_are_checked() {
    let logging = |size: &str| {
        let text =
            format!("services:\n  web:\n    image: x\n    logging: {{options: {{max-size: {size}}}}}\n");
        Machine::new(&text).errors()
    };
    assert_eq!((logging("10.5m"), logging("\"\"")), (String::new(), String::new()));
    assert!(logging("lots").contains("logging.options: max-size `lots` is not a size above 0"));
}

#[test]
fn sources_become_labels_of_the_service() {
    let specs = |from: &str| {
        let machine =
            Machine::new(&web(&format!("[\"81:81\", {{target: 80, published: 80, x-from: {from}}}]")));
        swarm_stack::specs(&machine.load(&["compose.yaml"]), "shop", &machine)
    };
    let stack = specs("[\"fd00::/8\", 10.0.0.0/8]").stack.unwrap();
    let spec = &stack.services[0].spec;
    assert_eq!(spec.annotations.labels["swarm.from.80:80/tcp"], "10.0.0.0/8,fd00::/8");
    assert!(spec.endpoint.ports.iter().all(|port| port.is_restricted == (port.target == 80)));
    for (from, part) in [("[]", "x-from: a source is missing"), ("office", "x-from: invalid source `office`")]
    {
        let errors = format!("{:?}", specs(from).errors);
        assert!(errors.contains(part), "{from}: {errors}");
    }
}
