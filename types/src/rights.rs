//! Rights of a user: a role, and its limits.
//!
//! Submodule: `redact.rs`. In other crates: `proto/src/rights.rs`, `manager/core/src/control/stack_limit.rs` and
//! `host_limit.rs`, `manager/server/src/call/user_rights.rs`.

pub mod redact;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use crate::meta::{Labels, STACK_LABEL};

/// Most stacks of one user.
const MOST_STACKS: usize = 32;
/// Most characters of a stack's name.
const LONGEST_STACK: usize = 63;
const NO_EXEC: &str = "no-exec";
const NO_HOST: &str = "no-host";
const STACK: &str = "stack=";

/// Role of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum UserRole {
    /// Reads lists, states, usage and logs.
    Viewer,
    /// Also changes services and containers.
    Operator,
    /// Also changes nodes, users, keys and backups.
    #[default]
    Admin,
}

impl UserRole {
    /// Every role.
    pub const ALL: [UserRole; 3] = [UserRole::Viewer, UserRole::Operator, UserRole::Admin];

    /// Returns the name of the role.
    pub fn as_str(self) -> &'static str {
        match self {
            UserRole::Viewer => "viewer",
            UserRole::Operator => "operator",
            UserRole::Admin => "admin",
        }
    }
}

impl FromStr for UserRole {
    type Err = RightsError;
    fn from_str(text: &str) -> Result<Self, RightsError> {
        let role = UserRole::ALL.into_iter().find(|role| role.as_str() == text);
        role.ok_or_else(|| RightsError::Role(text.to_owned()))
    }
}

/// The right that a call needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Reads, but no secret.
    View,
    /// Changes services, containers, images, and what they use.
    Operate,
    /// Reaches the programs or files in a container, and so its secrets.
    Exec,
    /// All else.
    Admin,
}

/// Rights of a user; by default all. As text: `operator,no-exec,stack=shop`, or `operator,no-host`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rights {
    role: UserRole,
    no_exec: bool,
    /// Only for an operator of the whole cluster: one of stacks never has host access.
    no_host: bool,
    stacks: BTreeSet<String>,
}

/// Reason why rights are not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RightsError {
    /// The role is unknown.
    #[error("unknown role `{0}`: use viewer, operator or admin")]
    Role(String),
    /// A limit is unknown.
    #[error("invalid role restriction `{0}`")]
    Limit(String),
    /// The name of a stack is not valid.
    #[error("invalid stack name `{0}`: use 1 to 63 letters, digits, `-`, `_` and `.`")]
    Stack(String),
    /// There are too many stacks.
    #[error("a certificate can be limited to at most 32 stacks")]
    TooMany,
    /// An admin has a limit.
    #[error("an admin can lift any limit by issuing another certificate: choose the role operator or viewer")]
    LimitedAdmin,
    /// Host access is requested for a user who cannot have it.
    #[error("--host-access is only for operators who are not limited to stacks")]
    HostAccess,
}

impl Rights {
    /// Returns the rights of a role in `stacks`; without stacks, in the whole cluster.
    ///
    /// # Errors
    /// Fails if the stacks are not valid, or an admin is limited.
    pub fn new(role: UserRole, no_exec: bool, stacks: BTreeSet<String>) -> Result<Rights, RightsError> {
        if role == UserRole::Admin && (no_exec || !stacks.is_empty()) {
            return Err(RightsError::LimitedAdmin);
        }
        if stacks.len() > MOST_STACKS {
            return Err(RightsError::TooMany);
        }
        if let Some(name) = stacks.iter().find(|name| !is_stack(name)) {
            return Err(RightsError::Stack(name.clone()));
        }
        Ok(Rights { role, no_exec: no_exec && role == UserRole::Operator, no_host: false, stacks })
    }

    /// Returns these rights without host access, unless they are an admin's.
    #[must_use]
    pub fn without_host_access(self) -> Rights {
        Rights { no_host: self.role == UserRole::Operator && self.stacks.is_empty(), ..self }
    }

    /// True if the user may run containers that reach their hosts, and can so become an admin.
    pub fn has_host_access(&self) -> bool {
        self.role != UserRole::Viewer && self.stacks.is_empty() && !self.no_host
    }

    /// True for an operator with host access.
    pub fn is_host_operator(&self) -> bool {
        self.role == UserRole::Operator && self.has_host_access()
    }

    /// True for an operator of the whole cluster without host access.
    pub fn is_kept_from_hosts(&self) -> bool {
        self.no_host
    }

    /// Returns the rights of a viewer of the whole cluster.
    pub fn viewer() -> Rights {
        Rights { role: UserRole::Viewer, ..Rights::default() }
    }

    /// Returns the stacks; empty: the whole cluster.
    pub fn stacks(&self) -> &BTreeSet<String> {
        &self.stacks
    }

