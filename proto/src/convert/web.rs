//! Logins to the web interface.

use swarm_types::time::Timestamp;
use swarm_types::web::sso::Provider;
use swarm_types::web::{Login, LoginKind, WebAccess};

use super::Malformed;
use crate::v1;
use crate::v1::browser_login::Kind;

impl From<&WebAccess> for v1::WebAccess {
    fn from(w: &WebAccess) -> Self {
        Self {
            logins: w.logins.iter().map(|(id, login)| (id.clone(), login.into())).collect(),
            provider: w.provider.as_ref().map(Into::into),
            blocked: w.blocked.clone(),
            site: w.site.clone(),
        }
    }
}

impl TryFrom<v1::WebAccess> for WebAccess {
    type Error = Malformed;
    fn try_from(w: v1::WebAccess) -> Result<Self, Malformed> {
        let logins = w.logins.into_iter().map(|(id, login)| Ok((id, login.try_into()?)));
        Ok(Self {
            logins: logins.collect::<Result<_, Malformed>>()?,
            provider: w.provider.map(TryInto::try_into).transpose()?,
            blocked: w.blocked,
            site: w.site,
        })
    }
}

impl From<&Login> for v1::BrowserLogin {
    fn from(l: &Login) -> Self {
        let (kind, aliases) = match &l.kind {
            LoginKind::Invitation => (Kind::Invitation, Vec::new()),
            LoginKind::Invited => (Kind::Invited, Vec::new()),
            LoginKind::Sso { aliases, .. } => (Kind::Sso, aliases.clone()),
        };
        Self {
            user: l.user.clone(),
            rights: l.rights.to_string(),
            kind: kind.into(),
            digest: l.digest.clone(),
            created_ms: l.created.0,
            expires_ms: l.expires.0,
            address: l.address.clone(),
            subject: l.kind.subject().unwrap_or_default().to_owned(),
            aliases,
        }
    }
}

impl TryFrom<v1::BrowserLogin> for Login {
    type Error = Malformed;
    fn try_from(l: v1::BrowserLogin) -> Result<Self, Malformed> {
        let kind = match Kind::try_from(l.kind).map_err(|e| Malformed::new("logins.kind", e))? {
            Kind::Invitation => LoginKind::Invitation,
            Kind::Invited => LoginKind::Invited,
            Kind::Sso => LoginKind::Sso { subject: l.subject, aliases: l.aliases },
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

impl From<&Provider> for v1::SsoProvider {
    fn from(p: &Provider) -> Self {
        let Provider {
            issuer,
            client_id,
            client_secret,
            roots_pem,
            scopes,
            groups_claim,
            rules,
            trust_email,
            no_groups_scope,
        } = p.clone();
        let rules = rules.iter().map(ToString::to_string).collect();
        Self {
            issuer,
            client_id,
            client_secret,
            roots_pem,
            scopes,
            groups_claim,
            rules,
            trust_email,
            no_groups_scope,
        }
    }
}

impl TryFrom<v1::SsoProvider> for Provider {
    type Error = Malformed;
    fn try_from(p: v1::SsoProvider) -> Result<Self, Malformed> {
        let v1::SsoProvider {
            issuer,
            client_id,
            client_secret,
            roots_pem,
            scopes,
            groups_claim,
            rules,
            trust_email,
            no_groups_scope,
        } = p;
        let rules = rules.iter().map(|rule| rule.parse().map_err(|e| Malformed::new("provider.rules", e)));
        let rules = rules.collect::<Result<_, _>>()?;
        Ok(Self {
            issuer,
            client_id,
            client_secret,
            roots_pem,
            scopes,
            groups_claim,
            rules,
            trust_email,
            no_groups_scope,
        })
    }
}
