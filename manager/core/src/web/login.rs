//! Logins: invitations, and the browsers that have logged in.
//!
//! Reads:   the cluster, the service of the web interface.
//! Writes:  the logins of the cluster.
//! Never:   accepts an invitation twice, or any token after the web interface was disabled or renamed.
//! Start:   [`invite`], [`accept`], [`authenticate`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::NodeId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;
use swarm_types::web::{INVITED_LIFETIME, Login, LoginKind, Proof, WebAccess, login_id, sso};

use crate::context::Context;
use crate::control::{Denied, cluster};
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Draft, Event, View};

/// Most logins and invitations. Each change rewrites all of them.
pub(super) const MOST: usize = 1000;
/// Most logins of one user. A further one replaces the oldest.
pub(super) const MOST_OF_USER: usize = 10;

/// Returns the present [`WebAccess::site`]; empty while the web interface is disabled.
fn site(view: &View) -> String {
    let Some(service) = super::service(view) else { return String::new() };
    let names: BTreeSet<&str> = service.spec.domains.iter().map(|domain| domain.name.as_str()).collect();
    format!("{} {}", service.id, Vec::from_iter(names).join(" "))
}

fn current(view: &View) -> Option<&BTreeMap<String, Login>> {
    let web = &view.cluster()?.web;
    (!web.site.is_empty() && web.site == site(view)).then_some(&web.logins)
}

/// Returns the logins and invitations that count, with their IDs.
pub fn all(view: &View, now: Timestamp) -> impl Iterator<Item = (&String, &Login)> {
    current(view).into_iter().flatten().filter(move |(_, login)| login.expires > now)
}

fn valid<'a>(view: &'a View, id: &str, now: Timestamp) -> Option<&'a Login> {
    current(view)?.get(id).filter(|login| login.expires > now)
}

/// Returns the login to which a certificate with this name belongs, as long as that counts.
pub fn of_certificate<'a>(view: &'a View, name: &NodeId, now: Timestamp) -> Option<&'a Login> {
    valid(view, login_id(name)?, now).filter(|login| login.kind != LoginKind::Invitation)
}

/// Returns the login of a cookie.
pub fn authenticate<'a>(view: &'a View, proof: &Proof, now: Timestamp) -> Option<&'a Login> {
    valid(view, &proof.id, now)
        .filter(|login| login.digest == proof.digest && login.kind != LoginKind::Invitation)
}

/// Returns the invitation of a link.
pub fn invitation<'a>(view: &'a View, proof: &Proof, now: Timestamp) -> Option<&'a Login> {
    valid(view, &proof.id, now)
        .filter(|login| login.digest == proof.digest && login.kind == LoginKind::Invitation)
}

/// Stores an invitation. Returns its end, and warnings.
///
/// # Errors
/// Fails if the web interface is disabled, the name or the time is not allowed, or there are too many logins.
pub fn invite(
    draft: &mut Draft,
    proof: &Proof,
    user: NodeId,
    rights: &Rights,
    ttl: Duration,
) -> Result<(Timestamp, Vec<String>), Denied> {
    if super::domain(draft).is_none() {
        let why = "the web interface is not enabled: run `swarmctl ui enable --domain NAME` first";
        return Err(Denied::Precondition(why.into()));
    }
    if user.as_str() == "root" {
        return Err(Denied::Unsupported("the audit log uses the name root for the managers' own account"));
    }
    if ttl > INVITED_LIFETIME {
        return Err(Denied::Unsupported("an invitation can be valid for at most 30 days"));
    }
    let now = draft.now();
    let others = all(draft, now).filter(|(_, login)| login.user == user.as_str() && login.rights != *rights);
    let mut warnings = Vec::from_iter(others.map(|(id, login)| {
        format!(
            "{user} also keeps the permissions `{}`: end them with `swarmctl ui revoke {id}`",
            login.rights
        )
    }));
    let exists = |stack: &String| {
        draft.services().any(|one| one.spec.annotations.labels.get(STACK_LABEL) == Some(stack))
    };
    let unknown = rights.stacks().iter().filter(|stack| !exists(stack));
    warnings.extend(unknown.map(|stack| format!("stack {stack} has no services yet")));
    let login = Login {
        user: user.to_string(),
        rights: rights.clone(),
        kind: LoginKind::Invitation,
        digest: proof.digest.clone(),
        created: now,
        expires: now.plus(ttl),
        address: String::new(),
    };
    change(draft, |web| insert(web, &proof.id, login))?;
    Ok((now.plus(ttl), warnings))
}

