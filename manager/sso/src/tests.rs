//! Logins at a provider that is played here, and sends what no real one would. `web/page/tests/team.spec.ts` has a real one.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use super::*;

const ISSUER: &str = "https://id.example";
const REDIRECT: &str = "https://ops.example/login/callback";
const SECRET: &str = "0123456789abcdef0123456789abcdef";
const NOW: u64 = 1_800_000_000;

/// How a token is signed.
#[derive(Clone, Copy)]
enum Signer {
    Provider,
    Stranger,
    ClientSecret,
    Unsigned,
}

fn new_key() -> EcdsaKeyPair {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &random).unwrap()
}

/// Returns a token with valid claims, except for `changes`. Null removes one.
fn token(key: &EcdsaKeyPair, signer: Signer, changes: &Value) -> String {
    let mut claims = json!({
        "iss": ISSUER, "aud": "swarmd", "sub": "17", "iat": NOW, "exp": NOW + 60, "nonce": derive("nonce", SECRET),
        "email": "alice@example.com", "email_verified": true, "realm": { "roles": ["ops"] },
    });
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    let algorithm = match signer {
        Signer::Provider | Signer::Stranger => "ES256",
        Signer::ClientSecret => "HS256",
        Signer::Unsigned => "none",
    };
    let signed = [json!({ "alg": algorithm, "kid": "k" }), claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    let by = |key: &EcdsaKeyPair| BASE64.encode(key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap());
    let signature = match signer {
        Signer::Provider => by(key),
        Signer::Stranger => by(&new_key()),
        Signer::ClientSecret => {
            BASE64.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"shared"), signed.as_bytes()))
        }
        Signer::Unsigned => String::new(),
    };
    format!("{signed}.{signature}")
}

