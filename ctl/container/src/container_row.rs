//! A container as `ps`, `container ls` and `compose ps` show it.

use swarm_ctl_base::output::human;
use swarm_ctl_base::output::listing::{Columns, Listing};
use swarm_gateway_model::summary::{ContainerSummary, MountPoint, PortSummary};
use swarm_types::image::name::without_digest;
use swarm_types::time::Timestamp;

use crate::image_row::from_seconds;

/// Most characters of a command and of a mount, unless `--no-trunc` is given.
const COMMAND_WIDTH: usize = 20;
const MOUNT_WIDTH: usize = 15;

#[derive(Debug, Clone)]
pub struct ContainerRow {
    pub id: String,
    pub image: String,
    pub command: String,
    pub created: Timestamp,
    pub running_for: String,
    pub status: String,
    pub state: String,
    pub ports: String,
    pub names: String,
    pub labels: String,
    pub mounts: String,
    pub local_volumes: String,
    pub networks: String,
    pub size: String,
    /// Empty unless the caller sets it: Docker's list does not have it.
    pub node: String,
}

impl ContainerRow {
    /// `is_whole`: true if nothing is truncated.
    pub fn new(container: &ContainerSummary, is_whole: bool, now: Timestamp) -> ContainerRow {
        let cut = |text: &str, width| if is_whole { text.to_owned() } else { human::cut(text, width) };
        let source = |mount: &MountPoint| {
            cut(if mount.name.is_empty() { &mount.source } else { &mount.name }, MOUNT_WIDTH)
        };
        let ContainerSummary { id, image, mounts, .. } = container;
        let names = container.names.iter().map(|name| name.trim_start_matches('/'));
        let networks = container.network_settings.networks.keys().map(String::as_str);
        let created = from_seconds(container.created);
        ContainerRow {
            id: if is_whole { id } else { id.get(..12).unwrap_or(id) }.to_owned(),
            image: if is_whole { image } else { without_digest(image) }.to_owned(),
            command: format!("\"{}\"", cut(&container.command, COMMAND_WIDTH)),
            created,
            running_for: human::ago(created, now),
            status: container.status.clone(),
            state: container.state.clone(),
            ports: Vec::from_iter(container.ports.iter().map(port)).join(", "),
            names: Vec::from_iter(names).join(","),
            labels: human::labels(&container.labels),
            mounts: Vec::from_iter(mounts.iter().map(source)).join(","),
            local_volumes: mounts.iter().filter(|mount| mount.kind == "volume").count().to_string(),
            networks: Vec::from_iter(networks).join(","),
            size: size(container),
            node: String::new(),
        }
    }
}

/// Returns the columns with which `ps` and `container ls` begin. `time` formats the time of creation.
pub fn columns<'a>(
    rows: &'a [ContainerRow],
    id_header: &'static str,
    time: fn(Timestamp) -> String,
) -> Columns<'a, ContainerRow> {
    Listing::of(rows)
        .column("ID", id_header, |row| &row.id)
        .column("Image", "IMAGE", |row| &row.image)
        .column("Command", "COMMAND", |row| &row.command)
        .field("CreatedAt", |row| time(row.created))
        .column("RunningFor", "CREATED", |row| &row.running_for)
        .column("Status", "STATUS", |row| &row.status)
        .field("State", |row| &row.state)
        .column("Ports", "PORTS", |row| &row.ports)
        .column("Names", "NAMES", |row| &row.names)
}

/// Formats a port as Docker does: `0.0.0.0:8080->80/tcp`, or `53/udp` if it is only exposed.
fn port(port: &PortSummary) -> String {
    let target = format!("{}/{}", port.private_port, port.protocol);
    match port.public_port {
        None | Some(0) => target,
        Some(published) if port.ip.contains(':') => format!("[{}]:{published}->{target}", port.ip),
        Some(published) => format!("{}:{published}->{target}", port.ip),
    }
}

fn size(container: &ContainerSummary) -> String {
    let bytes = |size: Option<i64>| size.and_then(|size| u64::try_from(size).ok()).unwrap_or_default();
    let written = human::size(bytes(container.size_rw));
    match bytes(container.size_root_fs) {
        0 => written,
        whole => format!("{written} (virtual {})", human::size(whole)),
    }
}
