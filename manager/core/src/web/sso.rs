//! Single sign-on: the provider's settings, and the logins of the users whom it has identified.
//!
//! Reads:   the cluster, the service of the web interface.
//! Writes:  the provider, logins and blocked users of the cluster.
//! Never:   combines rules; admits a user whom no rule matches; keeps a login under rules that have changed.
//! Start:   [`set`], [`log_in`].

use swarm_types::web::sso::{CALLBACK, Identity, LIFETIME, Provider};
use swarm_types::web::{Login, LoginKind, Proof, WebAccess};

use super::login::{change, insert};
use crate::control::Denied;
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
    Some(format!("https://{}{CALLBACK}", super::domain(view)?))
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
    let old = provider(view).filter(|old| given.issuer.is_empty() || given.issuer == old.issuer);
    let old = old.cloned().unwrap_or_default();
    let new = Provider {
        issuer: or(&given.issuer, old.issuer),
        client_id: or(&given.client_id, old.client_id),
        client_secret: or(&given.client_secret, old.client_secret),
        roots_pem: or(&given.roots_pem, old.roots_pem),
        scopes: or(&given.scopes, old.scopes),
        groups_claim: or(&given.groups_claim, old.groups_claim),
        rules: or(&given.rules, old.rules),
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

/// Sets or removes the provider. Returns the number of logins that this ends: their groups are not stored, so their users
/// have to log in again.
///
/// # Errors
/// Fails if there is no cluster.
pub fn set(draft: &mut Draft, provider: Option<&Provider>) -> Result<usize, Denied> {
    let meaning =
        |one: &Provider| Provider { client_secret: String::new(), roots_pem: String::new(), ..one.clone() };
    change(draft, |web| {
        let count = web.logins.len();
        if web.provider.as_ref().map(meaning) != provider.map(meaning) {
            web.logins.retain(|_, login| login.kind.subject().is_none());
        }
        web.provider = provider.cloned();
        Ok(count - web.logins.len())
    })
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
    let (user, now) = (identity.name(), draft.now());
    let rule = used.rules.iter().find(|rule| rule.matches(identity)).ok_or_else(|| no_rule(identity))?;
    change(draft, |web| {
        check_user(web, &user, &identity.subject)?;
        let login = Login {
            user,
            rights: rule.rights.clone(),
            kind: LoginKind::Sso { subject: identity.subject.clone() },
            digest: proof.digest.clone(),
            created: now,
            expires: now.plus(LIFETIME),
            address: address.to_owned(),
        };
        insert(web, &proof.id, login)
    })
}

fn check_user(web: &WebAccess, user: &str, subject: &str) -> Result<(), Denied> {
    if web.blocked.iter().any(|(name, blocked)| name == user || blocked == subject) {
        return Err(Denied::Precondition(format!("an admin has blocked {user}")));
    }
    // The audit log could not tell them apart.
    if web.logins.values().any(|other| other.user == user && other.kind.subject() != Some(subject)) {
        return Err(Denied::Precondition(format!("another account of the provider is logged in as {user}")));
    }
    Ok(())
}

/// Says what the provider has sent, because a wrong rule and a missing claim look the same otherwise.
fn no_rule(identity: &Identity) -> Denied {
    let groups = Vec::from_iter(
        identity.groups.iter().take(SHOWN_GROUPS).map(|group| group.escape_debug().to_string()),
    );
    Denied::Precondition(format!(
        "no rule gives {} access. The provider has sent {}, and {}",
        identity.name(),
        if identity.email.is_some() { "a verified email address" } else { "no verified email address" },
        if groups.is_empty() { "no groups".to_owned() } else { format!("the groups {}", groups.join(", ")) }
    ))
}

/// Lets a blocked user log in again.
///
/// # Errors
/// Fails if the user is not blocked.
pub fn unblock(draft: &mut Draft, user: &str) -> Result<(), Denied> {
    let not_found = || Denied::not_found("blocked user", user);
    change(draft, |web| web.blocked.remove(&user.to_ascii_lowercase()).map(drop).ok_or_else(not_found))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::login;
    use super::super::tests::{enabled, is_logged_in, later, proof};
    use super::*;

    fn provider_with(rules: &[&str]) -> Provider {
        Provider {
            issuer: "https://id.example".into(),
            client_id: "swarmd".into(),
            client_secret: "secret".into(),
            rules: rules.iter().map(|rule| rule.parse().unwrap()).collect(),
            ..Provider::default()
        }
    }

    fn with_rules() -> Draft {
        let rules = [
            "group=shop,role=operator,stack=shop",
            "group=ops,role=admin",
            "email=*@example.com,role=viewer",
        ];
        let mut draft = enabled();
        set(&mut draft, Some(&provider_with(&rules))).unwrap();
        draft
    }

    /// Returns the rights, or the refusal.
    fn attempt(draft: &mut Draft, id: usize, subject: &str, email: &str, groups: &str) -> String {
        let identity = Identity {
            subject: subject.into(),
            email: Some(email.to_owned()).filter(|email| !email.is_empty()),
            username: Some("alice@example.com".into()),
            groups: groups.split_whitespace().map(Into::into).collect(),
        };
        let (used, proof) = (provider(draft).unwrap().clone(), proof(id, "cookie"));
        match log_in(draft, &used, &identity, &proof, "") {
            Ok(()) => login::authenticate(draft, &proof, draft.now()).unwrap().rights.to_string(),
            Err(denied) => denied.to_string(),
        }
    }

    #[test]
    fn the_first_matching_rule_decides_and_none_means_no_access() {
        for (email, groups, expected) in [
            ("a@example.com", "ops shop", "operator,stack=shop"),
            ("", "ops", "admin"),
            ("a@example.com", "Ops", "viewer"),
            (
                "a@other.example",
                "x",
                "no rule gives a@other.example access. The provider has sent a verified email address, and the groups x",
            ),
            (
                "",
                "",
                "no rule gives sso:alice@example.com access. The provider has sent no verified email address, and no groups",
            ),
        ] {
            let mut draft = with_rules();
            assert_eq!(attempt(&mut draft, 1, "1", email, groups), expected);
            assert_eq!(is_logged_in(&draft, 1), !expected.starts_with("no rule"));
            assert!(!is_logged_in(&later(&draft, LIFETIME + Duration::from_millis(1)), 1));
        }
    }

    #[test]
    fn a_revoked_user_stays_out_under_any_address() {
        let mut draft = with_rules();
        assert_eq!(attempt(&mut draft, 1, "1", "a@example.com", ""), "viewer");
        assert!(attempt(&mut draft, 2, "2", "A@example.com", "").contains("another account"));
        login::revoke(&mut draft, &proof(1, "").id).unwrap();
        assert_eq!(attempt(&mut draft, 1, "1", "a@example.com", ""), "viewer", "only a browser was revoked");
        for user in ["A@example.com", "a@example.com", "never@example.com"] {
            login::revoke(&mut draft, user).unwrap();
        }
        assert!(!is_logged_in(&draft, 1));
        for (subject, email) in [("1", "a@example.com"), ("1", "new@example.com"), ("3", "never@example.com")]
        {
            assert_eq!(
                attempt(&mut draft, 1, subject, email, "ops"),
                format!("an admin has blocked {email}")
            );
        }
        unblock(&mut draft, "A@example.com").unwrap();
        assert_eq!(attempt(&mut draft, 1, "1", "a@example.com", ""), "viewer");
    }

    #[test]
    fn other_rules_end_the_logins_and_another_secret_does_not() {
        let mut draft = with_rules();
        let used = provider(&draft).unwrap().clone();
        attempt(&mut draft, 1, "1", "a@example.com", "");
        let mut change = |given: Provider| merge(&draft, &given).and_then(|new| set(&mut draft, Some(&new)));
        assert_eq!(change(Provider { client_secret: "next".into(), ..Provider::default() }), Ok(0));
        assert!(change(Provider { issuer: "https://other.example".into(), ..Provider::default() }).is_err());
        let rules = provider_with(&["group=ops,role=viewer"]).rules;
        assert_eq!(change(Provider { rules, ..Provider::default() }), Ok(1));
        assert_eq!(provider(&draft).unwrap().client_secret, "next");
        let identity = Identity { groups: vec!["ops".into()], ..Identity::default() };
        assert!(
            log_in(&mut draft, &used, &identity, &proof(1, "cookie"), "").is_err(),
            "begun under the old rules"
        );
        assert!(!is_logged_in(&draft, 1));
    }
}
