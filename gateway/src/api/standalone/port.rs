//! `-p 9010-9050:80`: publishes a port of a container on the first free port of a range.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket};

use http::StatusCode;
use serde_json::Value;
use swarm_types::text::port::range;
use tokio::sync::{Mutex, MutexGuard};

use crate::api::container::{self, Found};
use crate::api::service;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};

/// Locked from the choice of a port until its container exists, so that the next choice takes it into account.
static CHOICE: Mutex<()> = Mutex::const_new(());

/// Published ports of this node by protocol and number.
type Taken = BTreeMap<(String, u16), Holder>;

/// Holder of a published port. The first ones rather give way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    /// Container that has ended. It may be started again.
    Ended,
    /// Container that runs. `docker compose up` creates its replacement before it stops this one.
    Running,
    /// Container that may be about to start.
    Created,
    /// Task, service, or a program of the node.
    Fixed,
}

impl Holder {
    fn of(found: &Found) -> Holder {
        match found.standalone.as_ref().map(|own| own.state) {
            Some("exited") => Holder::Ended,
            Some("running" | "paused" | "restarting") => Holder::Running,
            Some(_) => Holder::Created,
            None => Holder::Fixed,
        }
    }
}

/// Replaces ranges of published ports in the request by one port each. Keep the result until the container is created.
pub(super) async fn choose(daemon: &Daemon, request: &mut Value) -> Outcome<Option<MutexGuard<'static, ()>>> {
    let bindings = request.pointer("/HostConfig/PortBindings").and_then(Value::as_object);
    let bindings = bindings.into_iter().flatten().filter_map(|(_, all)| all.as_array()).flatten();
    if !bindings.filter_map(|binding| binding["HostPort"].as_str()).any(|port| port.contains('-')) {
        return Ok(None);
    }
    let turn = CHOICE.lock().await;
    let mut taken = Taken::new();
    for found in container::all(daemon, false).await? {
        let holder = Holder::of(&found);
        for port in found.task.spec.host_ports.iter().chain(&found.container.ports) {
            let known = taken.entry((port.protocol.as_str().to_owned(), port.published)).or_insert(holder);
            *known = holder.max(*known);
        }
    }
    if daemon.info().await?.is_manager {
        let services = service::stored(daemon).await?;
        let ports = services.iter().flat_map(|service| &service.endpoint.ports);
        taken.extend(ports.map(|port| ((port.protocol.as_str().to_owned(), port.published), Holder::Fixed)));
    }
    fill(request, taken, is_bound)?;
    Ok(Some(turn))
}

/// True if a socket of this node has the port. `addr`: none stands for all addresses.
fn is_bound(protocol: &str, addr: Option<IpAddr>, port: u16) -> bool {
    let is_bound_at = |addr: IpAddr| {
        let error = match protocol {
            "tcp" => TcpListener::bind((addr, port)).err(),
            "udp" => UdpSocket::bind((addr, port)).err(),
            _ => None,
        };
        error.is_some_and(|e| e.kind() == ErrorKind::AddrInUse)
    };
    match addr {
        Some(addr) => is_bound_at(addr),
        None => is_bound_at(Ipv4Addr::UNSPECIFIED.into()) || is_bound_at(Ipv6Addr::UNSPECIFIED.into()),
    }
}

/// Returns the protocol of a container's port such as `53/udp`.
fn protocol_of(target: &str) -> String {
    target.split_once('/').map_or("tcp", |(_, protocol)| protocol).to_ascii_lowercase()
}

/// Returns the ports that the request publishes by their numbers.
fn numbered_ports(request: &Value) -> Taken {
    let mut ports = Taken::new();
    let all = request.pointer("/HostConfig/PortBindings").and_then(Value::as_object);
    for (target, bindings) in all.into_iter().flatten() {
        let bindings = bindings.as_array().into_iter().flatten();
        let numbers = bindings.filter_map(|binding| binding["HostPort"].as_str()?.parse::<u16>().ok());
        ports.extend(numbers.map(|number| ((protocol_of(target), number), Holder::Fixed)));
    }
    ports
}

