//! [`RegistryAuth`]: username and password for a registry.

use std::fmt;

/// Username and password for a registry. The `Debug` output does not contain the password.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RegistryAuth {
    /// Username.
    pub username: String,
    /// Password or access token.
    pub password: String,
}

impl fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryAuth").field("username", &self.username).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_not_printed() {
        let printed = format!("{:?}", RegistryAuth { username: "bob".into(), password: "secret".into() });
        assert!(printed.contains("bob") && !printed.contains("secret"), "{printed}");
    }
}