/// Returns a provider that answers every code with this token, and has these claims at its UserInfo endpoint.
async fn provider(signer: Signer, changes: &Value, user_info: Value) -> Discovered {
    let key = new_key();
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let answers = json!({
        "/.well-known/openid-configuration": {
            "issuer": ISSUER, "authorization_endpoint": format!("{ISSUER}/auth"), "token_endpoint": format!("{ISSUER}/token"),
            "jwks_uri": format!("{ISSUER}/keys"), "userinfo_endpoint": format!("{ISSUER}/me"),
            "response_types_supported": ["code"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256", "HS256", "none"],
        },
        "/keys": { "keys": [{ "kty": "EC", "crv": "P-256", "kid": "k", "x": BASE64.encode(x), "y": BASE64.encode(y) }] },
        "/token": { "access_token": "a", "token_type": "Bearer", "id_token": token(&key, signer, changes) },
        "/me": user_info,
    });
    let transport = Transport(Box::new(move |request| {
        let response = http::Response::builder().header("content-type", "application/json");
        Box::pin(std::future::ready(Ok(response
            .body(answers[request.uri().path()].to_string().into())
            .unwrap())))
    }));
    let settings = Provider {
        issuer: ISSUER.into(),
        client_id: "swarmd".into(),
        client_secret: "shared".into(),
        groups_claim: "realm.roles".into(),
        rules: vec!["group=ops,role=viewer".parse().unwrap()],
        ..Provider::default()
    };
    Discovered::through(transport, &settings).await.unwrap()
}

/// Returns the name and the groups of the user, or the refusal.
async fn finish(provider: &Discovered, secret: &str, state: &str) -> String {
    let callback = Callback { secret, state, code: "c", error: "", error_description: "" };
    match provider.finish(REDIRECT, &callback, Timestamp(NOW * 1000)).await {
        Ok(identity) => format!("accepted {} {:?}", identity.name(), identity.groups),
        Err(e) => e.to_string(),
    }
}

#[tokio::test]
async fn a_token_must_be_valid_in_every_respect() {
    let accepted = r#"accepted alice@example.com ["ops"]"#;
    for (signer, changes, expected) in [
        (Signer::Provider, json!({}), accepted),
        (Signer::Provider, json!({ "aud": ["swarmd", "project"], "azp": "swarmd" }), accepted),
        (Signer::Provider, json!({ "email_verified": "true", "iat": NOW + 200 }), accepted),
        (Signer::Provider, json!({ "iss": "https://other.example" }), "Invalid issuer"),
        (Signer::Provider, json!({ "aud": "other" }), "Invalid audiences"),
        (Signer::Provider, json!({ "aud": ["swarmd", "other"] }), "another client"),
        (Signer::Provider, json!({ "aud": ["swarmd", "other"], "azp": "other" }), "another client"),
        (Signer::Provider, json!({ "nonce": derive("nonce", "other") }), "Invalid nonce"),
        (Signer::Provider, json!({ "nonce": null }), "Invalid nonce"),
        (Signer::Stranger, json!({}), "Signature verification failed"),
        (Signer::ClientSecret, json!({}), "algorithm `HS256` is not one of"),
        (Signer::Unsigned, json!({}), "Signature verification failed"),
        (Signer::Provider, json!({ "iat": NOW - 150, "exp": NOW - 30 }), accepted),
        (Signer::Provider, json!({ "exp": NOW - 300 }), "ID token expired"),
        (Signer::Provider, json!({ "iat": NOW - 400 }), "it was issued at"),
        (Signer::Provider, json!({ "iat": NOW + 400, "exp": NOW + 999 }), "it was issued at"),
        (Signer::Provider, json!({ "sub": "" }), "subject is empty"),
    ] {
        let outcome =
            finish(&provider(signer, &changes, Value::Null).await, SECRET, &derive("state", SECRET)).await;
        assert!(outcome.contains(expected), "{changes}: {outcome}");
    }
}

#[tokio::test]
async fn missing_claims_come_from_the_same_user_or_the_login_fails() {
    let unverified = json!({ "email_verified": false, "preferred_username": "Al Ice" });
    for (changes, user_info, expected) in [
        (
            json!({ "realm": null }),
            json!({ "sub": "17", "realm.roles": "shop" }),
            r#"alice@example.com ["shop"]"#,
        ),
        (json!({ "realm": null }), json!({ "sub": "18", "realm.roles": "ops" }), "Invalid subject"),
        (json!({ "realm": null }), Value::Null, "fetch the user's claims"),
        (json!({ "email": null }), json!({ "sub": "17", "email": "root@example.com" }), "accepted sso:17"),
        (unverified, json!({ "sub": "17", "email_verified": true }), "accepted sso:al%20ice"),
        (json!({ "email_verified": null }), Value::Null, r#"accepted sso:17 ["ops"]"#),
        (json!({ "email": null }), Value::Null, "fetch the user's claims"),
        (
            json!({ "realm": null, "_claim_names": { "realm.roles": "a" } }),
            json!({ "sub": "17" }),
            "too many",
        ),
    ] {
        let provider = provider(Signer::Provider, &changes, user_info).await;
        let outcome = finish(&provider, SECRET, &derive("state", SECRET)).await;
        assert!(outcome.contains(expected), "{changes}: {outcome}");
    }
}

#[tokio::test]
async fn only_the_browser_that_began_a_login_finishes_it() {
    let provider = provider(Signer::Provider, &json!({}), Value::Null).await;
    let url = provider.begin(REDIRECT, SECRET).unwrap();
    assert!(
        url.contains(&format!("state={}", derive("state", SECRET)))
            && url.contains("code_challenge_method=S256")
    );
    assert!(url.contains("scope=openid+email+profile&"), "{url}");
    assert!(!url.contains(SECRET) && !url.contains(verifier(SECRET).secret()));
    let other = SECRET.replace('0', "f");
    for (secret, state) in
        [(SECRET, derive("state", &other)), (SECRET, String::new()), ("", derive("state", ""))]
    {
        assert!(
            finish(&provider, secret, &state).await.contains("another tab or browser"),
            "{secret} {state}"
        );
    }
}

#[tokio::test]
async fn an_address_counts_if_it_is_verified_or_the_provider_is_trusted() {
    for (changes, trust_email, is_counted) in [
        (json!({ "email_verified": null }), None, false),
        (json!({ "email_verified": null, "xms_edov": true }), None, true),
        (json!({ "email_verified": null, "xms_edov": "1" }), None, true),
        (json!({ "email_verified": null, "xms_edov": "0" }), None, false),
        (json!({ "email_verified": false, "xms_edov": true }), None, false),
        (json!({ "email_verified": false }), Some(true), true),
    ] {
        let mut provider = provider(Signer::Provider, &changes, json!({ "sub": "17" })).await;
        provider.settings.trust_email = trust_email;
        let state = &derive("state", SECRET);
        let callback = Callback { secret: SECRET, state, code: "c", error: "", error_description: "" };
        let identity = provider.finish(REDIRECT, &callback, Timestamp(NOW * 1000)).await.unwrap();
        assert_eq!(identity.email.is_some(), is_counted, "{changes}");
        assert_eq!(identity.email.or(identity.unverified_email).unwrap(), "alice@example.com");
    }
}

#[tokio::test]
async fn a_listed_scope_can_be_left_out_after_the_provider_has_refused_it() {
    let mut provider = provider(Signer::Provider, &json!({}), Value::Null).await;
    provider.metadata = provider.metadata.set_scopes_supported(Some(vec![Scope::new("groups".into())]));
    assert!(provider.begin(REDIRECT, SECRET).unwrap().contains("+groups&"));
    let (state, error_description) = (&derive("state", SECRET), "Invalid scopes:\ngroups.");
    let callback = Callback { secret: SECRET, state, code: "", error: "invalid_scope", error_description };
    let refusal = provider.finish(REDIRECT, &callback, Timestamp(0)).await.unwrap_err().to_string();
    assert!(
        refusal.contains("`: Invalid scopes: groups. An") && refusal.contains("--no-groups-scope"),
        "{refusal}"
    );
    provider.settings.no_groups_scope = Some(true);
    assert!(!provider.begin(REDIRECT, SECRET).unwrap().contains("groups"));
}
