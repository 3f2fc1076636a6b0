//! The address on which a node listens, and the one that it reports to other nodes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use swarm_types::cluster::ClusterSpec;
use swarm_types::defaults::LISTEN_PORT;
use swarm_types::network::site::{self, SitePrefix};

/// Error: an address cannot be used, or none was given and there is more than one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddrError {
    #[error("{flag} `{text}` is neither an address nor a network interface of this machine")]
    Unknown { flag: &'static str, text: String },
    #[error("{0} must be a routable address: `{1}` is a wildcard address; use one of: {candidates}", candidates = .2)]
    Unspecified(&'static str, String, String),
    #[error(
        "could not choose an IP address to advertise since this machine has several: {0}; choose one with --advertise-addr"
    )]
    Several(String),
    #[error(
        "could not find an IP address to advertise: this machine has only loopback addresses; specify one \
         with --advertise-addr"
    )]
    None,
    #[error("list the addresses of this machine")]
    List(#[source] nix::Error),
}

/// Returns the addresses of this machine that other nodes could reach, with their interfaces.
pub(crate) fn candidates() -> Result<Vec<(String, IpAddr)>, AddrError> {
    let mut found = Vec::new();
    for interface in swarm_worker_network_node::own_interface_addresses().map_err(AddrError::List)? {
        let up = interface.flags.contains(InterfaceFlags::IFF_UP);
        if !up || interface.flags.contains(InterfaceFlags::IFF_LOOPBACK) {
            continue;
        }
        let Some(addr) = interface.address else { continue };
        let v4 = addr.as_sockaddr_in().map(|a| IpAddr::V4(a.ip()));
        let v6 = addr.as_sockaddr_in6().map(|a| IpAddr::V6(a.ip()));
        if let Some(ip) = v4.or(v6).filter(|ip| !is_link_local(ip)) {
            found.push((interface.interface_name, ip));
        }
    }
    Ok(found)
}

/// True for the bridges that container software and hypervisors create for themselves: no other machine can reach their
/// addresses. (`br-lan` or `br-ex` may be an uplink: only Docker's bridges have a hexadecimal id in their names.)
fn is_inner(interface: &str) -> bool {
    const NAMES: [&str; 2] = ["docker0", "docker_gwbridge"];
    const KINDS: [&str; 5] = ["virbr", "podman", "cni", "lxcbr", "sw-"];
    let of_docker = |id: &str| id.len() == 12 && id.bytes().all(|b| b.is_ascii_hexdigit());
    NAMES.contains(&interface)
        || KINDS.iter().any(|kind| interface.starts_with(kind))
        || interface.strip_prefix("br-").is_some_and(of_docker)
}

fn is_link_local(ip: &IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

/// `host:port` of a manager; the port is 2377 unless one is given.
pub(crate) fn of_manager(text: &str) -> Option<String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(ip) = bare.parse::<IpAddr>() {
        return Some(SocketAddr::new(ip, LISTEN_PORT).to_string());
    }
    // A URL, such as `tcp://HOST:2377`, would be looked up as a name until the join times out.
    if text.contains(|c: char| c == '/' || c.is_whitespace()) {
        return None;
    }
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port != 0);
    match text.rsplit_once(':') {
        Some((host, port)) => (!host.is_empty() && is_port(port)).then(|| text.to_owned()),
        None => (!text.is_empty()).then(|| format!("{text}:{LISTEN_PORT}")),
    }
}

/// Parses `ip|interface[:port]`; the port is 2377 unless one is given.
pub(crate) fn parse(
    flag: &'static str,
    text: &str,
    known: &[(String, IpAddr)],
) -> Result<SocketAddr, AddrError> {
    let unknown = || AddrError::Unknown { flag, text: text.to_owned() };
    if let Ok(addr) = text.parse::<SocketAddr>() {
        return Ok(addr);
    }
    if let Ok(ip) = text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, LISTEN_PORT));
    }
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) => (name, port.parse().map_err(|_| unknown())?),
        None => (text, LISTEN_PORT),
    };
    let of_interface = |v4: bool| known.iter().find(|(n, ip)| n == name && ip.is_ipv4() == v4);
    let (_, ip) = of_interface(true).or_else(|| of_interface(false)).ok_or_else(unknown)?;
    Ok(SocketAddr::new(*ip, port))
}

/// Returns the address on which to listen.
pub(crate) fn listen(text: &str, known: &[(String, IpAddr)]) -> Result<SocketAddr, AddrError> {
    match text {
        "" => Ok(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), LISTEN_PORT)),
        text => parse("--listen-addr", text, known),
    }
}

