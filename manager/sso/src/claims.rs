//! Verifies an ID token, and reads the claims that rules use.

use chrono::DateTime;
use openidconnect::core::{
    CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm as Algorithm,
};
use openidconnect::{AdditionalClaims, EndUserEmail, IdToken, Nonce, SubjectIdentifier, UserInfoClaims};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use swarm_sys::error::chain;
use swarm_types::time::Timestamp;
use swarm_types::web::sso::{Identity, Provider};

use crate::SsoError;

/// RS256 and ES256. With a shared secret, anyone who can read the cluster's state could forge a token.
const ALGORITHMS: [Algorithm; 2] = [Algorithm::RsaSsaPkcs1V15Sha256, Algorithm::EcdsaP256Sha256];
/// Most seconds between the issue of a token and the manager's time. The token was requested a moment ago, so this is for clocks.
const LARGEST_AGE: i64 = 300;
/// Most bytes of a subject (OpenID Connect Core, section 2).
const LONGEST_SUBJECT: usize = 255;

/// The claims that the standard does not define.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Others {
    #[serde(flatten)]
    claims: Map<String, Value>,
}

impl AdditionalClaims for Others {}

impl Others {
    /// Returns the texts in the claim with this name, or else at this path.
    fn list(&self, name: &str) -> Option<Vec<String>> {
        let mut path = name.split('.');
        let nested =
            || self.claims.get(path.next()?).and_then(|top| path.try_fold(top, |value, key| value.get(key)));
        match self.claims.get(name).or_else(nested)? {
            Value::String(one) => Some(vec![one.clone()]),
            Value::Array(all) => Some(all.iter().filter_map(Value::as_str).map(Into::into).collect()),
            _ => None,
        }
    }
}

/// The claims of one source.
pub(crate) struct Profile {
    pub(crate) subject: SubjectIdentifier,
    /// Only if the same source calls it verified.
    pub(crate) email: Option<String>,
    username: Option<String>,
    pub(crate) groups: Option<Vec<String>>,
}

impl Profile {
    pub(crate) fn of_user_info(
        info: &UserInfoClaims<Others, CoreGenderClaim>,
        settings: &Provider,
    ) -> Profile {
        Profile {
            subject: info.subject().clone(),
            email: verified(info.email(), info.email_verified()),
            username: info.preferred_username().map(|name| name.to_string()),
            groups: info.additional_claims().list(settings.groups_claim()),
        }
    }

    /// Adds what only `other` has.
    pub(crate) fn or(self, other: Profile) -> Profile {
        Profile {
            subject: self.subject,
            email: self.email.or(other.email),
            username: self.username.or(other.username),
            groups: self.groups.or(other.groups),
        }
    }
}

impl From<Profile> for Identity {
    fn from(Profile { subject, email, username, groups }: Profile) -> Identity {
        Identity { subject: subject.into(), email, username, groups: groups.unwrap_or_default() }
    }
}

fn verified(email: Option<&EndUserEmail>, is_verified: Option<bool>) -> Option<String> {
    email.filter(|_| is_verified == Some(true)).map(|email| email.to_string())
}

/// Checks the signature, issuer, audience, nonce and times of a token.
pub(crate) fn verify(
    token: &str,
    verifier: CoreIdTokenVerifier<'_>,
    settings: &Provider,
    nonce: &Nonce,
    now: Timestamp,
) -> Result<Profile, SsoError> {
    let refused = |why: String| SsoError::Refused(format!("the ID token is not valid: {why}"));
    let now = i64::try_from(now.as_millis()).ok().and_then(DateTime::from_timestamp_millis);
    let now = now.ok_or_else(|| refused("the manager's clock is wrong".into()))?;
    let verifier = verifier
        .set_allowed_algs(ALGORITHMS)
        .set_time_fn(move || now)
        .set_issue_time_verifier_fn(move |issued| match (now - issued).num_seconds().abs() <= LARGEST_AGE {
            true => Ok(()),
            false => Err(format!("it was issued at {issued}, and the manager's time is {now}")),
        })
        // Checked below.
        .set_other_audience_verifier_fn(|_| true);
    let token: IdToken<Others, CoreGenderClaim, CoreJweContentEncryptionAlgorithm, Algorithm> =
        token.parse().map_err(|e| refused(chain(&e)))?;
    let claims = token.claims(&verifier, nonce).map_err(|e| refused(chain(&e)))?;
    if !claims.authorized_party().map_or(claims.audiences().len() == 1, |party| **party == settings.client_id)
    {
        return Err(refused("it was issued to another client".into()));
    }
    if !(1..=LONGEST_SUBJECT).contains(&claims.subject().len()) {
        return Err(refused("its subject is empty or too long".into()));
    }
    Ok(Profile {
        subject: claims.subject().clone(),
        email: verified(claims.email(), claims.email_verified()),
        username: claims.preferred_username().map(|name| name.to_string()),
        groups: claims.additional_claims().list(settings.groups_claim()),
    })
}
