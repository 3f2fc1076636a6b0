//! Single sign-on: the provider's settings, and the logins of the users whom it has identified.
//!
//! Reads:   the cluster, the service of the web interface.
//! Writes:  the provider, logins and blocked users of the cluster.
//! Never:   combines rules; admits a user whom no rule matches; keeps a login under rules that have changed.
//! Start:   [`set`], [`log_in`].

use swarm_types::web::sso::{CALLBACK, Identity, LIFETIME, Provider, typed_name};
use swarm_types::web::{Login, LoginKind, Proof, WebAccess};

use super::login::{change, end, insert};
use crate::control::Denied;
use crate::control::host_limit::grant::Grant;
use crate::store::{Draft, View};

/// Most rules, and most bytes of all other settings.
const MOST_RULES: usize = 200;
const MOST_BYTES: usize = 64 << 10;
/// Most groups in the reason of a refusal.
const SHOWN_GROUPS: usize = 20;

/// Returns the provider, if single sign-on is set up.
pub fn provider(view: &View) -> Option<&Provider> {
    view.cluster()?.web.provider.as_ref()
}

/// Returns the URL to which the provider sends browsers back; none while the web interface is disabled.
pub fn redirect_uri(view: &View) -> Option<String> {
    Some(format!("https://{}{CALLBACK}", super::host(view)?))
}

/// Returns the settings that result from `given`, whose empty fields keep their values. Another issuer keeps none, so that it never
/// receives the former secret.
///
/// # Errors
/// Fails if a required setting is missing, or one is too long.
pub fn merge(view: &View, given: &Provider) -> Result<Provider, Denied> {
    fn or<T: Clone + Default + PartialEq>(given: &T, old: T) -> T {
        if *given == T::default() { old } else { given.clone() }
    }
    let old = provider(view).filter(|old| given.issuer.is_empty() || is_same_issuer(given, old));
    let old = old.cloned().unwrap_or_default();
    let new = Provider {
        issuer: or(&given.issuer, old.issuer),
        client_id: or(&given.client_id, old.client_id),
        client_secret: or(&given.client_secret, old.client_secret),
        roots_pem: or(&given.roots_pem, old.roots_pem),
        scopes: or(&given.scopes, old.scopes),
        groups_claim: or(&given.groups_claim, old.groups_claim),
        rules: or(&given.rules, old.rules),
        // Stored only if set, so that the defaults do not raise the feature level.
        trust_email: given.trust_email.or(old.trust_email).filter(|is_set| *is_set),
        no_groups_scope: given.no_groups_scope.or(old.no_groups_scope).filter(|is_set| *is_set),
    };
    let texts = [&new.issuer, &new.client_id, &new.client_secret, &new.roots_pem, &new.groups_claim];
    let bytes: usize = texts.into_iter().chain(&new.scopes).map(String::len).sum();
    if new.issuer.is_empty() || new.client_id.is_empty() || new.rules.is_empty() {
        Err(Denied::Unsupported("a new provider needs --issuer, --client-id and at least one --rule"))
    } else if !new.issuer.starts_with("https://") {
        Err(Denied::Unsupported("the issuer must be a URL that begins with https://"))
    } else if new.rules.len() > MOST_RULES || bytes > MOST_BYTES {
        Err(Denied::Unsupported("a provider can have at most 200 rules, and 64 KiB of other settings"))
    } else {
        Ok(new)
    }
}

/// Limits the operators in the rules of `given`, unless they are to have host access.
pub fn limit_rules(view: &View, given: &mut Provider, grant: Grant) {
    let old = provider(view).filter(|old| given.issuer.is_empty() || is_same_issuer(given, old));
    grant.to_rules(old.map_or(&[], |old| &old.rules), &mut given.rules);
}

/// Both spellings have their configuration at the same URL.
fn is_same_issuer(one: &Provider, other: &Provider) -> bool {
    one.issuer.trim_end_matches('/') == other.issuer.trim_end_matches('/')
}

/// Sets or removes the provider. Returns the number of logins that this ends: their groups are not stored, so their users
/// have to log in again. Their running commands continue, unless the provider is replaced or removed.
///
/// # Errors
/// Fails if there is no cluster.
pub fn set(draft: &mut Draft, provider: Option<&Provider>) -> Result<usize, Denied> {
    let meaning =
        |one: &Provider| Provider { client_secret: String::new(), roots_pem: String::new(), ..one.clone() };
    let now = draft.now();
    for rule in provider.iter().flat_map(|one| &one.rules) {
        crate::control::host_limit::grant::check_version(draft, &rule.rights)?;
    }
    end_suspension(draft)?;
    change(draft, |web| {
        let old = std::mem::replace(&mut web.provider, provider.cloned());
        if old.as_ref().map(meaning) == provider.map(meaning) {
            return Ok(0);
        }
        let mut count = 0;
        for login in
            web.logins.values_mut().filter(|login| login.kind.subject().is_some() && login.expires > now)
        {
            end(login, now);
            count += 1;
        }
        if !old.as_ref().zip(provider).is_some_and(|(old, new)| is_same_issuer(old, new)) {
            web.logins.retain(|_, login| login.kind.subject().is_none());
        }
        Ok(count)
    })
}