/// Turns an invitation into a login, whose cookie has the secret with this `digest`.
///
/// # Errors
/// Fails if the invitation was used, was revoked or has expired.
pub fn accept(draft: &mut Draft, proof: &Proof, digest: &str, address: &str) -> Result<(), Denied> {
    let now = draft.now();
    let invitation =
        invitation(draft, proof, now).ok_or_else(|| Denied::not_found("invitation", &proof.id))?;
    let login = Login {
        kind: LoginKind::Invited,
        digest: digest.to_owned(),
        created: now,
        expires: now.plus(INVITED_LIFETIME),
        address: address.to_owned(),
        ..invitation.clone()
    };
    change(draft, |web| insert(web, &proof.id, login))
}

/// Ends the login of a cookie, if it still exists.
///
/// # Errors
/// Fails if there is no cluster.
pub fn log_out(draft: &mut Draft, proof: &Proof) -> Result<(), Denied> {
    change(draft, |web| {
        web.logins.retain(|id, login| (id, &login.digest) != (&proof.id, &proof.digest));
        Ok(())
    })
}

/// Ends the login with this ID, or all logins and invitations of the user with this name. A user of single sign-on is blocked,
/// because they could log in again. Returns the IDs, and warnings.
///
/// # Errors
/// Fails if that changes nothing, or too many users are blocked.
pub fn revoke(draft: &mut Draft, reference: &str) -> Result<(Vec<String>, Vec<String>), Denied> {
    let name = reference.to_ascii_lowercase();
    let ids = change(draft, |web| {
        let ended: Vec<_> =
            web.logins.extract_if(.., |id, login| *id == name || login.user == name).collect();
        if sso::is_name(&name) && web.provider.is_some() {
            let subject = web.blocked.entry(name.clone()).or_default();
            ended
                .iter()
                .filter_map(|(_, login)| login.kind.subject())
                .for_each(|own| own.clone_into(subject));
        } else if ended.is_empty() {
            return Err(Denied::not_found("login or user", reference));
        }
        if web.blocked.len() > MOST {
            let why =
                format!("{MOST} users are already blocked: remove some at the provider, and unblock them");
            return Err(Denied::Precondition(why));
        }
        Ok(Vec::from_iter(ended.into_iter().map(|(id, _)| id)))
    })?;
    let mut certificates =
        draft.cluster().into_iter().flat_map(|cluster| cluster.admin_certificates.values());
    let warning = if sso::is_name(&name) {
        let known = if ids.is_empty() { "had no login, and " } else { "" };
        Some(format!("{name} {known}is blocked until `swarmctl ui sso unblock {name}`"))
    } else {
        certificates.any(|one| one.name.as_str() == name && one.validity.expires > draft.now()).then(|| {
            format!("{name} still has a certificate for swarmctl: revoke it with `swarmctl admin-cert --revoke {name}`")
        })
    };
    Ok((ids, warning.into_iter().collect()))
}

/// Control loop that deletes the logins when the web interface is renamed, so that they do not count again if its name returns.
#[derive(Debug, Clone)]
pub(crate) struct EndedLogins;

impl ControlLoop for EndedLogins {
    fn restore(_view: &View) -> EndedLogins {
        EndedLogins
    }

    fn observe(&mut self, _event: &Event) {}

    fn plan(&mut self, plan: &mut Plan, _ctx: &mut Context<'_>) -> Wake {
        let ended =
            plan.cluster().filter(|cluster| !cluster.web.logins.is_empty() && current(plan).is_none());
        let Some(mut cluster) = ended.map(|cluster| Cluster::clone(cluster)) else { return Wake::Never };
        if plan.is_full() {
            return Wake::Now;
        }
        cluster.web.logins.clear();
        plan.put_cluster(cluster, Reason::LoginsEnded);
        Wake::Never
    }
}

/// Changes the logins, after dropping those that no longer count.
pub(super) fn change<T>(
    draft: &mut Draft,
    edit: impl FnOnce(&mut WebAccess) -> Result<T, Denied>,
) -> Result<T, Denied> {
    let mut cluster = cluster::get(draft)?;
    let is_current = current(draft).is_some();
    cluster.web.logins.retain(|_, login| is_current && login.expires > draft.now());
    cluster.web.site = site(draft);
    let before = cluster.web.clone();
    let result = edit(&mut cluster.web)?;
    if cluster.web != before {
        draft.put_cluster(cluster);
    }
    Ok(result)
}

pub(super) fn insert(web: &mut WebAccess, id: &str, login: Login) -> Result<(), Denied> {
    let is_active = |login: &Login| login.kind != LoginKind::Invitation;
    let own = || web.logins.iter().filter(|(_, other)| other.user == login.user && is_active(other));
    if is_active(&login)
        && own().count() >= MOST_OF_USER
        && let Some(oldest) = own().min_by_key(|(_, other)| other.created).map(|(id, _)| id.clone())
    {
        web.logins.remove(&oldest);
    }
    web.logins.insert(id.to_owned(), login);
    if web.logins.len() > MOST {
        return Err(Denied::Precondition(format!(
            "the web interface already has {MOST} logins and invitations: an admin can end some with `swarmctl ui revoke`"
        )));
    }
    Ok(())
}
