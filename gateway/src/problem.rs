//! Errors of requests, with Docker's status codes.

use http::StatusCode;
use swarm_gateway_model::request::Refused;
use swarm_proto::convert::Malformed;
use swarm_proto::refusal::Refusal;
use tonic::{Code, Status};

/// Reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// True if a manager might have answered. Whether this node is one is checked later, see `explain`.
    pub(crate) needs_manager: bool,
    refusal: Option<Refusal>,
}

pub(crate) type Outcome<T> = Result<T, Problem>;

const NOT_IN_A_SWARM: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to \
     connect this node to swarm and try again.";
const NOT_A_MANAGER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster \
     state. Please run this command on a manager node or promote the current node to a manager.";

const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm \
                      unlock\" to unlock it.";

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Problem { status, message: message.into(), needs_manager: false, refusal: None }
    }
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Problem::new(StatusCode::BAD_REQUEST, message)
    }
    pub(crate) fn missing(message: impl Into<String>) -> Self {
        Problem::new(StatusCode::NOT_FOUND, message)
    }
    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Problem::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    /// True if a manager refused the call because the cluster has no leader.
    pub(crate) fn is_without_leader(&self) -> bool {
        self.refusal == Some(Refusal::NoLeader)
    }

    /// Returns Docker's error for requests that need a manager.
    pub(crate) fn no_manager(is_in_a_swarm: bool) -> Self {
        let text = if is_in_a_swarm { NOT_A_MANAGER } else { NOT_IN_A_SWARM };
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        let code = match status.code() {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::PermissionDenied | Code::Unauthenticated => StatusCode::FORBIDDEN,
            Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Cancelled => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let message = match status.message() {
            "" => status.code().description(),
            // Removes the advice for users of swarmctl.
            text => text.split("; `--stale`").next().unwrap_or_default(),
        };
        let refusal = Refusal::of(&status);
        let (code, message) = match refusal {
            // docker-py raises `ImageNotFound` for this.
            Some(Refusal::NoSuchImage) => (StatusCode::NOT_FOUND, message),
            Some(Refusal::Locked) => (StatusCode::SERVICE_UNAVAILABLE, LOCKED),
            Some(Refusal::NoLeader | Refusal::NotAManager | Refusal::InUse) | None => (code, message),
        };
        let needs_manager = status.code() == Code::Unimplemented || refusal == Some(Refusal::NotAManager);
        Problem { status: code, message: message.to_owned(), needs_manager, refusal }
    }
}

impl From<Refused> for Problem {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Invalid(text) => Problem::invalid(text),
            Refused::Missing(text) => Problem::missing(text),
        }
    }
}

impl From<Malformed> for Problem {
    fn from(malformed: Malformed) -> Self {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("read the daemon's response: {malformed}"))
    }
}
