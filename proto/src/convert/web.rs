//! Logins to the web interface.

use swarm_types::time::Timestamp;
use swarm_types::web::{Login, LoginKind, WebAccess};

use super::Malformed;
use crate::v1;
use crate::v1::browser_login::Kind;

impl From<&WebAccess> for v1::WebAccess {
    fn from(w: &WebAccess) -> Self {
        Self { logins: w.logins.iter().map(|(id, login)| (id.clone(), login.into())).collect() }
    }
}

impl TryFrom<v1::WebAccess> for WebAccess {
    type Error = Malformed;
    fn try_from(w: v1::WebAccess) -> Result<Self, Malformed> {
        let logins = w.logins.into_iter().map(|(id, login)| Ok((id, login.try_into()?)));
        Ok(Self { logins: logins.collect::<Result<_, Malformed>>()? })
    }
}

impl From<&Login> for v1::BrowserLogin {
    fn from(l: &Login) -> Self {
        let kind = match l.kind {
            LoginKind::Invitation => Kind::Invitation,
            LoginKind::Invited => Kind::Invited,
        };
        Self {
            user: l.user.clone(),
            rights: l.rights.to_string(),
            kind: kind.into(),
            digest: l.digest.clone(),
            created_ms: l.created.0,
            expires_ms: l.expires.0,
            address: l.address.clone(),
        }
    }
}

impl TryFrom<v1::BrowserLogin> for Login {
    type Error = Malformed;
    fn try_from(l: v1::BrowserLogin) -> Result<Self, Malformed> {
        let kind = match Kind::try_from(l.kind).map_err(|e| Malformed::new("logins.kind", e))? {
            Kind::Invitation => LoginKind::Invitation,
            Kind::Invited => LoginKind::Invited,
        };
        Ok(Self {
            rights: l.rights.parse().map_err(|e| Malformed::new("logins.rights", e))?,
            user: l.user,
            kind,
            digest: l.digest,
            created: Timestamp(l.created_ms),
            expires: Timestamp(l.expires_ms),
            address: l.address,
        })
    }
}
