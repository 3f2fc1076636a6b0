//! Container: the settings of a task's container, independent of the runtime.
//!
//! Reads:   one task; the node that it runs on.
//! Writes:  nothing; returns a [`ContainerPlan`].
//! Never:   reads the image (`image_config` does that) or changes the node.
//! Start:   [`plan`].

use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::container::{ContainerNetwork, Mount, MountKind, VolumeMount};
use swarm_types::meta::Labels;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::valid::{is_hostname, volume_name};

use crate::template::{ExpandError, NodeFacts, expand};

/// Prefix of the container labels that swarmd sets; users cannot set them.
pub const LABEL_PREFIX: &str = "com.docker.swarm.";

/// Settings of a container to create: the spec of its task, and what is not in the spec or differs from it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ContainerPlan {
    /// Spec of the task, with the cluster's default log driver. An empty field of its container means the image's setting. The fields below replace those of
    /// the same name.
    pub spec: Arc<TaskSpec>,
    /// `service.slot.taskid`.
    pub name: String,
    /// Host name, expanded. Default: the first 12 characters of the task id, or the node's host name if the
    /// container uses the node's network or UTS namespace.
    pub hostname: String,
    /// Variables `NAME=value` that replace the image's; `NAME` alone removes one. Expanded.
    pub env: Vec<String>,
    /// Labels of the user and of swarmd.
    pub labels: Labels,
    /// Mounts, expanded.
    pub mounts: Vec<Mount>,
    /// Addresses for the container's host name: those on its networks, or else the one that it uses for
    /// outgoing connections. Empty if it is on no network.
    pub addrs: Vec<IpAddr>,
}

/// Returns the settings of the container for `task` on `node`.
pub fn plan(task: &Task, node: &NodeFacts) -> Result<ContainerPlan, ExpandError> {
    let spec = &task.spec.container;
    // As in Docker, only the settings of services are templates, not those of `docker run`.
    let text = |t: &str| -> Result<String, ExpandError> {
        match task.is_standalone() {
            true => Ok(t.to_owned()),
            false => Ok(expand(t, task, node)?.into_owned()),
        }
    };
    let mut with_log = task.spec.clone();
    if task.default_log.is_some() {
        Arc::make_mut(&mut with_log).container.log = task.log_driver();
    }
    Ok(ContainerPlan {
        spec: with_log,
        name: task.full_name(),
        hostname: match spec.hostname.as_str() {
            "" if spec.network == ContainerNetwork::Host || task.spec.standalone.isolation.host_uts => {
                node.hostname.clone()
            }
            "" => task.id.short().to_owned(),
            hostname => text(hostname)
                .and_then(|n| if is_hostname(&n) { Ok(n) } else { Err(ExpandError::Hostname(n)) })?,
        },
        env: spec
            .env
            .iter()
            .map(|e| text(e))
            .chain(task.resource_variables().map(Ok))
            .collect::<Result<_, ExpandError>>()?,
        labels: labels(task, node),
        mounts: spec
            .mounts
            .iter()
            .map(|m| {
                Ok(Mount {
                    source: source(m, &text)?,
                    target: text(&m.target)?,
                    kind: kind(m, &text)?,
                    ..m.clone()
                })
            })
            .collect::<Result<_, ExpandError>>()?,
        addrs: addrs(task),
    })
}

fn source(mount: &Mount, text: &dyn Fn(&str) -> Result<String, ExpandError>) -> Result<String, ExpandError> {
    let source = text(&mount.source)?;
    // A name becomes the name of a directory.
    if matches!(mount.kind, MountKind::Volume(_)) && source != mount.source {
        volume_name(&source).map_err(ExpandError::Volume)?;
    }
    Ok(source)
}

fn kind(mount: &Mount, text: &dyn Fn(&str) -> Result<String, ExpandError>) -> Result<MountKind, ExpandError> {
    let MountKind::Volume(volume) = &mount.kind else { return Ok(mount.kind.clone()) };
    let expanded = |pairs: &Labels| -> Result<Labels, ExpandError> {
        pairs.iter().map(|(key, value)| Ok((key.clone(), text(value)?))).collect()
    };
    Ok(MountKind::Volume(VolumeMount {
        subpath: text(&volume.subpath)?,
        options: expanded(&volume.options)?,
        labels: expanded(&volume.labels)?,
        ..volume.clone()
    }))
}

/// Returns the addresses on the task's own networks. The attachment after those is for outgoing connections only.
fn addrs(task: &Task) -> Vec<IpAddr> {
    let requested = task.spec.networks.len().max(1);
    task.attachments.iter().take(requested).flat_map(|a| a.addrs.iter().copied()).collect()
}

