//! Records of attached tasks on disk, from which a restarted daemon restores their networks, addresses and ports.
//!
//! Each task has a file named after its id, with a line for each attachment (`network ID ADDRESS…`; the id is `-` for
//! the place of a network that a container has left), followed by one for its names there (`names NAME…`) if this node
//! has the network alone, a line for each network with a priority (`priority ID NUMBER`), a line for each host-mode
//! port (`port PROTOCOL TARGET PUBLISHED [ADDRESS]`), and if it has any, one line for its own resolvers (`resolvers
//! ADDRESS…`) and one for its search domains (`domains NAME…`). MAC addresses and names of devices that the user chose
//! have lines of their own (`mac ID ADDRESS`, `device ID NAME`), and so have link-local addresses (`local ID ADDRESS…`)
//! and links (`link ALIAS NAME`). A task of a service on the default bridge has the line `outbound-only`, and a
//! container that reaches none of the host's DNS servers `node-resolver`. The file is written before anything for the task is
//! created, and removed after all of it is gone.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use swarm_sys::file::{self, Durability};
use swarm_types::id::TaskId;
use swarm_types::network::Attachment;
use swarm_types::network::endpoint::{Port, Protocol, PublishMode};
use swarm_types::network::node_network::has_names;
use swarm_types::standalone::mac_address;
use swarm_worker_network_plan::kernel::Mac;
use swarm_worker_network_plan::planner::LocalTask;
use tracing::warn;

/// Word for an attachment without a network.
const NONE: &str = "-";

/// Folder of the records.
#[derive(Debug)]
pub(crate) struct Records(PathBuf);

impl Records {
    /// Creates the folder if necessary, and returns the tasks in it. A file that cannot be read is removed: its
    /// task loses its links.
    pub(crate) fn open(dir: PathBuf) -> io::Result<(Self, BTreeMap<TaskId, Arc<LocalTask>>)> {
        fs::create_dir_all(&dir)?;
        let mut tasks = BTreeMap::new();
        for path in file::complete_files(&dir)? {
            let id = path.file_name().and_then(|n| n.to_str()).and_then(|n| n.parse::<TaskId>().ok());
            let task = id.and_then(|id| parse(id, &fs::read_to_string(&path).ok()?));
            match task {
                Some(task) => drop(tasks.insert(task.id, Arc::new(task))),
                None => {
                    warn!(file = %path.display(), "invalid record of a task's networks removed");
                    fs::remove_file(&path)?;
                }
            }
        }
        Ok((Self(dir), tasks))
    }

    pub(crate) fn keep(&self, task: &LocalTask) -> io::Result<()> {
        file::replace(&self.0.join(task.id.as_str()), text(task).as_bytes(), Durability::ThisBoot)
    }

    pub(crate) fn forget(&self, task: TaskId) -> io::Result<()> {
        file::remove_if_exists(&self.0.join(task.as_str()))
    }
}

fn text(task: &LocalTask) -> String {
    let mut text = String::new();
    for attachment in &task.attachments {
        let network = attachment.network.as_str();
        text.push_str("network ");
        text.push_str(if network.is_empty() { NONE } else { network });
        attachment.addrs.iter().for_each(|addr| text.push_str(&format!(" {addr}")));
        text.push('\n');
        if has_names(attachment.network) && !attachment.aliases.is_empty() {
            writeln!(text, "names {}", attachment.aliases.join(" ")).expect("a String takes every write");
        }
    }
    for (network, priority) in &task.priorities {
        writeln!(text, "priority {network} {priority}").expect("a String takes every write");
    }
    for port in &task.ports {
        let (protocol, addr) = (port.protocol.as_str(), port.host_ip.map(|addr| addr.to_string()));
        let addr = addr.unwrap_or_default();
        writeln!(text, "port {protocol} {} {} {addr}", port.target, port.published)
            .expect("a String takes every write");
        if port.is_restricted {
            text.push_str("restricted\n");
        }
    }
    if !task.resolvers.is_empty() {
        let addrs: Vec<String> = task.resolvers.iter().map(ToString::to_string).collect();
        writeln!(text, "resolvers {}", addrs.join(" ")).expect("a String takes every write");
    }
    if !task.domains.is_empty() {
        writeln!(text, "domains {}", task.domains.join(" ")).expect("a String takes every write");
    }
    for (network, mac) in &task.macs {
        writeln!(text, "mac {network} {mac}").expect("a String takes every write");
    }
    for (network, name) in &task.devices {
        writeln!(text, "device {network} {name}").expect("a String takes every write");
    }
    for (network, addrs) in &task.link_local {
        let addrs: Vec<String> = addrs.iter().map(ToString::to_string).collect();
        writeln!(text, "local {network} {}", addrs.join(" ")).expect("a String takes every write");
    }
    for (alias, name) in &task.links {
        writeln!(text, "link {alias} {name}").expect("a String takes every write");
    }
    if task.outbound_only {
        text.push_str("outbound-only\n");
    }
    if task.lacks_host_resolver {
        text.push_str("node-resolver\n");
    }
    text.push_str("end\n");
    text
}

