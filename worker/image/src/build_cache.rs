//! [`BuildCache`]: layers of finished build steps, by the digest of all that each step depends on.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_sys::file::{self, Durability};
use swarm_types::time::Timestamp;

use super::digest::Digest;
use super::error::StoreError;
use super::store::ImageStore;

/// Time without use after which a step is removed from the cache.
const UNUSED: Duration = Duration::from_secs(7 * 24 * 3600);
const FILE: &str = "build-cache.json";

/// Results of build steps. The file may be lost: the steps run again then.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct BuildCache {
    steps: BTreeMap<Digest, Done>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Done {
    /// None if the step changed nothing.
    layer: Option<Digest>,
    #[serde(flatten)]
    last: StepUse,
}

/// Use of a step by a build.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct StepUse {
    /// Start of the build.
    #[serde(rename = "used_ms")]
    began_ms: u64,
    /// Number of steps that the build had used before. Those that this one depends on are among them.
    #[serde(default)]
    place: u32,
}

/// Counts the steps that a build uses.
#[derive(Debug)]
pub struct StepUses {
    began: Timestamp,
    count: AtomicU32,
}

impl StepUses {
    /// `began`: start of the build.
    pub fn since(began: Timestamp) -> StepUses {
        StepUses { began, count: AtomicU32::new(0) }
    }

    /// Returns the use of one more step.
    pub fn next(&self) -> StepUse {
        StepUse { began_ms: self.began.as_millis(), place: self.count.fetch_add(1, Ordering::Relaxed) }
    }
}

impl BuildCache {
    pub(crate) fn read(root: &Path) -> BuildCache {
        let json = fs::read(root.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&json).unwrap_or_default()
    }

    /// Returns the cached layers, which must not be removed.
    pub(crate) fn layers(&self) -> impl Iterator<Item = &Digest> {
        self.steps.values().filter_map(|done| done.layer.as_ref())
    }

    /// Returns the layer of a cached step, or `Some(None)` if it changed nothing. This is no use of the step.
    pub(super) fn layer_of(&self, step: &Digest) -> Option<Option<&Digest>> {
        self.steps.get(step).map(|done| done.layer.as_ref())
    }

    pub(crate) fn len(&self) -> usize {
        self.steps.len()
    }

    /// Keeps the steps that builds have used since `until`, unless that is zero, and of the others the last used ones, as
    /// many as fit into `most` bytes together with those. Of one build these are its first steps, because the others are
    /// found only after them. `size`: size of a layer.
    fn keep(&mut self, until: Timestamp, most: u64, size: impl Fn(&Digest) -> u64) {
        let mut steps: Vec<_> = std::mem::take(&mut self.steps).into_iter().collect();
        steps.sort_by_key(|(_, done)| (Reverse(done.last.began_ms), done.last.place));
        let (mut counted, mut bytes) = (BTreeSet::new(), 0_u64);
        let stays = |(_, done): &(Digest, Done)| {
            let new = done.layer.as_ref().filter(|layer| counted.insert((*layer).clone()));
            bytes = bytes.saturating_add(new.map_or(0, &size));
            (!until.is_zero() && done.last.began_ms >= until.as_millis()) || (most > 0 && bytes <= most)
        };
        self.steps = steps.into_iter().filter(stays).collect();
    }
}

impl ImageStore {
    /// Returns the layer of a cached step, or `Some(None)` if the step changed nothing. None if the step must run.
    pub fn cached_step(&self, step: &Digest, by: StepUse) -> Option<Option<Digest>> {
        let mut state = self.inner.state();
        let done = state.build_cache.steps.get_mut(step)?;
        // A later build may have used it already, and the steps after it.
        if by.began_ms >= done.last.began_ms {
            done.last = by;
        }
        let layer = done.layer.clone();
        let is_there = layer.as_ref().is_none_or(|layer| state.layers.contains_key(layer));
        is_there.then_some(layer)
    }