fn is_suspended(view: &View) -> bool {
    view.cluster()
        .and_then(|cluster| cluster.suspension.as_ref())
        .is_some_and(|suspension| suspension.has_sso)
}

/// An admin who sets the provider has seen the rules and blocks that a restore has brought back.
fn end_suspension(draft: &mut Draft) -> Result<(), Denied> {
    if is_suspended(draft) {
        let mut cluster = crate::control::cluster::get(draft)?;
        cluster.suspension.iter_mut().for_each(|suspension| suspension.has_sso = false);
        draft.put_cluster(cluster);
    }
    Ok(())
}

/// Stores the login of a user whom the provider has identified. `used`: its settings for that request.
///
/// # Errors
/// Fails if the user has no access, or the settings have changed meanwhile.
pub fn log_in(
    draft: &mut Draft,
    used: &Provider,
    identity: &Identity,
    proof: &Proof,
    address: &str,
) -> Result<(), Denied> {
    if provider(draft) != Some(used) {
        return Err(Denied::Precondition(
            "the settings of single sign-on have just changed: try again".into(),
        ));
    }
    if is_suspended(draft) {
        let why = "the cluster was restored from a backup: an admin must run `swarmctl ui sso confirm` first";
        return Err(Denied::Precondition(why.into()));
    }
    let (user, now) = (identity.name(), draft.now());
    let rule = used.rule_for(identity).ok_or_else(|| no_rule(used, identity))?;
    change(draft, |web| {
        let login = Login {
            user,
            rights: rule.rights.clone(),
            kind: LoginKind::Sso { subject: identity.subject.clone(), aliases: identity.aliases() },
            digest: proof.digest.clone(),
            created: now,
            expires: now.plus(LIFETIME),
            address: address.to_owned(),
        };
        check_user(web, &login)?;
        insert(web, &proof.id, login)
    })
}

fn check_user(web: &WebAccess, login: &Login) -> Result<(), Denied> {
    let (user, subject) = (&login.user, login.kind.subject());
    let applies = |(name, blocked): (&String, &String)| {
        Some(blocked.as_str()) == subject || login.names().any(|own| own == typed_name(name))
    };
    if web.blocked.iter().any(applies) {
        return Err(Denied::Precondition(format!("an admin has blocked {user}")));
    }
    // The audit log could not tell them apart. An invitation with the address is for the same person.
    let is_other_account = |other: &Login| other.kind.subject().is_some_and(|own| Some(own) != subject);
    if web
        .logins
        .values()
        .any(|other| other.user == *user && other.expires > login.created && is_other_account(other))
    {
        return Err(Denied::Precondition(format!("another account of the provider is logged in as {user}")));
    }
    Ok(())
}

/// Says what the provider has sent, because a wrong rule and a missing claim look the same otherwise.
fn no_rule(provider: &Provider, identity: &Identity) -> Denied {
    let address = match (&identity.email, &identity.unverified_email) {
        (Some(_), _) if provider.is_private_account(identity) => "the address of a private Google account",
        (Some(_), _) => "a verified email address",
        (None, Some(_)) => "an email address that it has not verified",
        (None, None) => "no verified email address",
    };
    let groups = Vec::from_iter(
        identity.groups.iter().take(SHOWN_GROUPS).map(|group| group.escape_debug().to_string()),
    );
    Denied::Precondition(format!(
        "no rule gives {} access. The provider has sent {address}, and {}",
        identity.name(),
        if groups.is_empty() { "no groups".to_owned() } else { format!("the groups {}", groups.join(", ")) }
    ))
}

/// Lets a blocked user log in again.
///
/// # Errors
/// Fails if the user is not blocked.
pub fn unblock(draft: &mut Draft, user: &str) -> Result<(), Denied> {
    let not_found = || Denied::not_found("blocked user", user);
    change(draft, |web| {
        let removed = web.blocked.extract_if(.., |name, _| typed_name(name) == typed_name(user)).count();
        if removed > 0 { Ok(()) } else { Err(not_found()) }
    })
}

#[cfg(test)]
mod tests;