/// Merges the user's labels with those of swarmd, which win: tools find containers by them.
fn labels(task: &Task, node: &NodeFacts) -> Labels {
    let mut labels = task.spec.container.labels.clone();
    labels.retain(|key, _| !key.starts_with(LABEL_PREFIX));
    if task.is_standalone() {
        return labels;
    }
    for (key, value) in [
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", task.full_name()),
        ("node.id", node.id.to_string()),
        ("service.id", task.service.to_string()),
        ("service.name", task.service_annotations.name.clone()),
    ] {
        labels.insert(format!("{LABEL_PREFIX}{key}"), value);
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::container::ContainerSpec;
    use swarm_types::meta::Annotations;

    fn task(change: impl FnOnce(&mut ContainerSpec)) -> Task {
        let mut spec = TaskSpec::default();
        change(&mut spec.container);
        Task {
            id: "abcdefghijklmnopqrstuvwxy".into(),
            service: "svc".into(),
            slot: 2,
            service_annotations: Arc::new(Annotations { name: "web".into(), ..Annotations::default() }),
            spec: Arc::new(spec),
            ..Task::default()
        }
    }
    fn node() -> NodeFacts {
        NodeFacts { id: "node".into(), hostname: "host".into(), ..NodeFacts::default() }
    }

    #[test]
    fn our_labels_win_over_the_users() {
        let plan = plan(
            &task(|c| {
                c.labels = [
                    ("com.docker.swarm.service.name".into(), "forged".into()),
                    ("com.docker.swarm.made.up".into(), "forged".into()),
                    ("mine".into(), "kept".into()),
                ]
                .into();
            }),
            &node(),
        )
        .unwrap();
        let want: Labels = [
            ("com.docker.swarm.node.id", "node"),
            ("com.docker.swarm.service.id", "svc"),
            ("com.docker.swarm.service.name", "web"),
            ("com.docker.swarm.task", ""),
            ("com.docker.swarm.task.id", "abcdefghijklmnopqrstuvwxy"),
            ("com.docker.swarm.task.name", "web.2.abcdefghijklmnopqrstuvwxy"),
            ("mine", "kept"),
        ]
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .into();
        assert_eq!(plan.labels, want);
    }

    #[test]
    fn the_way_out_is_an_own_address_only_if_there_is_no_other() {
        let on = |n: u8| swarm_types::network::Attachment {
            addrs: vec![[10, 0, n, 5].into()],
            ..Default::default()
        };
        let mut made = task(|_| {});
        assert_eq!(plan(&made, &node()).unwrap().addrs, Vec::<IpAddr>::new());
        made.attachments = vec![on(255)];
        assert_eq!(plan(&made, &node()).unwrap().addrs, [IpAddr::from([10, 0, 255, 5])]);
        Arc::make_mut(&mut made.spec).networks = vec![Default::default(), Default::default()];
        made.attachments = vec![on(1), on(2), on(255)];
        let addrs = plan(&made, &node()).unwrap().addrs;
        assert_eq!(addrs, [IpAddr::from([10, 0, 1, 5]), IpAddr::from([10, 0, 2, 5])]);
    }

    #[test]
    fn names_and_placeholders() {
        let made = plan(
            &task(|c| {
                c.env = vec!["ME={{.Task.Slot}}".into(), "PLAIN=1".into()];
                c.hostname = "{{.Service.Name}}-{{.Task.Slot}}".into();
                c.mounts = vec![Mount {
                    source: "/data/{{.Node.Hostname}}".into(),
                    target: "/{{.Task.Slot}}".into(),
                    ..Mount::default()
                }];
            }),
            &node(),
        )
        .unwrap();
        assert_eq!(made.name, "web.2.abcdefghijklmnopqrstuvwxy");
        assert_eq!(made.hostname, "web-2");
        assert_eq!(made.env, ["ME=2", "PLAIN=1"]);
        assert_eq!((made.mounts[0].source.as_str(), made.mounts[0].target.as_str()), ("/data/host", "/2"));
        assert_eq!(plan(&task(|_| {}), &node()).unwrap().hostname, "abcdefghijkl");
        assert!(plan(&task(|c| c.env = vec!["A={{.X}}".into()]), &node()).is_err());
        let outside = |c: &mut ContainerSpec| {
            let kind = MountKind::Volume(VolumeMount::default());
            c.mounts = vec![Mount { source: "{{\"../x\"}}".into(), kind, ..Mount::default() }];
        };
        assert!(matches!(plan(&task(outside), &node()), Err(ExpandError::Volume(_))));
    }
}
