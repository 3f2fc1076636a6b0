//! The sources of bind mounts.

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;
use swarm_types::volume::directory::{Directory, DirectoryCopy, Home, Origin, PathReport, Replica};

use crate::v1;
use crate::v1::directory_copy::Origin as WireOrigin;

impl From<PathReport> for v1::PathReport {
    fn from(PathReport { has_files, is_shared, identity, is_volatile, file_system }: PathReport) -> Self {
        v1::PathReport { has_files, is_shared, identity, is_volatile, file_system }
    }
}

impl From<v1::PathReport> for PathReport {
    fn from(
        v1::PathReport { has_files, is_shared, identity, is_volatile, file_system }: v1::PathReport,
    ) -> Self {
        PathReport { has_files, is_shared, identity, is_volatile, file_system }
    }
}

impl From<&DirectoryCopy> for v1::DirectoryCopy {
    fn from(copy: &DirectoryCopy) -> Self {
        let origin = match copy.origin {
            Origin::Empty => WireOrigin::Empty,
            Origin::Provided => WireOrigin::Provided,
            Origin::Copied => WireOrigin::Copied,
            Origin::Written => WireOrigin::Written,
        };
        v1::DirectoryCopy {
            report: Some(copy.report.into()),
            origin: origin.into(),
            filled_on: copy.filled_on,
        }
    }
}

impl From<v1::DirectoryCopy> for DirectoryCopy {
    fn from(copy: v1::DirectoryCopy) -> Self {
        let origin = match WireOrigin::try_from(copy.origin) {
            Ok(WireOrigin::Empty) => Origin::Empty,
            Ok(WireOrigin::Provided) => Origin::Provided,
            Ok(WireOrigin::Copied) => Origin::Copied,
            // No task moves to files of an unknown origin.
            Ok(WireOrigin::Written) | Err(_) => Origin::Written,
        };
        DirectoryCopy { report: copy.report.unwrap_or_default().into(), origin, filled_on: copy.filled_on }
    }
}

impl From<&Directory> for v1::Directory {
    fn from(directory: &Directory) -> Self {
        let homes = directory.homes.iter().map(|(replica, home)| v1::directory::Home {
            service_name: replica.service.clone(),
            slot: replica.slot,
            node_id: home.node.unwrap_or_default().to_string(),
            node_name: home.node_name.clone(),
            since_ms: home.since.0,
            is_written: home.is_written,
            has_changed: home.has_changed,
        });
        v1::Directory {
            surveyed_at_ms: directory.surveyed_at.0,
            homes: homes.collect(),
            may_start_empty: directory.may_start_empty,
        }
    }
}

impl From<v1::Directory> for Directory {
    fn from(directory: v1::Directory) -> Self {
        let homes = directory.homes.into_iter().map(|wire| {
            let home = Home {
                node: (!wire.node_id.is_empty()).then(|| NodeId::new(&wire.node_id)),
                node_name: wire.node_name,
                since: Timestamp(wire.since_ms),
                is_written: wire.is_written,
                has_changed: wire.has_changed,
            };
            (Replica { service: wire.service_name, slot: wire.slot }, home)
        });
        Directory {
            surveyed_at: Timestamp(directory.surveyed_at_ms),
            homes: homes.collect(),
            may_start_empty: directory.may_start_empty,
        }
    }
}
