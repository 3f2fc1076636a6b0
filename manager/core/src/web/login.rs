//! Logins: invitations, and the browsers that have logged in.
//!
//! Reads:   the cluster, the service of the web interface.
//! Writes:  the logins of the cluster.
//! Never:   accepts an invitation twice, or any token after the web interface was disabled or renamed; leaves a revoked user a certificate.
//! Start:   [`invite`], [`accept`], [`authenticate`].

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::NodeId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;
use swarm_types::web::{
    INVITED_LIFETIME, Login, LoginKind, Proof, WebAccess, is_invited_name, login_id, sso,
};

use super::site::{self, Site};
use crate::context::Context;
use crate::control::host_limit::grant;
use crate::control::{Denied, cluster};
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Draft, Event, View};

/// Most logins and invitations. Each change rewrites all of them.
pub(super) const MOST: usize = 1000;
/// Most logins of one user. A further one replaces the oldest.
pub(super) const MOST_OF_USER: usize = 10;

fn current(view: &View) -> Option<&BTreeMap<String, Login>> {
    site::keeps_logins(view).then_some(&view.cluster()?.web.logins)
}

/// Returns the logins and invitations that count, with their IDs.
pub fn all(view: &View, now: Timestamp) -> impl Iterator<Item = (&String, &Login)> {
    current(view).into_iter().flatten().filter(move |(_, login)| login.expires > now)
}

fn valid<'a>(view: &'a View, id: &str, now: Timestamp) -> Option<&'a Login> {
    current(view)?.get(id).filter(|login| login.expires > now)
}

/// Returns the login to which a certificate with this name belongs, as long as that counts. After a logout it still does, because a
/// restore must not stop halfway.
pub fn of_certificate<'a>(view: &'a View, name: &NodeId, now: Timestamp) -> Option<&'a Login> {
    let login = current(view)?.get(login_id(name)?)?;
    (login.kind != LoginKind::Invitation && login.certified_until() > now).then_some(login)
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
    user: &str,
    rights: &Rights,
    ttl: Duration,
) -> Result<(Timestamp, Vec<String>), Denied> {
    grant::check_version(draft, rights)?;
    if !is_invited_name(user) {
        return Err(Denied::Unsupported("a user's name has at most 100 characters: a-z, 0-9 and `-_.+@`"));
    }
    if super::host(draft).is_none() {
        let why = "the web interface is not enabled: run `swarmctl ui enable` with --domain or --port first";
        return Err(Denied::Precondition(why.into()));
    }
    if user == "root" {
        return Err(Denied::Unsupported("the audit log uses the name root for the managers' own account"));
    }
    if ttl > INVITED_LIFETIME {
        return Err(Denied::Unsupported("an invitation can be valid for at most 30 days"));
    }
    let now = draft.now();
    let others = all(draft, now).filter(|(_, login)| login.user == user && login.rights != *rights);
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
    let now = draft.now();
    change(draft, |web| {
        let own = web.logins.get_mut(&proof.id).filter(|login| login.digest == proof.digest);
        own.into_iter().for_each(|login| end(login, now));
        Ok(())
    })
}

/// Ends the cookie of a login, whatever the clocks of other managers say. Its running commands continue.
pub(super) fn end(login: &mut Login, now: Timestamp) {
    login.digest.clear();
    login.expires = login.expires.min(now);
}

/// Ends the login with this ID, or all logins and invitations of the user with this name or address, with their commands. A user of
/// single sign-on is blocked, because they could log in again. Returns the IDs, and warnings.
///
/// # Errors
/// Fails if that changes nothing, or too many users are blocked.
pub fn revoke(draft: &mut Draft, reference: &str) -> Result<(Vec<String>, Vec<String>), Denied> {
    let name = sso::typed_name(reference);
    let is_blocked = sso::is_name(&name) && super::sso::provider(draft).is_some();
    let is_meant = |id: &String, login: &mut Login| *id == name || login.names().any(|own| own == name);
    let others = unmatched(draft, &name);
    let (ids, users): (Vec<String>, Vec<String>) = change(draft, |web| {
        let ended: BTreeMap<String, Login> = web.logins.extract_if(.., is_meant).collect();
        if is_blocked {
            block(web, &name, ended.values().find_map(|login| login.kind.subject()))?;
        } else if ended.is_empty() {
            let not_found = Denied::not_found("login or user", reference);
            return Err(others.as_ref().map_or(not_found, |others| Denied::Precondition(others.clone())));
        }
        Ok(ended.into_iter().map(|(id, login)| (id, login.user)).unzip())
    })?;
    forget_host_access(draft, &users)?;
    let mut warnings = Vec::new();
    if is_blocked {
        let known = if ids.is_empty() { "had no login, and " } else { "" };
        warnings.push(format!("{name} {known}is blocked until `swarmctl ui sso unblock {name}`"));
    }
    warnings.extend(others.filter(|_| ids.is_empty() || !is_blocked));
    let mut certificates =
        draft.cluster().into_iter().flat_map(|cluster| cluster.admin_certificates.values());
    if certificates.any(|one| one.name.as_str() == name && one.validity.expires > draft.now()) {
        warnings.push(format!(
            "{name} still has a certificate for swarmctl: revoke it with `swarmctl admin-cert --revoke {name}`"
        ));
    }
    Ok((ids, warnings))
}

