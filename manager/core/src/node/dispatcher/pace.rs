//! Pace: limits the rate at which a node may cause writes to the log.
//!
//! Reads:   the number of bytes written for each node, and the times of the writes.
//! Writes:  nothing.
//! Never:   delays the registration of a node, or a further state of a task.
//! Start:   [`Pace::take`].

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

/// Bytes that a node may cause at once: several hundred descriptions of a usual machine …
const BURST: u64 = 1 << 20;
/// … and then bytes per second: several descriptions.
const RATE: u64 = 16 << 10;

/// Used part of [`BURST`] for each node, and the time to which it applies.
#[derive(Debug, Clone, Default)]
pub(super) struct Pace(BTreeMap<NodeId, (Timestamp, u64)>);

impl Pace {
    /// Counts `bytes` that are about to be written for a node.
    ///
    /// # Errors
    /// Returns the time at which they may be written, if they exceed the limit now.
    pub(super) fn take(&mut self, node: NodeId, bytes: usize, now: Timestamp) -> Result<(), Timestamp> {
        let (at, used) = self.0.get(&node).copied().unwrap_or((now, 0));
        let regained =
            u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX).saturating_mul(RATE) / 1000;
        let used = used.saturating_sub(regained);
        let bytes = u64::try_from(bytes).unwrap_or(BURST).min(BURST);
        if let Some(missing) = (used + bytes).checked_sub(BURST).filter(|missing| *missing > 0) {
            return Err(now.plus(Duration::from_millis(missing * 1000 / RATE + 1)));
        }
        self.0.insert(node, (now, used + bytes));
        Ok(())
    }

    /// Removes a node.
    pub(super) fn forget(&mut self, node: &NodeId) {
        self.0.remove(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn much_at_once_and_then_slowly() {
        let mut pace = Pace::default();
        let start = Timestamp(1_000_000);
        let mut taken = 0u64;
        let large = 200 << 10;
        while pace.take("n".into(), large, start).is_ok() {
            taken += 1;
        }
        assert_eq!(taken, 5);
        assert_eq!(pace.take("other".into(), large, start), Ok(()), "each node for itself");
        let Err(at) = pace.take("n".into(), large, start) else { panic!("it is used up") };
        assert_eq!(at.since(start).as_secs(), 11, "176 KiB are missing");
        assert_eq!(pace.take("n".into(), large, at), Ok(()));
        let later = at.plus(Duration::from_secs(3600));
        assert_eq!(
            pace.take("n".into(), usize::MAX, later),
            Ok(()),
            "the largest waits for all of it, and no longer"
        );
    }
}
