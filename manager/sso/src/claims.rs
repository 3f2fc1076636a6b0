//! Verifies an ID token, and reads the claims that rules use.

use chrono::{DateTime, TimeDelta};
use openidconnect::core::{
    CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm as Algorithm,
};
use openidconnect::{
    AdditionalClaims, EndUserEmail, EndUserUsername, IdToken, Nonce, SubjectIdentifier, UserInfoClaims,
};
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
    /// True if Entra ID says that the owner of the address's domain has verified it. The claim has been seen in these forms.
    fn is_domain_verified(&self) -> bool {
        match self.claims.get("xms_edov") {
            Some(Value::Bool(value)) => *value,
            Some(Value::String(text)) => text == "1" || text.eq_ignore_ascii_case("true"),
            _ => false,
        }
    }

    /// True if the provider has left out this claim, as Entra ID does for more than 200 groups.
    fn is_left_out(&self, name: &str) -> bool {
        self.claims.get("_claim_names").is_some_and(|names| names.get(name).is_some())
    }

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
    /// Only if the same source calls it verified, or the provider is trusted.
    pub(crate) email: Option<String>,
    pub(crate) unverified_email: Option<String>,
    hosted_domain: Option<String>,
    username: Option<String>,
    pub(crate) groups: Option<Vec<String>>,
    pub(crate) has_too_many_groups: bool,
}

/// The claims that ID tokens and the UserInfo endpoint have in common.
struct Claims<'a> {
    subject: &'a SubjectIdentifier,
    email: Option<&'a EndUserEmail>,
    email_verified: Option<bool>,
    username: Option<&'a EndUserUsername>,
    others: &'a Others,
}

impl Profile {
    fn of(claims: &Claims<'_>, settings: &Provider) -> Profile {
        let others = claims.others;
        let is_verified = claims.email_verified.unwrap_or_else(|| others.is_domain_verified());
        let counts = is_verified || settings.trust_email == Some(true);
        let email = claims.email.map(|email| email.to_string());
        Profile {
            subject: claims.subject.clone(),
            email: email.clone().filter(|_| counts),
            unverified_email: email.filter(|_| !counts),
            hosted_domain: others.list("hd").and_then(|all| all.into_iter().next()),
            username: claims.username.map(|name| name.to_string()),
            groups: others.list(settings.groups_claim()),
            has_too_many_groups: others.is_left_out(settings.groups_claim()),
        }
    }

    pub(crate) fn of_user_info(
        info: &UserInfoClaims<Others, CoreGenderClaim>,
        settings: &Provider,
    ) -> Profile {
        let claims = Claims {
            subject: info.subject(),
            email: info.email(),
            email_verified: info.email_verified(),
            username: info.preferred_username(),
            others: info.additional_claims(),
        };
        Profile::of(&claims, settings)
    }

    /// Adds what only `other` has.
    pub(crate) fn or(self, other: Profile) -> Profile {
        Profile {
            email: self.email.or(other.email),
            unverified_email: self.unverified_email.or(other.unverified_email),
            username: self.username.or(other.username),
            groups: self.groups.or(other.groups),
            ..self
        }
    }
}

impl From<Profile> for Identity {
    fn from(profile: Profile) -> Identity {
        let Profile { subject, email, unverified_email, hosted_domain, username, groups, .. } = profile;
        let groups = groups.unwrap_or_default();
        Identity { subject: subject.into(), email, unverified_email, hosted_domain, username, groups }
    }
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
        // A token may live for a shorter time than the clocks may differ.
        .set_time_fn(move || now - TimeDelta::seconds(LARGEST_AGE))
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
    let claims = Claims {
        subject: claims.subject(),
        email: claims.email(),
        email_verified: claims.email_verified(),
        username: claims.preferred_username(),
        others: claims.additional_claims(),
    };
    Ok(Profile::of(&claims, settings))
}
