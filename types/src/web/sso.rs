//! Single sign-on with OpenID Connect: the provider, and the rules that give its users their rights.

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
const UNVERIFIED: &str = "sso:";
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
}

/// What the provider says about a user.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Identity {
    /// ID at the provider, which never changes.
    pub subject: String,
    /// Email address, if the provider has verified it.
    pub email: Option<String>,
    /// Name of the account.
    pub username: Option<String>,
    /// Groups.
    pub groups: Vec<String>,
}

impl Identity {
    /// Returns the user's name in the audit log, in printable ASCII. No certificate or invited user can have it.
    pub fn name(&self) -> String {
        let name = match &self.email {
            Some(email) if email.contains('@') && !email.to_ascii_lowercase().starts_with(UNVERIFIED) => {
                email.clone()
            }
            _ => format!("{UNVERIFIED}{}", self.username.as_ref().unwrap_or(&self.subject)),
        };
        let escape = |b: u8| match b.is_ascii_graphic() && b != b'%' {
            true => char::from(b.to_ascii_lowercase()).to_string(),
            false => format!("%{b:02x}"),
        };
        name.bytes().take(LONGEST_NAME).map(escape).collect()
    }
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
    /// True if the rule applies to a user.
    pub fn matches(&self, identity: &Identity) -> bool {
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
        let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let at = text.to_ascii_lowercase().find(ROLE).ok_or(RuleError::Form)?;
        let (key, value) = text[..at].split_once('=').ok_or(RuleError::Form)?;
        // As a part of a name, a misplaced limit would have no effect.
        let lower = value.to_ascii_lowercase().replace(' ', "");
        if lower.is_empty()
            || [",stack=", ",no-exec", ",group=", ",email="].iter().any(|part| lower.contains(part))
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
        fn a_name_is_printable_and_never_that_of_an_invited_user(email: Option<String>, username: Option<String>) {
            let name = Identity { subject: "root".into(), email, username, groups: Vec::new() }.name();
            prop_assert!(is_name(&name) && name.bytes().all(|b| b.is_ascii_graphic()), "{name}");
        }
    }
}