    /// Caches the result of a step.
    pub fn keep_step(&self, step: Digest, layer: Option<Digest>, by: StepUse) -> Result<(), StoreError> {
        let mut state = self.inner.state();
        state.build_cache.steps.insert(step, Done { layer, last: by });
        let oldest = by.began_ms.saturating_sub(u64::try_from(UNUSED.as_millis()).unwrap_or(u64::MAX));
        state.build_cache.steps.retain(|_, done| done.last.began_ms >= oldest);
        self.write_build_cache(&state.build_cache)
    }

    /// Removes steps that no build has used since `until`, or all if that is zero, except the last used ones that fit into
    /// `keep_bytes`. Their layers are removed by the next collection, unless an image uses them.
    pub fn clear_build_cache(&self, until: Timestamp, keep_bytes: u64) -> Result<(), StoreError> {
        let mut state = self.inner.state();
        let state = &mut *state;
        let of_images: BTreeSet<&Digest> =
            state.index.images.values().flat_map(|image| &image.layers).collect();
        // Layers of images take no additional space.
        let size = |layer: &Digest| match state.layers.get(layer).filter(|_| !of_images.contains(layer)) {
            Some(meta) => meta.bytes + meta.packed_bytes,
            None => 0,
        };
        state.build_cache.keep(until, keep_bytes, size);
        match self.write_build_cache(&state.build_cache) {
            // The former file names layers that are about to go. Their steps run again.
            Err(e) if e.is_disk_full() => Ok(()),
            written => written,
        }
    }

    fn write_build_cache(&self, cache: &BuildCache) -> Result<(), StoreError> {
        let text = serde_json::to_vec(cache).map_err(io::Error::other);
        let write = |text: Vec<u8>| file::replace(&self.inner.root.join(FILE), &text, Durability::ThisBoot);
        text.and_then(write).map_err(StoreError::of("write the build cache"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the places of the steps that stay. `steps`: the start of the build that used each, and its layer.
    fn left(steps: &[(u64, &str)], until_ms: u64, most: u64) -> Vec<u32> {
        let step = |(place, (began_ms, layer)): (u32, &(u64, &str))| {
            let last = StepUse { began_ms: *began_ms, place };
            (Digest::of(&place.to_le_bytes()), Done { layer: Some(Digest::of(layer.as_bytes())), last })
        };
        let mut cache = BuildCache { steps: (1..).zip(steps).map(step).collect() };
        cache.keep(Timestamp(until_ms), most, |_| 100);
        let mut left: Vec<u32> = cache.steps.values().map(|done| done.last.place).collect();
        left.sort_unstable();
        left
    }

    #[test]
    fn the_last_used_steps_stay_as_far_as_they_fit() {
        // The last step has the layer of the first one.
        let steps = [(10, "a"), (20, "b"), (30, "c"), (40, "a")];
        assert_eq!(left(&steps, 0, 0), [0; 0]);
        assert_eq!(left(&steps, 0, 99), [0; 0]);
        assert_eq!(left(&steps, 0, 200), [3, 4]);
        assert_eq!(left(&steps, 0, 300), [1, 2, 3, 4]);
        assert_eq!(left(&steps, 20, 0), [2, 3, 4]);
        assert_eq!(left(&steps, 40, 200), [3, 4]);
    }

    #[test]
    fn the_first_steps_of_a_build_stay() {
        let steps = [(20, "a"), (20, "b"), (20, "c"), (10, "d")];
        assert_eq!(left(&steps, 0, 200), [1, 2], "the third one is not found without them");
    }

    #[test]
    fn steps_of_earlier_versions_are_read() {
        let step = Digest::of(b"step");
        let text = format!(r#"{{"steps":{{"{step}":{{"layer":null,"used_ms":7}}}}}}"#);
        let cache: BuildCache = serde_json::from_str(&text).unwrap();
        assert_eq!((cache.steps[&step].last.began_ms, cache.steps[&step].last.place), (7, 0));
    }
}