/// Returns the address to report to other nodes. `route` is the local address used to reach the manager that accepts
/// the join.
pub(crate) fn advertise(
    text: &str,
    listen: SocketAddr,
    route: Option<IpAddr>,
    known: &[(String, IpAddr)],
) -> Result<SocketAddr, AddrError> {
    if !text.is_empty() {
        let mut addr = parse("--advertise-addr", text, known)?;
        if addr.ip().is_unspecified() {
            return Err(AddrError::Unspecified("--advertise-addr", text.to_owned(), list(known)));
        }
        if !has_port(text) {
            addr.set_port(listen.port());
        }
        return Ok(addr);
    }
    if !listen.ip().is_unspecified() {
        return Ok(listen);
    }
    if let Some(ip) = route.filter(|ip| !ip.is_unspecified()) {
        return Ok(SocketAddr::new(ip, listen.port()));
    }
    let (inner, outer): (Vec<_>, Vec<_>) = known.iter().cloned().partition(|(name, _)| is_inner(name));
    let reachable = if outer.is_empty() { inner } else { outer };
    let (v4, v6): (Vec<_>, Vec<_>) = reachable.into_iter().partition(|(_, ip)| ip.is_ipv4());
    let choice = if v4.is_empty() { v6 } else { v4 };
    match choice.as_slice() {
        [] => Err(AddrError::None),
        [(_, ip)] => Ok(SocketAddr::new(*ip, listen.port())),
        several => Err(AddrError::Several(list(several))),
    }
}

/// Parses the address for the traffic of networks: `ip|interface`. `None` if `text` is empty: other nodes then use the
/// address at which they see this node.
pub(crate) fn data_path(text: &str, known: &[(String, IpAddr)]) -> Result<Option<IpAddr>, AddrError> {
    const FLAG: &str = "--data-path-addr";
    if text.is_empty() {
        return Ok(None);
    }
    if has_port(text) {
        return Err(AddrError::Unknown { flag: FLAG, text: text.to_owned() });
    }
    let ip = parse(FLAG, text, known)?.ip();
    match ip.is_unspecified() {
        true => Err(AddrError::Unspecified(FLAG, text.to_owned(), list(known))),
        false => Ok(Some(ip)),
    }
}

/// Handles an advertised address or port at which this machine does not listen, because a router forwards it. From inside
/// the network it is often unreachable: returns it together with the address at which this machine reaches itself.
pub(crate) fn detour(advertise: &str, listen: &str) -> Option<(String, String)> {
    let known = candidates().ok()?;
    let (advertised, listen) = (advertise.parse::<SocketAddr>().ok()?, listen.parse::<SocketAddr>().ok()?);
    if !is_elsewhere(advertised.ip(), &known) {
        let ip = if listen.ip().is_unspecified() { advertised.ip() } else { listen.ip() };
        let own = SocketAddr::new(ip, listen.port()).to_string();
        return (advertised.port() != listen.port() && listen.port() != 0)
            .then(|| (advertise.to_owned(), own));
    }
    let same = |ip: &&IpAddr| ip.is_ipv4() == advertised.is_ipv4();
    let own = known.iter().map(|(_, ip)| ip).find(same).or(known.first().map(|(_, ip)| ip));
    let ip = Some(listen.ip()).filter(|ip| !ip.is_unspecified());
    let ip = ip.or(own.copied()).unwrap_or(Ipv4Addr::LOCALHOST.into());
    Some((advertise.to_owned(), SocketAddr::new(ip, listen.port()).to_string()))
}

/// Returns the advertised address if it is a public one behind NAT. It is then the default for the traffic of networks: a leader
/// sees its own node at the private address.
pub(crate) fn translated(advertise: SocketAddr, known: &[(String, IpAddr)]) -> Option<IpAddr> {
    Some(advertise.ip()).filter(|ip| swarm_types::network::site::is_public(*ip) && is_elsewhere(*ip, known))
}

/// True if this machine does not have the address.
fn is_elsewhere(ip: IpAddr, known: &[(String, IpAddr)]) -> bool {
    !ip.is_loopback() && known.iter().all(|(_, own)| *own != ip) && !is_own(ip)
}

/// True if this machine has the address, including those that other machines mostly cannot reach: of `lo`, link-local.
fn is_own(ip: IpAddr) -> bool {
    let same = |addr: SockaddrStorage| {
        let v4 = addr.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
        v4.or_else(|| addr.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip()))) == Some(ip)
    };
    getifaddrs().is_ok_and(|mut all| all.any(|interface| interface.address.is_some_and(same)))
}

