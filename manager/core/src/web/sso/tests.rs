use std::time::Duration;

use super::super::login;
use super::super::tests::{enabled, is_logged_in, later, proof, runs_commands};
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
    let rules =
        ["group=shop,role=operator,stack=shop", "group=ops,role=admin", "email=*@example.com,role=viewer"];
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
        ..Identity::default()
    };
    attempt_as(draft, id, &identity)
}

fn attempt_as(draft: &mut Draft, id: usize, identity: &Identity) -> String {
    let (used, proof) = (provider(draft).unwrap().clone(), proof(id, "cookie"));
    match log_in(draft, &used, identity, &proof, "") {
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
    for (subject, email) in [("1", "a@example.com"), ("1", "new@example.com"), ("3", "never@example.com")] {
        assert_eq!(attempt(&mut draft, 1, subject, email, "ops"), format!("an admin has blocked {email}"));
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
    assert!(!is_logged_in(&draft, 1) && runs_commands(&draft, 1));
    set(&mut draft, None).unwrap();
    assert!(!runs_commands(&draft, 1));
}

fn operator(subject: &str, account: &str, unverified: &str) -> Identity {
    Identity {
        subject: subject.into(),
        username: Some(account.into()),
        unverified_email: Some(unverified.to_owned()).filter(|text| !text.is_empty()),
        groups: vec!["ops".into()],
        ..Identity::default()
    }
}

#[test]
fn each_name_of_a_user_revokes_and_blocks() {
    let verified = Identity { email: Some("bob@example.com".into()), ..operator("1", "bobby", "") };
    for (identity, typed) in [
        (operator("1", "carl", "Carl@example.com"), "carl@Example.com"),
        (operator("1", "bob@example.com", ""), "bob@example.com"),
        (operator("1", "carl", "carl@example.com"), "sso:carl"),
        (operator("1", "jörg", "jörg@example.com"), "jörg@example.com"),
        (verified, "sso:bobby"),
    ] {
        for has_login in [true, false] {
            let mut draft = with_rules();
            assert_eq!(attempt_as(&mut draft, 2, &operator("2", "dora", "dora@example.com")), "admin");
            if has_login {
                assert_eq!(attempt_as(&mut draft, 1, &identity), "admin");
            }
            assert_eq!(login::revoke(&mut draft, typed).unwrap().0.len(), usize::from(has_login), "{typed}");
            assert!(!runs_commands(&draft, 1) && is_logged_in(&draft, 2), "{typed}");
            assert!(attempt_as(&mut draft, 1, &identity).contains("has blocked"), "{typed}");
            unblock(&mut draft, typed).unwrap();
            assert_eq!(attempt_as(&mut draft, 1, &identity), "admin");
        }
    }
}

#[test]
fn a_revocation_names_the_users_that_it_may_have_missed() {
    let mut draft = with_rules();
    attempt_as(&mut draft, 1, &operator("1", "carl", ""));
    attempt_as(&mut draft, 2, &operator("2", "dora", "dora@example.com"));
    let (_, warnings) = login::revoke(&mut draft, "carl@example.com").unwrap();
    assert!(warnings[1].contains("one of them: sso:carl. Revoke"), "{warnings:?}");
    let refusal = login::revoke(&mut draft, "dora").unwrap_err().to_string();
    assert!(refusal.contains("one of them: sso:dora. Revoke"), "{refusal}");
}

#[test]
fn the_rule_of_a_domain_admits_no_private_google_account() {
    let rules = ["email=guest@example.com,role=operator", "email=*@example.com,role=viewer"];
    let google = Provider { issuer: "https://accounts.google.com".into(), ..provider_with(&rules) };
    for (email, hosted_domain, expected) in [
        ("ann@example.com", Some("example.com"), "viewer"),
        ("ann+own@example.com", None, "private Google account"),
        ("guest@example.com", None, "operator"),
    ] {
        let mut draft = enabled();
        set(&mut draft, Some(&google)).unwrap();
        let hosted_domain = hosted_domain.map(Into::into);
        let identity = Identity { email: Some(email.into()), hosted_domain, ..operator("1", "ann", "") };
        let outcome = attempt_as(&mut draft, 1, &identity);
        assert!(outcome.contains(expected), "{email}: {outcome}");
    }
}

#[test]
fn an_omitted_option_is_kept() {
    let mut draft = with_rules();
    let mut change = |given: Provider| {
        merge(&draft, &given).and_then(|new| set(&mut draft, Some(&new))).unwrap();
        provider(&draft).map(|new| [new.trust_email, new.no_groups_scope]).unwrap()
    };
    let both =
        |value| Provider { trust_email: Some(value), no_groups_scope: Some(value), ..Provider::default() };
    assert_eq!(change(both(true)), [Some(true); 2]);
    assert_eq!(
        change(Provider { issuer: "https://id.example/".into(), ..Provider::default() }),
        [Some(true); 2]
    );
    assert_eq!(change(both(false)), [None; 2]);
}
