//! The web interface as a service of the cluster, and the logins of its users.
//!
//! Submodule: `sso.rs`. In other crates: `manager/core/src/web.rs`, `manager/server/src/web.rs`, `worker/runtime/src/executor/web.rs`,
//! `node/src/web_sockets.rs`, `ctl/admin/src/ui.rs`, `web`.

pub mod sso;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::container::ContainerSpec;
use crate::id::NodeId;
use crate::rights::Rights;
use crate::time::Timestamp;

/// Name of the service.
pub const SERVICE: &str = "swarmd-ui";
/// Image of the service. It is never pulled: each node mounts its own `swarmctl` into an empty file system.
pub const IMAGE: &str = "swarmd.internal/ui:builtin";
/// Name of the secret with the certificate and key of the service.
pub const SECRET: &str = "swarmd-ui-key";
/// Port in the container.
pub const PORT: u16 = 8443;
/// Arguments of the program. At a port of its own, [`URL_FLAG`] follows.
pub const ARGUMENTS: [&str; 2] = ["ui", "serve"];
/// Beginning of the argument with the host at which browsers open the interface.
pub const URL_FLAG: &str = "--url=https://";
/// Path of `swarmctl` in the container.
pub const PROGRAM: &str = "/swarmctl";
/// Directory of the daemon's sockets in the container.
pub const SOCKETS: &str = "/run/swarmd";
/// Name of the socket that only serves logins.
pub const LOGIN_SOCKET: &str = "login";
/// Name of the socket that leads to the manager's port, and so needs a certificate.
pub const API_SOCKET: &str = "api";

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Default time within which an invitation must be accepted.
pub const INVITATION_LIFETIME: Duration = DAY.saturating_mul(7);
/// Lifetime of the login of an invited user, and the longest one of an invitation.
pub const INVITED_LIFETIME: Duration = DAY.saturating_mul(30);
/// Lifetime of the certificates of a login.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(8 * 3600);

/// Number of hexadecimal digits in the ID of a login.
pub const ID_DIGITS: usize = 16;
/// Beginning of the name in the certificates of a login, which its ID follows.
const NAME_PREFIX: &str = "login-";

/// Who may use the web interface.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WebAccess {
    /// Invitations and logins by ID. Those without any effect left are dropped with the next change.
    pub logins: BTreeMap<String, Login>,
    /// ID and host names of the service for which the logins count. Browsers would send their cookies to the next owner of a name.
    pub site: String,
    /// Provider for single sign-on.
    pub provider: Option<sso::Provider>,
    /// Users who may not use single sign-on, each with their subject if that was known.
    pub blocked: BTreeMap<String, String>,
}

/// An invitation, or the login of one browser. It has no default, because the default rights are those of an admin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// Name of the user in the audit log.
    pub user: String,
    /// Rights in its certificates.
    pub rights: Rights,
    /// State and origin.
    pub kind: LoginKind,
    /// SHA-256 of the secret in the link or the cookie, in hexadecimal.
    pub digest: String,
    /// Time of the invitation or the login.
    pub created: Timestamp,
    /// End of its link or cookie. A logout moves it forward.
    pub expires: Timestamp,
    /// IP address of the browser when it logged in.
    pub address: String,
}

/// State and origin of a [`Login`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginKind {
    /// A link that has not been used.
    Invitation,
    /// A browser that has accepted an invitation.
    Invited,
    /// A browser whose user the provider has identified.
    Sso {
        /// ID of the user at the provider.
        subject: String,
        /// [Other names](sso::Identity::aliases) of the user.
        aliases: Vec<String>,
    },
}

impl Login {
    /// Returns the time until which the certificates of the login count. They outlast its cookie, so that running commands finish.
    pub fn certified_until(&self) -> Timestamp {
        match self.kind {
            LoginKind::Invitation => self.expires,
            LoginKind::Invited | LoginKind::Sso { .. } => self.expires.plus(CERTIFICATE_LIFETIME),
        }
    }

    /// Returns all names by which its user can be revoked.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let aliases = match &self.kind {
            LoginKind::Invitation | LoginKind::Invited => &[][..],
            LoginKind::Sso { aliases, .. } => aliases,
        };
        // A stored login may lack its aliases, but an account name is often the address.
        let account = self.user.strip_prefix(sso::UNVERIFIED).filter(|account| account.contains('@'));
        [self.user.as_str()].into_iter().chain(account).chain(aliases.iter().map(String::as_str))
    }
}

impl LoginKind {
    /// Returns its name for users.
    pub fn as_str(&self) -> &'static str {
        match self {
            LoginKind::Invitation => "invitation",
            LoginKind::Invited => "invited",
            LoginKind::Sso { .. } => "sso",
        }
    }

    /// Returns the ID of the user at the provider, for a login by single sign-on.
    pub fn subject(&self) -> Option<&str> {
        match self {
            LoginKind::Invitation | LoginKind::Invited => None,
            LoginKind::Sso { subject, .. } => Some(subject),
        }
    }
}

/// A token as the managers compare it: without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    /// ID of the login.
    pub id: String,
    /// See [`Login::digest`].
    pub digest: String,
}

/// Returns the host, with any port, at which browsers open an interface that has a port of its own.
pub fn own_host(container: &ContainerSpec) -> Option<&str> {
    container.args.iter().find_map(|argument| argument.strip_prefix(URL_FLAG))
}

/// Returns the name or address in `NAME[:PORT]`.
pub fn without_port(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name)
}

/// True if an invited user may have this name, such as `anna.meier` or `anna@example.com`.
pub fn is_invited_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-_.+@".contains(&b);
    (1..=100).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns the name in the certificates of the login with this ID. They count only while that login is stored.
pub fn certificate_name(id: &str) -> NodeId {
    NodeId::new(format!("{NAME_PREFIX}{id}"))
}

/// Reverses [`certificate_name`].
pub fn login_id(name: &NodeId) -> Option<&str> {
    name.as_str().strip_prefix(NAME_PREFIX).filter(|id| is_login_id(id))
}

/// True if a text has the form of a login's ID.
pub fn is_login_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}