/// Returns a warning for the user if the advertised address does not belong to this machine.
pub(crate) fn led_here(advertise: SocketAddr, known: &[(String, IpAddr)]) -> Option<String> {
    is_elsewhere(advertise.ip(), known).then(|| {
        format!(
            "{} is not an address of this machine, which has {}: other nodes can only reach this node if \
             {advertise} is forwarded to it",
            advertise.ip(),
            list(known)
        )
    })
}

/// Returns warnings for the user about the chosen address pools: those that contain addresses which this host uses.
pub(crate) fn pools(spec: &ClusterSpec, site: &[SitePrefix]) -> Vec<String> {
    if spec.address_pools == ClusterSpec::default().address_pools {
        return Vec::new();
    }
    let warn = |pool| {
        let hidden: Vec<&SitePrefix> = site::hidden(pool, site).collect();
        let (words, all) =
            (site::in_words(hidden.iter().copied()), hidden.iter().any(|p| p.whole().contains(pool)));
        let so = match all {
            true => {
                "networks will shadow part of it; choose another --default-addr-pool unless this is intended"
            }
            false => "automatically allocated subnets will avoid it",
        };
        (!hidden.is_empty())
            .then(|| format!("default-addr-pool {pool} overlaps with {words} of this host: {so}"))
    };
    spec.address_pools.iter().filter_map(warn).chain(little_room(spec)).collect()
}

/// Returns a warning if the pools are small. Most users who choose small ones do not know what else takes addresses
/// from them.
fn little_room(spec: &ClusterSpec) -> Option<String> {
    const FEW: u32 = 1000;
    let pools = spec.address_pools.iter().filter(|pool| pool.addr().is_ipv4());
    let size = pools.map(|pool| spec.ingress_size(pool)).min()?;
    // its first and last address, and the gateway's
    let room = 1_u32.checked_shl(32 - u32::from(size))?.saturating_sub(3);
    (room < FEW).then(|| {
        format!(
            "--default-addr-pool leaves {room} addresses for the ingress network, and each node and each \
             task with outbound access uses one: if you need more, specify a larger pool now, or replace \
             that network before it is used (swarmctl network create --ingress --subnet)"
        )
    })
}

fn has_port(text: &str) -> bool {
    text.parse::<SocketAddr>().is_ok()
        || (text.parse::<IpAddr>().is_err() && text.contains(':') && !text.ends_with(']'))
}

