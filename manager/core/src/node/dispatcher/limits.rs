//! Limits: maximum sizes of the fields in agents' messages that managers keep in the log or in memory.
//!
//! Reads:   descriptions of nodes, statuses of tasks, reports of networks.
//! Writes:  nothing.
//! Never:   refuses a real machine: the limits are many times higher than its values.
//! Start:   [`description`], [`status`], [`report`].
//!
//! Descriptive texts (errors, the output of health checks) are truncated. Fields that would be wrong when truncated are
//! refused: names, labels, ports. Fields are listed one by one, so that a new one needs a limit too.

use std::net::IpAddr;

use swarm_types::container::volume::IMAGE_VOLUMES;
use swarm_types::network::set::NetworkReport;
use swarm_types::network::{Attachment, NetworkConfig};
use swarm_types::node::{NetworkDescription, NodeDescription};
use swarm_types::standalone::StandaloneRequest;
use swarm_types::task::listening::{DeclaredPorts, Listening, Route};
use swarm_types::task::{ContainerStatus, TaskStatus};

/// A field of a message exceeds its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{field} has {found} {unit}, and the limit is {most}")]
pub struct TooLarge {
    field: &'static str,
    found: usize,
    unit: &'static str,
    most: usize,
}

/// Maximum length of a name in bytes.
const NAME: usize = 255;
/// Maximum size of a list of names, labels or settings in bytes.
const TEXTS: usize = 64 << 10;
/// Maximum size of the standalone containers in bytes.
const STANDALONE: usize = 512 << 10;
/// Maximum number of addresses, prefixes or listening programs.
const ITEMS: usize = 10_000;
/// Maximum number of ports of a task: the number of ports that exist.
const PORTS: usize = 65_536;
/// Maximum number of reported network problems; more are left out.
const PROBLEMS: usize = 1000;
/// Maximum length of a descriptive text in bytes; the rest is truncated.
const TEXT: usize = 4096;
/// Approximate size of a list item in bytes, besides its text.
const ITEM: usize = 16;

type Bytes = Result<usize, TooLarge>;

/// Checks the description of a node; returns its approximate size in bytes.
///
/// # Errors
/// Fails if a field is too large.
pub fn description(sent: &NodeDescription) -> Bytes {
    let NodeDescription {
        hostname,
        platform,
        resources: _,
        host_reserve: _,
        engine_version,
        engine_build,
        engine_labels,
        network: ends,
        missing_controllers,
        version: _,
        allows_host_access: _,
        generic,
        named_resources,
        metrics_addr: _,
        is_shutting_down: _,
        disk_error,
        disk_pressure: pressure,
    } = sent;
    let labels = engine_labels.iter().flat_map(|(key, value)| [key, value]);
    Ok(name("hostname", hostname)?
        + name("platform.os", &platform.os)?
        + name("platform.architecture", &platform.architecture)?
        + name("engine_version", engine_version)?
        + name("engine_build", engine_build)?
        + name("disk_error", disk_error)?
        + disk_pressure(pressure)?
        + texts("engine_labels", labels, TEXTS)?
        + texts("missing_controllers", missing_controllers, TEXTS)?
        + texts("generic", generic.keys(), TEXTS)?
        + texts("named_resources", named_resources.iter().flat_map(|one| [&one.kind, &one.name]), TEXTS)?
        + network(ends)?)
}

/// Checks the disk pressure of a node's description.
///
/// # Errors
/// Fails if it is too long.
pub fn disk_pressure(sent: &String) -> Bytes {
    texts("disk_pressure", [sent], TEXT)
}

/// Checks the network part of a node's description.
///
/// # Errors
/// Fails if a field is too large.
pub fn network(sent: &NetworkDescription) -> Bytes {
    let NetworkDescription {
        keys,
        tunnel_port: _,
        encryption,
        data_addr: _,
        mtu: _,
        site,
        standalone,
        configs,
        host_addrs,
        listeners,
        floating,
    } = sent;
    let statuses = floating.values().flat_map(|status| [&status.obstacle, &status.conflict]);
    Ok(texts("network.keys", keys, TEXTS)?
        + name("network.encryption", encryption)?
        + items("network.site", site.len(), ITEMS)?
        + items("network.host_addrs", host_addrs.len(), ITEMS)?
        + items("network.listeners", listeners.len(), ITEMS)?
        + items("network.floating", floating.len(), ITEMS)?
        + texts("network.floating", statuses, TEXTS)?
        + bytes("network.standalone", standalone.iter().map(standalone_size).sum(), STANDALONE)?
        + bytes("network.configs", configs.iter().map(|(name, c)| name.len() + config(c)).sum(), TEXTS)?)
}

