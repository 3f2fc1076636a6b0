//! Texts for users: objects of a namespace as a plan prints them, and advice for errors of the kernel.

use std::net::IpAddr;

use ipnet::IpNet;
use nix::errno::Errno;
use swarm_worker_network_plan::kernel::{Link, Mac, Route, Rule};

use swarm_sys::netlink::Refusal;

pub(crate) fn link(name: &str, link: &Link) -> String {
    format!("link {name} {link}")
}

pub(crate) fn address((device, net): &(String, IpNet)) -> String {
    format!("addr {net} dev {device}")
}

pub(crate) fn route(route: &Route) -> String {
    format!("route {route}")
}

pub(crate) fn rule(rule: &Rule) -> String {
    format!("rule {rule}")
}

pub(crate) fn neighbour((device, at): &(String, IpAddr), mac: Mac) -> String {
    format!("neigh {at} lladdr {mac} dev {device}")
}

pub(crate) fn forwarding((device, mac): &(String, Mac), behind: IpAddr) -> String {
    format!("fdb {mac} dev {device} dst {behind}")
}

/// Returns the reason of a refusal, with advice if there is any.
pub(crate) fn refused(why: &Refusal) -> String {
    match advice(why.errno) {
        Some(advice) => format!("{why}: {advice}"),
        None => why.to_string(),
    }
}

fn advice(errno: Errno) -> Option<&'static str> {
    match errno {
        Errno::EPERM | Errno::EACCES => Some("run swarmd as root with CAP_NET_ADMIN and CAP_SYS_ADMIN"),
        Errno::EOPNOTSUPP | Errno::EPROTONOSUPPORT | Errno::EAFNOSUPPORT => {
            Some("this kernel lacks the feature; load its module or use a kernel that has it")
        }
        Errno::ENODEV => Some("the device does not exist; retrying in a few seconds"),
        Errno::ENOENT => Some("an object it refers to does not exist, or a kernel module is missing"),
        Errno::EEXIST => Some("it is already in use; remove the conflicting object"),
        // Devices of tunnels have UDP ports.
        Errno::EADDRINUSE => Some(
            "its port is in use by another device or program, such as Docker in swarm mode; create the \
             cluster with another --data-path-port",
        ),
        Errno::ENETUNREACH | Errno::EHOSTUNREACH => {
            Some("no route to the destination; retrying in a few seconds")
        }
        Errno::ENOMEM | Errno::ENOBUFS | Errno::ENFILE | Errno::EMFILE => {
            Some("the kernel is out of resources; free memory or raise the open file limit")
        }
        _ => None,
    }
}
