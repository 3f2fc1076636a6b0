//! Roles in certificates.

use std::fmt;

use swarm_types::rights::Rights;

/// Beginning of the OU of a user with limited rights, which follow it.
const LIMITED: &str = "swarm-user:";

/// The role in the OU of a certificate, which is checked for every call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A node that takes part in consensus and answers the API.
    Manager,
    /// A node that only runs tasks.
    Worker,
    /// The client of a person (`swarmctl` on another machine); never a node.
    Admin,
}

impl Role {
    /// Every role.
    pub const ALL: [Role; 3] = [Role::Manager, Role::Worker, Role::Admin];

    /// Returns the organizational unit (OU) of this role.
    pub fn ou(self) -> &'static str {
        match self {
            Role::Manager => "swarm-manager",
            Role::Worker => "swarm-worker",
            Role::Admin => "swarm-admin",
        }
    }

    /// Returns the role of an organizational unit; `None` if it has none.
    pub fn from_ou(ou: &str) -> Option<Role> {
        Role::ALL.into_iter().find(|role| role.ou() == ou)
    }

    /// True if the holder may be a TLS server. Other nodes only connect to managers.
    pub fn serves(self) -> bool {
        matches!(self, Role::Manager)
    }
}

/// Returns the OU for a role. `rights` count only for users.
pub(crate) fn write_ou(role: Role, rights: &Rights) -> String {
    if role == Role::Admin && rights.is_limited() {
        format!("{LIMITED}{rights}")
    } else {
        role.ou().to_owned()
    }
}

/// Returns the role and rights in an OU; `None` if one of them is unknown.
pub(crate) fn read_ou(ou: &str) -> Option<(Role, Rights)> {
    match ou.strip_prefix(LIMITED) {
        Some(text) => {
            text.parse::<Rights>().ok().filter(Rights::is_limited).map(|rights| (Role::Admin, rights))
        }
        None => Role::from_ou(ou).map(|role| (role, Rights::default())),
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Manager => "manager",
            Role::Worker => "worker",
            Role::Admin => "admin",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limited_rights_have_an_ou_of_no_role() {
        let rights: Rights = "operator,no-exec,stack=shop".parse().unwrap();
        let ou = write_ou(Role::Admin, &rights);
        assert_eq!(ou, "swarm-user:operator,no-exec,stack=shop");
        assert_eq!(Role::from_ou(&ou), None);
        assert_eq!(read_ou(&ou), Some((Role::Admin, rights)));
        assert_eq!(write_ou(Role::Admin, &Rights::default()), "swarm-admin");
        for unknown in ["swarm-user:", "swarm-user:admin", "swarm-user:viewer,node=a"] {
            assert_eq!(read_ou(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn ou_and_back() {
        for role in Role::ALL {
            assert_eq!(Role::from_ou(role.ou()), Some(role));
        }
        assert_eq!(Role::from_ou("manager"), None);
        assert_eq!(Role::from_ou("swarm-manager "), None);
    }
}