/// Checks the status of a task, and truncates its texts.
///
/// # Errors
/// Fails if a field is too large.
pub fn status(mut sent: TaskStatus) -> Result<TaskStatus, TooLarge> {
    cut(&mut sent.message);
    cut(&mut sent.err);
    if let Some(container) = &mut sent.container {
        let ContainerStatus {
            container_id,
            pid: _,
            exit_code: _,
            oom_killed: _,
            security,
            ports,
            attachments,
            health,
            exposed,
            listening,
            without_userns,
            image_volumes,
            changed_mounts,
        } = container;
        image_volumes.truncate(IMAGE_VOLUMES);
        image_volumes.iter_mut().for_each(cut);
        bytes("changed_mounts", changed_mounts.iter().map(|target| ITEM + target.len()).sum(), TEXTS)?;
        cut(without_userns);
        name("container_id", container_id)?;
        if let Some(labels) = security {
            cut(&mut labels.apparmor_profile);
            cut(&mut labels.process_label);
            cut(&mut labels.mount_label);
        }
        items("ports", ports.len(), PORTS)?;
        items("exposed", exposed.len(), PORTS)?;
        bytes("listening", listening.as_deref().map_or(0, listening_size), TEXTS)?;
        bytes("attachments", attachments.iter().map(attachment).sum(), TEXTS)?;
        if let Some(health) = health {
            cut(&mut health.output);
        }
    }
    Ok(sent)
}

/// Returns the approximate size of a task's status in bytes.
pub(super) fn size(status: &TaskStatus) -> usize {
    let container = status.container.iter();
    let container = container.map(|c| {
        let output = c.health.as_ref().map_or(0, |health| health.output.len());
        let labels = c.security.as_ref();
        let labels =
            labels.map_or(0, |l| l.apparmor_profile.len() + l.process_label.len() + l.mount_label.len());
        c.ports.len() * ITEM
            + c.attachments.iter().map(attachment).sum::<usize>()
            + output
            + labels
            + c.listening.as_deref().map_or(0, listening_size)
            + c.without_userns.len()
            + c.image_volumes.iter().chain(&c.changed_mounts).map(String::len).sum::<usize>()
    });
    ITEM + status.message.len() + status.err.len() + container.sum::<usize>()
}

/// Checks a network report, and truncates the texts of its problems.
///
/// # Errors
/// Fails if a field is too large.
pub fn report(mut sent: NetworkReport) -> Result<NetworkReport, TooLarge> {
    sent.description.as_ref().map(network).transpose()?;
    sent.problems.truncate(PROBLEMS);
    for problem in &mut sent.problems {
        cut(&mut problem.subject);
        cut(&mut problem.text);
        if let Some(target) = &mut problem.target {
            cut(&mut target.task);
        }
    }
    Ok(sent)
}

fn listening_size(listening: &Listening) -> usize {
    let DeclaredPorts { routes, exposed } = &listening.ports;
    let text = |route: &Route| if let Route::Domain(domain) = route { domain.len() } else { 0 };
    (routes.len() + exposed.len()) * ITEM + routes.iter().map(text).sum::<usize>()
}

fn standalone_size(request: &StandaloneRequest) -> usize {
    let StandaloneRequest { id: _, name, network, addrs, aliases } = request;
    2 * ITEM + name.len() + network.len() + names_at(addrs, aliases)
}

fn attachment(attachment: &Attachment) -> usize {
    let Attachment { network: _, addrs, aliases } = attachment;
    2 * ITEM + names_at(addrs, aliases)
}

fn names_at(addrs: &[IpAddr], names: &[String]) -> usize {
    addrs.len() * ITEM + names.iter().map(|name| ITEM + name.len()).sum::<usize>()
}

fn config(config: &NetworkConfig) -> usize {
    let NetworkConfig { subnets, options } = config;
    let options = options.iter().map(|(key, value)| ITEM + key.len() + value.len());
    ITEM + subnets.len() * 8 * ITEM + options.sum::<usize>()
}

fn name(field: &'static str, text: &str) -> Bytes {
    bytes(field, text.len(), NAME)
}

fn texts<'a>(field: &'static str, all: impl IntoIterator<Item = &'a String>, most: usize) -> Bytes {
    bytes(field, all.into_iter().map(|text| ITEM + text.len()).sum(), most)
}

fn items(field: &'static str, found: usize, most: usize) -> Bytes {
    at_most(field, found, "entries", most).map(|found| found * ITEM)
}

fn bytes(field: &'static str, found: usize, most: usize) -> Bytes {
    at_most(field, found, "bytes", most)
}

fn at_most(field: &'static str, found: usize, unit: &'static str, most: usize) -> Bytes {
    if found > most { Err(TooLarge { field, found, unit, most }) } else { Ok(found) }
}

fn cut(text: &mut String) {
    if text.len() > TEXT {
        let all = text.len();
        let end = (0..=TEXT).rev().find(|end| text.is_char_boundary(*end)).unwrap_or_default();
        text.truncate(end);
        text.push_str(&format!(" … (the first {end} of {all} bytes)"));
    }
}

#[cfg(test)]
mod tests;
