//! Marks: distinguish a local cluster from a later one of the same name, for contexts that store an address in it.
//!
//! The addresses of a local cluster exist only in its own network namespaces. Without the cluster they may belong to
//! another machine, on this network or outside of it.

use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;

use crate::cluster::Cluster;
use crate::place::{Places, is_name};

/// Returns the mark of an existing cluster.
pub fn mark(places: &Places, name: &str) -> Option<String> {
    // The link is created with the cluster and never changed.
    let link = places.run.join(name).join("disk").symlink_metadata().ok()?;
    is_name(name).then(|| format!("{name}:{}.{:09}", link.mtime(), link.mtime_nsec()))
}

/// True if the cluster with this mark still exists.
pub fn is_there(places: &Places, marked: &str) -> bool {
    mark(places, name(marked)).as_deref() == Some(marked)
}

/// Returns the name of the cluster from its mark.
pub fn name(marked: &str) -> &str {
    marked.split(':').next().unwrap_or(marked)
}

/// Returns the mark of the cluster that has a host with this address. Needs root.
pub fn owner(places: &Places, ip: IpAddr) -> Option<String> {
    let has = |name: &String| {
        let cluster = Cluster::open(places, Some(name));
        cluster.is_ok_and(|c| c.hosts().iter().any(|host| ip == host.address || ip == host.address6))
    };
    mark(places, &Cluster::names(places).into_iter().find(has)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_cluster_of_the_same_name_is_another() {
        let dir = tempfile::tempdir().unwrap();
        let places = Places { disk: dir.path().join("disk"), run: dir.path().join("run") };
        assert_eq!(mark(&places, "c1"), None);
        let make = || {
            std::fs::create_dir_all(places.run.join("c1")).unwrap();
            std::os::unix::fs::symlink("x", places.run.join("c1/disk")).unwrap();
            mark(&places, "c1").unwrap()
        };
        let first = make();
        assert!(is_there(&places, &first) && name(&first) == "c1");
        std::fs::remove_dir_all(places.run.join("c1")).unwrap();
        assert!(!is_there(&places, &first));
        // File systems keep times in steps of a few milliseconds.
        let second = (0..1000).map(|_| {
            std::fs::remove_dir_all(places.run.join("c1")).ok();
            make()
        });
        assert!(second.into_iter().any(|second| second != first) && !is_there(&places, &first));
    }
}
