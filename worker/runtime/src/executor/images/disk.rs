//! Disk usage of images, containers and build cache, and the removal of what is unused.

use std::collections::{BTreeMap, BTreeSet};

use swarm_sys::walk::size;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_worker_build::Builder;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::image::{
    DiskUsage, GetDiskUsageResponse, PruneImagesRequest, PruneImagesResponse,
};
use swarm_worker_image::{self as image, ImageStore};

use super::super::containers::NodeContainers;
use super::super::temporary;
use super::info;
use crate::container::State;

/// Removes unused images. Blocks on the disk.
pub(super) fn prune(
    images: &ImageStore,
    builder: &Builder,
    wanted: &PruneImagesRequest,
) -> Result<PruneImagesResponse, ExecError> {
    let before = images.layer_bytes();
    let until = Timestamp(wanted.until_ms);
    let mut caches = 0;
    if wanted.build_cache {
        // Caches of `RUN --mount=type=cache` do not record when they were last used.
        let of_steps = builder.cache_bytes();
        let is_too_much = of_steps > wanted.keep_cache_bytes || wanted.keep_cache_bytes == 0;
        caches = if until.is_zero() && is_too_much { builder.clear_caches() } else { 0 };
        let rest = wanted.keep_cache_bytes.saturating_sub(of_steps - caches.min(of_steps));
        images.clear_build_cache(until, rest).map_err(temporary)?;
    }
    let kept = wanted.keep.iter().filter_map(|name| images.resolve(name));
    let kept: BTreeSet<String> = kept.map(|image| image.id.to_string()).collect();
    let may_go = |image: &image::Image| {
        let info = info(image);
        !wanted.only_build_cache
            && (wanted.all || info.tags.is_empty())
            && !kept.contains(&info.id)
            && matches(wanted, &info.labels, info.created)
    };
    let removed = images.prune_if(&may_go).map_err(temporary)?;
    let removed = removed.iter().map(ToString::to_string).collect();
    Ok(PruneImagesResponse { removed, reclaimed_bytes: before.saturating_sub(images.layer_bytes()) + caches })
}

/// True if an object with these labels and this time matches the filters of a prune.
pub(super) fn matches(wanted: &PruneImagesRequest, labels: &Labels, time: Timestamp) -> bool {
    let has_label = |label: &String| match label.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|known| known == value),
        None => labels.contains_key(label),
    };
    (wanted.until_ms == 0 || time.0 < wanted.until_ms)
        && wanted.labels.iter().all(has_label)
        && !wanted.without_labels.iter().any(has_label)
}

/// Measures the disk usage. `needed`: IDs of the images of services. Blocks on the disk.
pub(super) fn usage(
    images: &ImageStore,
    builder: &Builder,
    containers: &NodeContainers,
    needed: &BTreeSet<String>,
) -> Result<GetDiskUsageResponse, ExecError> {
    let (images, mut build_cache) = images.usage(needed);
    let caches = builder.cache_bytes();
    build_cache.size += caches;
    build_cache.reclaimable += caches;
    let (mut of_containers, mut container_bytes) = (DiskUsage::default(), BTreeMap::new());
    for containers in containers.all() {
        for (id, state) in containers.list().map_err(temporary)? {
            let is_alive = matches!(state, State::Running(_) | State::Starting);
            let bytes = size(&containers.changes_dir(&id));
            of_containers.total += 1;
            of_containers.active += u64::from(is_alive);
            of_containers.size_bytes += bytes;
            of_containers.reclaimable_bytes += if is_alive { 0 } else { bytes };
            container_bytes.insert(id, bytes);
        }
    }
    Ok(GetDiskUsageResponse {
        images: Some(out(images)),
        containers: Some(of_containers),
        volumes: None,
        build_cache: Some(out(build_cache)),
        container_bytes,
    })
}

fn out(usage: image::Usage) -> DiskUsage {
    let image::Usage { total, active, size, reclaimable } = usage;
    DiskUsage { total, active, size_bytes: size, reclaimable_bytes: reclaimable }
}
