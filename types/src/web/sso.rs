//! Single sign-on with OpenID Connect: the provider, and the rules that give its users their rights.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::rights::{Rights, RightsError};

/// Lifetime of a login. Changes at the provider take effect with the next one.
pub const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Path to which the provider sends a browser back.
pub const CALLBACK: &str = "/login/callback";
/// Default name of the claim with a user's groups.
pub const GROUPS_CLAIM: &str = "groups";
/// Beginning of the names of users without a verified address.
pub const UNVERIFIED: &str = "sso:";
/// Issuer of Google, where anyone who has once received mail at an address can keep a private account with it.
const GOOGLE: &str = "https://accounts.google.com";
/// Most characters of a user's name.
const LONGEST_NAME: usize = 255;
const ROLE: &str = ",role=";

/// Settings for an identity provider. `Debug` omits the secret.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Provider {
    /// URL of the provider, exactly as in its tokens.
    pub issuer: String,
    /// ID of the cluster at the provider.
    pub client_id: String,
    /// Empty for a public client.
    pub client_secret: String,
    /// Authorities that are trusted beside those of the system, PEM.
    pub roots_pem: String,
    /// Scopes to request beside the usual ones.
    pub scopes: Vec<String>,
    /// Name of the claim with the groups, or its path with dots. Empty: [`GROUPS_CLAIM`].
    pub groups_claim: String,
    /// The first one that matches gives a user their rights.
    pub rules: Vec<Rule>,
    /// True if each address counts as verified. None: false, and in a request, the former value.
    pub trust_email: Option<bool>,
    /// True if the scope `groups` is not requested although the provider lists it. None: as for `trust_email`.
    pub no_groups_scope: Option<bool>,
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider")
            .field("issuer", &self.issuer)
            .field("rules", &self.rules)
            .finish_non_exhaustive()
    }
}

impl Provider {
    /// Returns the name of the claim with the groups.
    pub fn groups_claim(&self) -> &str {
        if self.groups_claim.is_empty() { GROUPS_CLAIM } else { &self.groups_claim }
    }

    /// Returns the first rule that applies to a user.
    pub fn rule_for(&self, identity: &Identity) -> Option<&Rule> {
        let is_private = self.is_private_account(identity);
        self.rules.iter().find(|rule| rule.matches(identity) && !(is_private && rule.is_for_domain()))
    }

    /// True if the owner of the address's domain does not manage the account.
    pub fn is_private_account(&self, identity: &Identity) -> bool {
        self.issuer == GOOGLE && identity.hosted_domain.is_none()
    }
}

/// What the provider says about a user.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Identity {
    /// ID at the provider, which never changes.
    pub subject: String,
    /// Email address, if the provider has verified it.
    pub email: Option<String>,
    /// Email address, if it has not. It gives no access, but a block applies to it.
    pub unverified_email: Option<String>,
    /// Domain of the user's Google Workspace: the claim `hd`.
    pub hosted_domain: Option<String>,
    /// Name of the account.
    pub username: Option<String>,
    /// Groups.
    pub groups: Vec<String>,
}

impl Identity {
    /// Returns the user's name in the audit log, in printable ASCII. No certificate can have it.
    pub fn name(&self) -> String {
        self.email.as_deref().and_then(address_name).unwrap_or_else(|| self.account_name())
    }

    /// Returns the other names by which an admin may know the user. Anyone can claim them, so they only serve to lock out.
    pub fn aliases(&self) -> Vec<String> {
        let addresses = [&self.unverified_email, &self.username].into_iter().flatten();
        let mut names = BTreeSet::from_iter(addresses.filter_map(|text| address_name(text)));
        names.insert(self.account_name());
        names.remove(&self.name());
        names.into_iter().collect()
    }

    fn account_name(&self) -> String {
        stored_name(&format!("{UNVERIFIED}{}", self.username.as_ref().unwrap_or(&self.subject)))
    }
}

fn address_name(text: &str) -> Option<String> {
    (text.contains('@') && !text.to_ascii_lowercase().starts_with(UNVERIFIED)).then(|| stored_name(text))
}

fn stored_name(text: &str) -> String {
    let kept = text.bytes().take(LONGEST_NAME);
    kept.map(|byte| if byte == b'%' { "%25".to_owned() } else { escaped(byte) }).collect()
}

fn escaped(byte: u8) -> String {
    if byte.is_ascii_graphic() {
        char::from(byte.to_ascii_lowercase()).into()
    } else {
        format!("%{byte:02x}")
    }
}

/// Returns the name that an admin means: they may type it as the provider or as the audit log has it.
pub fn typed_name(text: &str) -> String {
    text.bytes().map(escaped).collect()
}

/// True if a text has the form of an [`Identity::name`].
pub fn is_name(text: &str) -> bool {
    (text.contains('@') || text.starts_with(UNVERIFIED)) && text.len() <= 3 * LONGEST_NAME
}

/// The users to whom a [`Rule`] applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// The members of a group. Letter case counts, because the provider may have both.
    Group(String),
    /// The user with a verified address, or all of a domain: `*@example.com`.
    Email(String),
}

/// Rights for some users. As text: `group=ops,role=operator,stack=shop`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// Its users.
    pub condition: Condition,
    /// Their rights.
    pub rights: Rights,
}

impl Rule {
    fn is_for_domain(&self) -> bool {
        matches!(&self.condition, Condition::Email(pattern) if pattern.starts_with("*@"))
    }

