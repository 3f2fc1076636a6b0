//! Tokens of the web interface, for invitations and logins: `ID.SECRET`. The managers store only the digest of the secret.

use ring::error::Unspecified;
use ring::rand::{SecureRandom, SystemRandom};
use sha2::{Digest, Sha256};
use swarm_types::web::{ID_DIGITS, Proof, is_login_id};

/// What a token gives. The lengths differ, so that no login counts whose whole token a browser has sent as a cookie.
#[derive(Debug, Clone, Copy)]
pub enum Use {
    Invitation,
    Login,
}

impl Use {
    const fn secret_bytes(self) -> usize {
        match self {
            Use::Invitation => 24,
            Use::Login => 32,
        }
    }
}

/// Returns a new token with its proof: for the login `id`, or for a new one.
///
/// # Errors
/// The system has no random numbers.
pub fn generate(kind: Use, id: Option<&str>) -> Result<(String, Proof), Unspecified> {
    let mut bytes = vec![0; ID_DIGITS / 2 + kind.secret_bytes()];
    SystemRandom::new().fill(&mut bytes)?;
    let digits = hex::encode(bytes);
    let (new_id, secret) = digits.split_at(ID_DIGITS);
    let token = format!("{}.{secret}", id.unwrap_or(new_id));
    let proof = parse(kind, &token).ok_or(Unspecified)?;
    Ok((token, proof))
}

/// Returns what a token claims; none if it is malformed.
pub fn parse(kind: Use, token: &str) -> Option<Proof> {
    let (id, secret) = token.split_once('.')?;
    (is_login_id(id) && secret.len() == 2 * kind.secret_bytes())
        .then(|| Proof { id: id.to_owned(), digest: hex::encode(Sha256::digest(secret)) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_second_token_of_a_login_has_another_secret() {
        let (token, first) = generate(Use::Invitation, None).unwrap();
        assert_eq!(parse(Use::Invitation, &token).as_ref(), Some(&first));
        assert_eq!(parse(Use::Login, &token), None, "earlier releases have put such tokens into cookies");
        assert!(!token.contains(&first.digest));
        let (_, second) = generate(Use::Login, Some(&first.id)).unwrap();
        assert_eq!(second.id, first.id);
        assert_ne!(second.digest, first.digest);
        assert_eq!(parse(Use::Invitation, &token[..token.len() - 1]), None, "a link that was cut off");
    }

    proptest! {
        #[test]
        fn only_a_valid_id_is_returned(text in "[0-9a-gé]{15,17}\\.[0-9a-fé]{47,49}|\\PC*") {
            prop_assert!(parse(Use::Invitation, &text).is_none_or(|proof| is_login_id(&proof.id)));
        }
    }
}
