//! Reasons of refused calls on which callers act.

use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::v1::ImageFailure;
use crate::{released_text, v1};

/// Error in the `Info` response of a node that was removed from its cluster. Released clients compare it.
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
    /// A manager does not have the call.
    UnknownCall,
}

impl Refusal {
    const ALL: [Refusal; 6] = [
        Refusal::NoLeader,
        Refusal::NotAManager,
        Refusal::Locked,
        Refusal::InUse,
        Refusal::NoSuchImage,
        Refusal::UnknownCall,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Refusal::NoLeader => "no-leader",
            Refusal::NotAManager => "not-a-manager",
            Refusal::Locked => "locked",
            Refusal::InUse => "in-use",
            Refusal::NoSuchImage => "no-such-image",
            Refusal::UnknownCall => "unknown-call",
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
        match status.metadata().get(KEY) {
            Some(value) => Refusal::ALL.into_iter().find(|known| value == known.as_str()),
            None => released_text::refusal(status.code(), status.message()),
        }
    }
}

impl v1::ImageProgress {
    /// Returns the kind of the error, also for an older manager; `Unspecified` if there is no error.
    pub fn error_kind(&self) -> ImageFailure {
        error_kind(self.failure, &self.error)
    }
}

impl v1::NodeImages {
    /// Same as [`v1::ImageProgress::error_kind`].
    pub fn error_kind(&self) -> ImageFailure {
        error_kind(self.failure, &self.error)
    }
}

fn error_kind(failure: i32, error: &str) -> ImageFailure {
    match ImageFailure::try_from(failure) {
        Ok(ImageFailure::Unspecified) => released_text::image(error),
        Ok(known) => known,
        // A newer version may send kinds that this one does not have.
        Err(_) => ImageFailure::Other,
    }
}

impl v1::InfoResponse {
    /// True if the node was removed from its cluster, also for an older daemon.
    pub fn was_removed(&self) -> bool {
        self.is_removed || released_text::is_removed(&self.error)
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

    #[test]
    fn the_text_of_an_image_error_counts_only_without_a_kind() {
        use ImageFailure::{NoSuchImage, NodeDown, Other, Unspecified};
        for (failure, error, kind) in [
            (NodeDown.into(), "any words", NodeDown),
            (NoSuchImage.into(), "any words", NoSuchImage),
            (Other.into(), "No such image: web:1", Other),
            (99, "the node is down", Other),
            (0, "the node is down", NodeDown),
            (0, "No such image: web:1", NoSuchImage),
            (0, "any words", Other),
            (0, "", Unspecified),
        ] {
            assert_eq!(error_kind(failure, error), kind, "{failure} {error}");
        }
    }

    #[test]
    fn released_versions_send_only_texts() {
        for (status, refusal) in [
            (Status::unavailable("the cluster has no leader: 1 of 3 managers reachable"), Refusal::NoLeader),
            (Status::failed_precondition("This node is not a swarm manager. Use"), Refusal::NotAManager),
            (Status::failed_precondition("network front is in use by service web"), Refusal::InUse),
            (Status::failed_precondition("No such image: web:1"), Refusal::NoSuchImage),
        ] {
            assert_eq!(Refusal::of(&status), Some(refusal), "{status}");
        }
    }
}