/// Returns the protocol with this name.
pub(crate) fn protocol(word: &str) -> Option<Protocol> {
    [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].into_iter().find(|protocol| protocol.as_str() == word)
}

fn parse(id: TaskId, text: &str) -> Option<LocalTask> {
    let mut task = LocalTask { id, ..LocalTask::default() };
    let mut lines = text.lines();
    loop {
        let mut words = lines.next()?.split_whitespace();
        match words.next()? {
            "network" => {
                let network = words.next().filter(|id| *id != NONE).unwrap_or_default().parse().ok()?;
                let addrs = words.map(|w| w.parse().ok()).collect::<Option<_>>()?;
                task.attachments.push(Attachment { network, addrs, ..Attachment::default() });
            }
            "names" => task.attachments.last_mut()?.aliases = words.map(str::to_owned).collect(),
            "priority" => {
                let (network, priority) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
                task.priorities.insert(network, priority);
            }
            "port" => {
                let protocol = protocol(words.next()?)?;
                let (target, published) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
                let host_ip = words.next().map(|w| w.parse().ok()).map_or(Some(None), |a| a.map(Some))?;
                task.ports.push(Port {
                    protocol,
                    target,
                    published,
                    mode: PublishMode::Host,
                    host_ip,
                    is_restricted: false,
                });
            }
            "restricted" => task.ports.last_mut()?.is_restricted = true,
            "resolvers" => task.resolvers = words.map(|w| w.parse().ok()).collect::<Option<_>>()?,
            "domains" => task.domains = words.map(str::to_owned).collect(),
            "mac" => {
                let (network, mac) = (words.next()?.parse().ok()?, mac_address::parse(words.next()?)?);
                task.macs.insert(network, Mac(mac));
            }
            "device" => {
                task.devices.insert(words.next()?.parse().ok()?, words.next()?.to_owned());
            }
            "local" => {
                let network = words.next()?.parse().ok()?;
                let addrs = words.map(|w| w.parse().ok()).collect::<Option<_>>()?;
                task.link_local.insert(network, addrs);
            }
            "link" => {
                task.links.insert(words.next()?.to_owned(), words.next()?.to_owned());
            }
            "outbound-only" => task.outbound_only = true,
            "node-resolver" => task.lacks_host_resolver = true,
            "end" => return Some(task),
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str) -> LocalTask {
        let attachment = |network: &str, addrs: &[&str]| Attachment {
            network: network.into(),
            addrs: addrs.iter().map(|a| a.parse().unwrap()).collect(),
            ..Attachment::default()
        };
        let port = |published, host_ip| Port {
            protocol: Protocol::Udp,
            target: 53,
            published,
            mode: PublishMode::Host,
            host_ip,
            is_restricted: published == 5354,
        };
        let named = Attachment {
            aliases: vec!["db".into(), "cache".into()],
            ..attachment("aaaaaaaaaaaaaaaaaaaaaaaa", &["172.18.0.2"])
        };
        LocalTask {
            id: id.into(),
            attachments: vec![
                attachment("n1", &["10.0.1.2", "fd00::2"]),
                attachment("n2", &[]),
                attachment("", &[]),
                named,
            ],
            priorities: [("aaaaaaaaaaaaaaaaaaaaaaaa".into(), -1)].into(),
            ports: vec![port(5353, None), port(5354, Some("127.0.0.1".parse().unwrap()))],
            resolvers: vec!["9.9.9.9".parse().unwrap()],
            domains: vec!["lab.example".into()],
            macs: [("bridge".into(), Mac([2, 0, 0, 0, 0, 7]))].into(),
            devices: [("bridge".into(), "wan0".to_owned())].into(),
            link_local: [("bridge".into(), vec!["169.254.8.8".parse().unwrap()])].into(),
            links: [("db".to_owned(), "shop-postgres-1".to_owned())].into(),
            standalone: false,
            outbound_only: true,
            lacks_host_resolver: true,
        }
    }

    #[test]
    fn comes_back_the_same_and_half_a_file_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let (records, tasks) = Records::open(dir.path().join("tasks")).unwrap();
        assert!(tasks.is_empty());
        records.keep(&task("a")).unwrap();
        records.keep(&task("b")).unwrap();
        records.forget("a".into()).unwrap();
        records.forget("a".into()).unwrap();
        let (_, tasks) = Records::open(dir.path().join("tasks")).unwrap();
        assert_eq!(tasks.values().map(|t| (**t).clone()).collect::<Vec<_>>(), [task("b")]);

        let whole = text(&task("b"));
        for cut in 0..whole.len() - 1 {
            assert_eq!(parse("b".into(), &whole[..cut]), None, "cut at {cut}");
        }
    }
}
