//! Containers that get the same range of ids, so that the peer of a Unix socket in a shared mount has its own user id.
//!
//! Each still has its own user namespace. In a stack or Compose project, all containers with such a mount form one group,
//! because a container can have only one range, whichever of its peers starts first. A container of a stack never joins the
//! range of another stack.

use std::fmt;

use swarm_types::container::{Mount, MountKind};
use swarm_types::meta::STACK_LABEL;
use swarm_types::task::Task;

use swarm_worker_image::Digest;

const PROJECT_LABEL: &str = "com.docker.compose.project";

/// Name of a group. It is a cryptographic hash, so that no user can choose a volume whose group is another stack's.
#[derive(Debug, Clone)]
pub(crate) struct Group(Digest);

impl Group {
    fn new(kind: &str, name: &str) -> Self {
        Self(Digest::of(format!("{kind} {name}").as_bytes()))
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.hex())
    }
}

/// Groups of one container.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// Groups whose range it takes, the preferred one first.
    pub(super) joins: Vec<Group>,
    /// Groups by which later containers find its range.
    pub(super) offers: Vec<Group>,
}

impl Groups {
    /// Returns the mounts with canonical bind sources, so that all paths to a directory give the same group. It may block.
    pub(crate) fn resolve(mut mounts: Vec<Mount>) -> Vec<Mount> {
        for mount in mounts.iter_mut().filter(|mount| matches!(mount.kind, MountKind::Bind { .. })) {
            if let Ok(path) = std::fs::canonicalize(&mount.source) {
                mount.source = path.to_string_lossy().into_owned();
            }
        }
        mounts
    }

    /// Returns the groups of a container with these mounts.
    pub(crate) fn of(task: &Task, mounts: &[Mount]) -> Self {
        let of_mount = |mount: &Mount| match mount.kind {
            MountKind::Volume(_) if !mount.source.is_empty() => Some(Group::new("volume", &mount.source)),
            MountKind::Bind { .. } => Some(Group::new("bind", &mount.source)),
            MountKind::Volume(_) | MountKind::Tmpfs { .. } => None,
        };
        // A socket can be used through a read-only mount, but not created there.
        let all: Vec<Group> = mounts.iter().filter_map(of_mount).collect();
        let mut offers: Vec<Group> =
            mounts.iter().filter(|mount| !mount.read_only).filter_map(of_mount).collect();
        // Users who are limited to stacks can set any label of a container, but not this one of its service.
        let stack = match task.is_standalone() {
            true => task.spec.container.labels.get(PROJECT_LABEL).map(|name| Group::new("project", name)),
            false => task.service_annotations.labels.get(STACK_LABEL).map(|name| Group::new("stack", name)),
        };
        match stack.filter(|_| !all.is_empty()) {
            Some(stack) => {
                offers.push(stack.clone());
                Self { joins: vec![stack], offers }
            }
            None => Self { joins: all, offers },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::container::{Propagation, VolumeMount};

    use super::*;
    use crate::user_namespace::Ranges;

    #[test]
    fn a_range_is_shared_within_a_stack_and_never_between_stacks() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Ranges::open(dir.path().to_owned(), 0..10);
        let take = |holder: &str, stack: Option<&str>, volumes: &[&str]| {
            let mut task = Task { service: "s".into(), ..Task::default() };
            let label = stack.map(|name| (STACK_LABEL.to_owned(), name.to_owned()));
            Arc::make_mut(&mut task.service_annotations).labels.extend(label);
            let forged = [STACK_LABEL, PROJECT_LABEL].map(|label| (label.to_owned(), "shop".to_owned()));
            Arc::make_mut(&mut task.spec).container.labels.extend(forged);
            let mount = |name: &&str| Mount {
                kind: MountKind::Volume(VolumeMount::default()),
                source: (*name).to_owned(),
                target: "/m".into(),
                read_only: false,
            };
            let mounts: Vec<Mount> = volumes.iter().map(mount).collect();
            open().take(holder, &Groups::of(&task, &mounts)).unwrap().unwrap()
        };
        let db = take("db", Some("shop"), &["socket"]);
        assert_eq!(take("web", Some("shop"), &["uploads"]), db);
        assert_eq!(take("psql", None, &["other", "socket"]), db);
        assert_ne!(take("cache", Some("shop"), &[""]), db);
        assert_ne!(take("foreign", Some("blog"), &["socket", "other"]), db);
        assert_ne!(take("tool", None, &["own"]), db);
        open().keep_only(&["web".to_owned()].into()).unwrap();
        assert_eq!(take("next", Some("shop"), &["socket"]), db);
        ["web", "next"].into_iter().for_each(|holder| open().release(holder).unwrap());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn all_paths_to_a_bind_source_share_a_range() {
        let (state, host) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for name in ["sock", "other"] {
            std::fs::create_dir(host.path().join(name)).unwrap();
        }
        std::os::unix::fs::symlink("sock", host.path().join("link")).unwrap();
        let take = |holder: &str, path: &str| {
            let mount = Mount {
                kind: MountKind::Bind {
                    propagation: Propagation::default(),
                    recursive: true,
                    writable_below: false,
                    make_source: false,
                    follow: Default::default(),
                },
                source: format!("{}/{path}", host.path().display()),
                target: "/m".into(),
                read_only: false,
            };
            let groups = Groups::of(&Task::default(), &Groups::resolve(vec![mount]));
            Ranges::open(state.path().to_owned(), 0..10).take(holder, &groups).unwrap().unwrap()
        };
        let server = take("server", "link");
        for (number, path) in ["sock", "sock/", "./sock", "/sock", "other/../sock"].into_iter().enumerate() {
            assert_eq!(take(&format!("client{number}"), path), server, "{path}");
        }
        assert_ne!(take("stranger", "other"), server);
    }
}