    /// True unless these are all rights.
    pub fn is_limited(&self) -> bool {
        self.role != UserRole::Admin
    }

    /// Returns the flags of `swarmctl admin-cert` for these rights, each after a space; none for an admin.
    pub fn flags(&self) -> String {
        let role = self.is_limited().then(|| format!(" --role {}", self.role.as_str()));
        let no_exec = self.no_exec.then(|| format!(" --{NO_EXEC}"));
        let stacks = self.stacks.iter().map(|stack| format!(" --stack {stack}"));
        let host = self.is_host_operator().then(|| " --host-access".to_owned());
        role.into_iter().chain(no_exec).chain(host).chain(stacks).collect()
    }

    /// True if the role has this right.
    pub fn has(&self, right: Right) -> bool {
        match right {
            Right::View => true,
            Right::Operate => self.role != UserRole::Viewer,
            Right::Exec => self.role != UserRole::Viewer && !self.no_exec,
            Right::Admin => self.role == UserRole::Admin,
        }
    }

    /// True if an object with these labels belongs to one of the stacks.
    pub fn owns(&self, labels: &Labels) -> bool {
        labels.get(STACK_LABEL).is_some_and(|stack| self.stacks.contains(stack))
    }

    /// True if a name begins with one of the stacks and `_`, as the names that a stack file makes.
    pub fn is_prefix_of(&self, name: &str) -> bool {
        self.stacks
            .iter()
            .any(|stack| name.strip_prefix(stack.as_str()).is_some_and(|rest| rest.starts_with('_')))
    }
}

fn is_stack(name: &str) -> bool {
    (1..=LONGEST_STACK).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.role.as_str())?;
        if self.no_exec {
            write!(f, ",{NO_EXEC}")?;
        }
        if self.no_host {
            write!(f, ",{NO_HOST}")?;
        }
        self.stacks.iter().try_for_each(|stack| write!(f, ",{STACK}{stack}"))
    }
}

/// A limit that this version does not have is an error: without it, the user would have more rights.
impl FromStr for Rights {
    type Err = RightsError;
    fn from_str(text: &str) -> Result<Self, RightsError> {
        let mut words = text.split(',');
        let role: UserRole = words.next().unwrap_or_default().parse()?;
        let (mut no_exec, mut no_host, mut stacks) = (false, false, BTreeSet::new());
        for word in words {
            if let Some(stack) = word.strip_prefix(STACK) {
                stacks.insert(stack.to_owned());
            } else if word == NO_EXEC {
                no_exec = true;
            } else if word == NO_HOST {
                no_host = true;
            } else {
                return Err(RightsError::Limit(word.to_owned()));
            }
        }
        let rights = Rights::new(role, no_exec, stacks)?;
        match (no_host, role) {
            (true, UserRole::Admin) => Err(RightsError::LimitedAdmin),
            (true, UserRole::Operator | UserRole::Viewer) => Ok(rights.without_host_access()),
            (false, _) => Ok(rights),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn each_role_has_the_rights_of_the_one_below() {
        let has = |text: &str| {
            let rights: Rights = text.parse().unwrap();
            [Right::View, Right::Operate, Right::Exec, Right::Admin].map(|right| rights.has(right))
        };
        assert_eq!(has("viewer"), [true, false, false, false]);
        assert_eq!(has("operator,no-exec"), [true, true, false, false]);
        assert_eq!(has("operator,stack=shop"), [true, true, true, false]);
        assert_eq!(has("admin"), [true; 4]);
    }

    #[test]
    fn unknown_limits_and_limited_admins_are_refused() {
        for text in [
            "",
            "root",
            "viewer,",
            "viewer,node=a",
            "viewer,stack=",
            "viewer,stack=a/b",
            "admin,no-exec",
            "admin,no-host",
            "admin,stack=a",
        ] {
            assert!(text.parse::<Rights>().is_err(), "{text}");
        }
    }

    #[test]
    fn flags_give_the_same_rights() {
        let rights: Rights = "operator,stack=shop,no-exec".parse().unwrap();
        assert_eq!(rights.flags(), " --role operator --no-exec --stack shop");
        assert_eq!(Rights::default().flags(), "");
        let flags = |text: &str| text.parse::<Rights>().unwrap().flags();
        assert_eq!(
            ["operator", "operator,no-host"].map(flags),
            [" --role operator --host-access", " --role operator"]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(50), ..ProptestConfig::default() })]
        #[test]
        fn rights_that_are_read_are_the_same_after_writing(
            text in "(viewer|operator|admin|x)(,no-exec|,no-host|,stack=[a-c_=/ ]{0,3}|,x){0,4}"
        ) {
            if let Ok(rights) = text.parse::<Rights>() {
                prop_assert_eq!(rights.stacks().is_empty(), !text.contains(STACK));
                prop_assert_eq!(rights.to_string().parse::<Rights>(), Ok(rights));
            }
        }
    }
}