fn fill(
    request: &mut Value,
    mut taken: Taken,
    is_bound: impl Fn(&str, Option<IpAddr>, u16) -> bool,
) -> Outcome<()> {
    taken.extend(numbered_ports(request));
    let all = request.pointer_mut("/HostConfig/PortBindings").and_then(Value::as_object_mut);
    for (target, bindings) in all.into_iter().flatten().filter(|(target, _)| !target.contains('-')) {
        let protocol = protocol_of(target);
        for binding in bindings.as_array_mut().into_iter().flatten() {
            let Some(text) = binding["HostPort"].as_str().filter(|text| text.contains('-')) else { continue };
            let Some(range) = range(text) else { continue };
            let addr = binding["HostIp"].as_str().and_then(|addr| addr.parse().ok());
            let state = |number: u16| match taken.get(&(protocol.clone(), number)).copied() {
                None | Some(Holder::Ended) if is_bound(&protocol, addr, number) => Some(Holder::Fixed),
                known => known,
            };
            // None, a free port, is the least. Ports after the first free one are not probed.
            let best = range.clone().find(|number| state(*number).is_none());
            let best = best.or_else(|| range.min_by_key(|number| state(*number)));
            let free = best.filter(|number| state(*number) != Some(Holder::Fixed));
            let none = || {
                Problem::new(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    format!("publish {target}: all ports of {text} are in use on this node"),
                )
            };
            let number = free.ok_or_else(none)?;
            taken.insert((protocol.clone(), number), Holder::Created);
            binding["HostPort"] = number.to_string().into();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_free_port_of_a_range_is_taken() {
        let tcp = |number: u16| ("tcp".to_owned(), number);
        let chosen = |range: &str, taken: &[(u16, Holder)]| {
            let mut request = json!({"HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": range}]}}});
            let taken = taken.iter().map(|(number, holder)| (tcp(*number), *holder)).collect();
            fill(&mut request, taken, |_, _, port| port == 9020)?;
            Ok::<_, Problem>(request["HostConfig"]["PortBindings"]["80/tcp"][0]["HostPort"].clone())
        };
        let (ended, running, created) = (Holder::Ended, Holder::Running, Holder::Created);
        assert_eq!(chosen("9010-9012", &[(9010, created)]), Ok(json!("9011")));
        assert_eq!(chosen("9010-9012", &[(9010, ended)]), Ok(json!("9011")));
        assert_eq!(chosen("9010-9011", &[(9010, ended), (9011, created)]), Ok(json!("9010")));
        assert_eq!(chosen("9010-9011", &[(9010, running), (9011, ended)]), Ok(json!("9011")));
        assert_eq!(
            chosen("9010-9011", &[(9010, created), (9011, running)]),
            Ok(json!("9011")),
            "is replaced"
        );
        assert_eq!(chosen("9020-9021", &[]), Ok(json!("9021")), "a program has the first");
        assert_eq!(chosen("9020-9021", &[(9020, ended), (9021, created)]), Ok(json!("9021")));
        assert!(chosen("9020-9020", &[]).is_err());
        assert!(chosen("9010-9010", &[(9010, Holder::Fixed)]).is_err());
        assert_eq!(chosen("9010", &[(9010, created)]), Ok(json!("9010")), "no range");
    }

    #[test]
    fn a_range_skips_the_other_ports_of_its_container() {
        let bindings = |first: &str| {
            let all = json!({"80/tcp": [{"HostPort": first}, {"HostPort": "9010"}], "53/udp": [{"HostPort": "9011"}]});
            json!({"HostConfig": {"PortBindings": all}})
        };
        let mut request = bindings("9010-9012");
        assert_eq!(fill(&mut request, Taken::new(), |_, _, _| false), Ok(()));
        assert_eq!(request, bindings("9011"));
    }

    #[test]
    fn ports_of_programs_are_found() {
        let local = IpAddr::from(Ipv4Addr::LOCALHOST);
        let (tcp, udp) = (TcpListener::bind((local, 0)).unwrap(), UdpSocket::bind((local, 0)).unwrap());
        let port = tcp.local_addr().unwrap().port();
        assert!(is_bound("tcp", None, port) && is_bound("tcp", Some(local), port));
        assert!(!is_bound("tcp", Some([127, 0, 0, 2].into()), port));
        assert!(is_bound("udp", None, udp.local_addr().unwrap().port()));
    }
}
