//! Tokens of the web interface, in invitations and cookies: `ID.SECRET`. The managers store only the digest of the secret.

use ring::error::Unspecified;
use ring::rand::{SecureRandom, SystemRandom};
use sha2::{Digest, Sha256};
use swarm_types::web::{ID_DIGITS, Proof, is_login_id};

const SECRET_BYTES: usize = 24;

/// Returns a new token with its proof: for the login `id`, or for a new one.
///
/// # Errors
/// The system has no random numbers.
pub fn generate(id: Option<&str>) -> Result<(String, Proof), Unspecified> {
    let mut bytes = [0; ID_DIGITS / 2 + SECRET_BYTES];
    SystemRandom::new().fill(&mut bytes)?;
    let digits = hex::encode(bytes);
    let (new_id, secret) = digits.split_at(ID_DIGITS);
    let token = format!("{}.{secret}", id.unwrap_or(new_id));
    let proof = parse(&token).ok_or(Unspecified)?;
    Ok((token, proof))
}

/// Returns what a token claims; none if it is malformed.
pub fn parse(token: &str) -> Option<Proof> {
    let (id, secret) = token.split_once('.')?;
    (is_login_id(id) && secret.len() == 2 * SECRET_BYTES)
        .then(|| Proof { id: id.to_owned(), digest: hex::encode(Sha256::digest(secret)) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_second_token_of_a_login_has_another_secret() {
        let (token, first) = generate(None).unwrap();
        assert_eq!(parse(&token).as_ref(), Some(&first));
        assert!(!token.contains(&first.digest));
        let (_, second) = generate(Some(&first.id)).unwrap();
        assert_eq!(second.id, first.id);
        assert_ne!(second.digest, first.digest);
        assert_eq!(parse(&token[..token.len() - 1]), None, "a link that was cut off");
    }

    proptest! {
        #[test]
        fn only_a_valid_id_is_returned(text in "[0-9a-gé]{15,17}\\.[0-9a-fé]{47,49}|\\PC*") {
            prop_assert!(parse(&text).is_none_or(|proof| is_login_id(&proof.id)));
        }
    }
}
