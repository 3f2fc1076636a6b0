//! Web: the calls for logins to the web interface.
//!
//! Files in reading order: `admin.rs`, `login.rs`, `sso.rs`. In other crates: `types/src/web.rs`, `manager/core/src/web.rs`.

pub(crate) mod admin;
pub(crate) mod login;
mod sso;

use swarm_identity::login_token::{self, Use};
use swarm_types::web::Proof;
use tonic::Status;

/// See [`login_token::generate`].
fn new_token(kind: Use, id: Option<&str>) -> Result<(String, Proof), Status> {
    login_token::generate(kind, id).map_err(|_| Status::internal("the system has no random numbers"))
}