fn list(known: &[(String, IpAddr)]) -> String {
    if known.is_empty() {
        return "none".into();
    }
    known.iter().map(|(name, ip)| format!("{ip} ({name})")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::network::site::SiteKind;

    fn known() -> Vec<(String, IpAddr)> {
        vec![("eth0".into(), "10.0.0.1".parse().unwrap()), ("eth1".into(), "10.1.0.1".parse().unwrap())]
    }
    const ANY: &str = "0.0.0.0:2377";

    #[test]
    fn the_port_of_a_manager_may_be_left_out() {
        for (text, addr) in [
            ("10.0.0.1", Some("10.0.0.1:2377")),
            ("10.0.0.1:99", Some("10.0.0.1:99")),
            ("fd00::1", Some("[fd00::1]:2377")),
            ("[fd00::1]:99", Some("[fd00::1]:99")),
            ("m1.example", Some("m1.example:2377")),
            ("m1:x", None),
            ("tcp://m1:2377", None),
            ("m1\r", None),
            ("m1:0", None),
            (":2377", None),
            ("", None),
        ] {
            assert_eq!(of_manager(text).as_deref(), addr, "{text}");
        }
        assert_eq!(of_manager("[2001:db8::1]").as_deref(), Some("[2001:db8::1]:2377"));
    }

    #[test]
    fn reads_addresses_and_interfaces() {
        for (text, addr) in [
            ("10.0.0.9", "10.0.0.9:2377"),
            ("10.0.0.9:99", "10.0.0.9:99"),
            ("eth1:7", "10.1.0.1:7"),
            ("eth0", "10.0.0.1:2377"),
            ("::1", "[::1]:2377"),
            ("[::1]", "[::1]:2377"),
            ("[::1]:5", "[::1]:5"),
        ] {
            assert_eq!(parse("--x", text, &known()).unwrap().to_string(), addr, "{text}");
        }
        for text in ["", "eth9", "10.0.0", "eth0:x", "10.0.0.1:99999"] {
            assert!(parse("--x", text, &known()).is_err(), "{text}");
        }
    }

    #[test]
    fn an_address_of_elsewhere_is_told_and_gone_around() {
        let said = |addr: &str| led_here(addr.parse().unwrap(), &known());
        let alone = led_here("192.0.2.7:2377".parse().unwrap(), &[]).unwrap();
        assert!(alone.contains("which has none: other nodes"), "{alone}");
        assert_eq!((said("10.0.0.1:2377"), said("127.0.0.1:2377")), (None, None));
        assert!(said("192.0.2.1:2377").unwrap().contains("10.0.0.1 (eth0)"));
        assert_eq!(detour("127.0.0.1:2377", ANY), None);
        assert_eq!(detour("127.0.0.1:2400", ANY).unwrap().1, "127.0.0.1:2377", "only the port is forwarded");
        let around = detour("192.0.2.1:2377", "127.0.0.1:99").unwrap();
        assert_eq!(around, ("192.0.2.1:2377".into(), "127.0.0.1:99".into()));
        assert!(detour("192.0.2.1:2377", "0.0.0.0:99").unwrap().1.ends_with(":99"));
    }

    #[test]
    fn the_data_path_is_an_address_without_a_port() {
        let addr = |text| data_path(text, &known()).map(|ip| ip.map(|ip| ip.to_string()));
        assert_eq!(addr("").unwrap(), None);
        assert_eq!(addr("eth1").unwrap().as_deref(), Some("10.1.0.1"));
        assert_eq!(addr("fd00::1").unwrap().as_deref(), Some("fd00::1"));
        for bad in ["eth9", "10.0.0.1:4789", "eth0:1", "[fd00::1]:1"] {
            assert!(addr(bad).unwrap_err().to_string().starts_with("--data-path-addr `"), "{bad}");
        }
        assert!(addr("0.0.0.0").unwrap_err().to_string().contains("--data-path-addr must be a routable"));
    }

    #[test]
    fn chosen_pools_are_held_against_the_host() {
        let site = [(SiteKind::Address, "10.20.0.7/24"), (SiteKind::Route, "10.32.0.0/11")]
            .map(|(kind, net)| SitePrefix { kind, net: net.parse().unwrap() });
        let warned = |pool: &str| {
            let address_pools = vec![pool.parse().unwrap()];
            pools(&ClusterSpec { address_pools, ..ClusterSpec::default() }, &site).join("; ")
        };
        assert_eq!(pools(&ClusterSpec::default(), &site), Vec::<String>::new(), "nobody chose it");
        assert_eq!(warned("10.64.0.0/16"), "");
        assert!(
            warned("10.64.0.0/22").starts_with("--default-addr-pool leaves 253 addresses for the ingress")
        );
        assert_eq!(
            warned("10.20.0.0/16"),
            "default-addr-pool 10.20.0.0/16 overlaps with address 10.20.0.7/24 of this host: automatically \
             allocated subnets will avoid it"
        );
        assert_eq!(
            warned("10.33.0.0/16"),
            "default-addr-pool 10.33.0.0/16 overlaps with route 10.32.0.0/11 of this host: networks will shadow part \
             of it; choose another --default-addr-pool unless this is intended"
        );
    }

    #[test]
    fn advertises_what_others_can_reach() {
        let any: SocketAddr = ANY.parse().unwrap();
        assert!(advertise("0.0.0.0", any, None, &known()).unwrap_err().to_string().contains("10.0.0.1"));
        assert!(advertise("", any, None, &known()).unwrap_err().to_string().contains("10.1.0.1 (eth1)"));
        assert_eq!(advertise("", any, None, &known()[..1]).unwrap().to_string(), "10.0.0.1:2377");
        assert_eq!(
            advertise("", any, Some("10.1.0.1".parse().unwrap()), &known()).unwrap().to_string(),
            "10.1.0.1:2377"
        );
        let other: SocketAddr = "10.0.0.1:99".parse().unwrap();
        assert_eq!(advertise("", other, None, &known()).unwrap().to_string(), "10.0.0.1:99");
        assert_eq!(advertise("10.1.0.1", other, None, &known()).unwrap().to_string(), "10.1.0.1:99");
        assert!(advertise("", any, None, &[]).is_err());
        let with_docker = [
            known()[0].clone(),
            ("docker0".into(), [172, 17, 0, 1].into()),
            ("br-6a01f2c3d4e5".into(), [172, 18, 0, 1].into()),
        ];
        assert_eq!(advertise("", any, None, &with_docker).unwrap().to_string(), "10.0.0.1:2377");
        assert_eq!(advertise("", any, None, &with_docker[1..2]).unwrap().to_string(), "172.17.0.1:2377");
        let router = [("br-lan".into(), [10, 2, 0, 1].into())];
        assert_eq!(advertise("", any, None, &router).unwrap().to_string(), "10.2.0.1:2377");
    }
}