/// A user keeps host access only through a login or certificate that is still there.
fn forget_host_access(draft: &mut Draft, users: &[String]) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    cluster.host_operators.retain(|name| !users.contains(name));
    draft.put_cluster(cluster);
    Ok(())
}

fn block(web: &mut WebAccess, name: &str, subject: Option<&str>) -> Result<(), Denied> {
    let stored = web.blocked.entry(name.to_owned()).or_default();
    if let Some(subject) = subject {
        subject.clone_into(stored);
    }
    if web.blocked.len() > MOST {
        let why = format!("{MOST} users are already blocked: remove some at the provider, and unblock them");
        return Err(Denied::Precondition(why));
    }
    Ok(())
}

/// Returns advice if the admin may mean users of single sign-on whom `name` does not match: those without a known address, or those
/// whose name begins with it.
fn unmatched(view: &View, name: &str) -> Option<String> {
    let may_be_meant = |login: &&Login| match name.contains('@') {
        true => !login.names().any(|own| own.contains('@')),
        false => {
            login.names().any(|own| own.trim_start_matches(sso::UNVERIFIED).split('@').next() == Some(name))
        }
    };
    let of_provider =
        all(view, view.newest_time()).map(|(_, login)| login).filter(|login| login.kind.subject().is_some());
    let users = std::collections::BTreeSet::from_iter(
        of_provider.filter(may_be_meant).map(|login| login.user.as_str()),
    );
    let users = Vec::from_iter(users).join(", ");
    (!users.is_empty())
        .then(|| format!("these users of single sign-on stay logged in, and {name} may be one of them: {users}. Revoke them by that name"))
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
        grant::remember(&mut cluster);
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
    grant::remember(&mut cluster);
    cluster.web.logins.retain(|_, login| is_current && login.certified_until() > draft.now());
    match super::service(draft).map(|service| Site::of(service)) {
        // A rollback may bring its domain back.
        Some(site) if site.names.is_empty() && is_current => {}
        site => cluster.web.site = site.map(|site| site.to_string()).unwrap_or_default(),
    }
    let before = cluster.web.clone();
    let result = edit(&mut cluster.web)?;
    if cluster.web != before {
        draft.put_cluster(cluster);
    }
    Ok(result)
}

pub(super) fn insert(web: &mut WebAccess, id: &str, login: Login) -> Result<(), Denied> {
    let now = login.created;
    let is_active = |login: &Login| login.kind != LoginKind::Invitation && login.expires > now;
    let own = web.logins.values_mut().filter(|other| other.user == login.user && is_active(other));
    let own = Vec::from_iter(own);
    if is_active(&login) && own.len() >= MOST_OF_USER {
        own.into_iter().min_by_key(|other| other.created).into_iter().for_each(|oldest| end(oldest, now));
    }
    web.logins.insert(id.to_owned(), login);
    let ended = web.logins.iter().filter(|(_, other)| other.expires <= now);
    let first_ended = ended.min_by_key(|(_, other)| other.expires).map(|(id, _)| id.clone());
    if let Some(id) = first_ended.filter(|_| web.logins.len() > MOST) {
        web.logins.remove(&id);
    }
    if web.logins.len() > MOST {
        return Err(Denied::Precondition(format!(
            "the web interface already has {MOST} logins and invitations: an admin can end some with `swarmctl ui revoke`"
        )));
    }
    Ok(())
}
