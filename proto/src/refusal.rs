//! Reasons of refused calls on which callers act.

use tonic::Status;
use tonic::metadata::MetadataValue;

/// Error in the `Info` response of a node that was removed from its cluster.
pub const NODE_REMOVED: &str =
    "this node was removed from the swarm: run `swarmctl leave` before joining a swarm again";

/// Metadata key for the reason, in the status of a refused call.
const KEY: &str = "swarm-refusal";

/// Reason of a refused call. The message of its status is the text for users, which may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The cluster has no leader.
    NoLeader,
    /// The call is for managers, and the connected node is none.
    NotAManager,
    /// The connected node is a manager that needs the unlock key.
    Locked,
    /// The object cannot be removed, because others need it.
    InUse,
    /// The node does not have the image. Other nodes may have it.
    NoSuchImage,
}

impl Refusal {
    const ALL: [Refusal; 5] =
        [Refusal::NoLeader, Refusal::NotAManager, Refusal::Locked, Refusal::InUse, Refusal::NoSuchImage];

    fn as_str(self) -> &'static str {
        match self {
            Refusal::NoLeader => "no-leader",
            Refusal::NotAManager => "not-a-manager",
            Refusal::Locked => "locked",
            Refusal::InUse => "in-use",
            Refusal::NoSuchImage => "no-such-image",
        }
    }

    /// Returns the status with this reason in its metadata.
    #[must_use]
    pub fn mark(self, mut status: Status) -> Status {
        status.metadata_mut().insert(KEY, MetadataValue::from_static(self.as_str()));
        status
    }

    /// Returns the reason of a refused call; `None` if it is another one.
    pub fn of(status: &Status) -> Option<Refusal> {
        let value = status.metadata().get(KEY)?;
        Refusal::ALL.into_iter().find(|known| value == known.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_arrives_whatever_the_text() {
        for refusal in Refusal::ALL {
            let sent = refusal.mark(Status::failed_precondition("any words"));
            let received = Status::from_header_map(sent.into_http::<()>().headers()).unwrap();
            assert_eq!(Refusal::of(&received), Some(refusal));
        }
        let newer = Refusal::InUse.mark(Status::unavailable("the cluster has no leader"));
        assert_eq!(Refusal::of(&newer), Some(Refusal::InUse), "the text does not count");
        assert_eq!(Refusal::of(&Status::failed_precondition("any words")), None);
    }
}