    fn matches(&self, identity: &Identity) -> bool {
        match (&self.condition, &identity.email) {
            (Condition::Group(group), _) => identity.groups.contains(group),
            (Condition::Email(_), None) => false,
            (Condition::Email(pattern), Some(email)) => match pattern.strip_prefix("*@") {
                Some(domain) => {
                    email.rsplit_once('@').is_some_and(|(_, own)| own.eq_ignore_ascii_case(domain))
                }
                None => email.eq_ignore_ascii_case(pattern),
            },
        }
    }
}

/// Error from parsing a rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// A part is missing or misplaced.
    #[error(
        "expected group=NAME or email=ADDRESS, then role=ROLE, then any stack=STACK or no-exec, as in group=ops,role=operator,stack=shop"
    )]
    Form,
    /// The email address is invalid.
    #[error("invalid address `{0}`: use alice@example.com or *@example.com")]
    Email(String),
    /// The rights are not valid.
    #[error(transparent)]
    Rights(#[from] RightsError),
}

impl FromStr for Rule {
    type Err = RuleError;

    /// The name of a group may contain commas, as those of LDAP do.
    fn from_str(text: &str) -> Result<Rule, RuleError> {
        let text = crate::text::file::trim(text);
        let at = text.to_ascii_lowercase().find(ROLE).ok_or(RuleError::Form)?;
        let (key, value) = text[..at].split_once('=').ok_or(RuleError::Form)?;
        // As a part of a name, a misplaced limit would have no effect.
        let lower = value.to_ascii_lowercase().replace(' ', "");
        if lower.is_empty()
            || [",stack=", ",no-exec", ",no-host", ",group=", ",email="]
                .iter()
                .any(|part| lower.contains(part))
        {
            return Err(RuleError::Form);
        }
        let condition = match key.to_ascii_lowercase().as_str() {
            "group" => Condition::Group(value.to_owned()),
            "email" if is_pattern(value) => Condition::Email(value.to_ascii_lowercase()),
            "email" => return Err(RuleError::Email(value.to_owned())),
            _ => return Err(RuleError::Form),
        };
        let rights = &text[at + ROLE.len()..];
        let (role, limits) = rights.split_at(rights.find(',').unwrap_or(rights.len()));
        Ok(Rule { condition, rights: format!("{}{limits}", role.to_ascii_lowercase()).parse()? })
    }
}

fn is_pattern(text: &str) -> bool {
    let is_plain = |part: &str| !part.is_empty() && !part.contains(['*', '@', ',', ' ']);
    text.split_once('@').is_some_and(|(user, domain)| (user == "*" || is_plain(user)) && is_plain(domain))
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.condition {
            Condition::Group(group) => write!(f, "group={group}{ROLE}{}", self.rights),
            Condition::Email(pattern) => write!(f, "email={pattern}{ROLE}{}", self.rights),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_rule_names_its_role_and_loses_no_limit() {
        for (text, expected) in [
            (
                "group=cn=ops,dc=example,role=operator,stack=shop",
                Some("group=cn=ops,dc=example,role=operator,stack=shop"),
            ),
            ("\u{feff}Email=*@Example.com,Role=Viewer\r", Some("email=*@example.com,role=viewer")),
            ("group=Site Ops,role=operator,no-exec", Some("group=Site Ops,role=operator,no-exec")),
            ("group=ops", None),
            ("group=ops,role=", None),
            ("group=,role=admin", None),
            ("role=admin", None),
            ("group=ops,stack=shop,role=operator", None),
            ("group=ops,email=a@b.example,role=admin", None),
            ("group=ops,role=operator,stak=shop", None),
            ("group=ops,role=viewer,role=admin", None),
            ("email=*,role=viewer", None),
            ("email=*@*.example.com,role=viewer", None),
            ("email=example.com,role=viewer", None),
        ] {
            assert_eq!(text.parse::<Rule>().ok().map(|rule| rule.to_string()).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn an_address_matches_only_its_whole_domain() {
        let rule: Rule = "email=*@kiosk.example,role=viewer".parse().unwrap();
        let matches =
            |email: &str| rule.matches(&Identity { email: Some(email.into()), ..Identity::default() });
        assert!(matches("Alice@Kiosk.example"));
        for other in
            ["a@x.kiosk.example", "a@xkiosk.example", "a@kiosk.example@x.example", "a@\u{212a}iosk.example"]
        {
            assert!(!matches(other), "{other}");
        }
    }

    proptest! {
        #[test]
        fn a_rule_is_read_back_as_it_is_stored(text in "(group|email)=[a*@İ,= ]{0,6}(,role=(viewer|operator|İ)(,stack=a|,no-exec|,)?)?") {
            if let Ok(rule) = text.parse::<Rule>() {
                prop_assert_eq!(rule.to_string().parse(), Ok(rule));
            }
        }

        #[test]
        fn a_name_is_printable_and_never_that_of_a_certificate(email: Option<String>, username: Option<String>) {
            let identity = Identity { subject: "root".into(), email, username, ..Identity::default() };
            for name in identity.aliases().into_iter().chain([identity.name()]) {
                prop_assert!(is_name(&name) && name.bytes().all(|b| b.is_ascii_graphic()), "{name}");
                prop_assert_eq!(typed_name(&name), name);
            }
        }
    }
}
