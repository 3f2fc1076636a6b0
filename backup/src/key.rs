//! [`Key`]: opens backups. An X25519 key in the text form of age.

use std::fmt;
use std::str::FromStr;

use age::secrecy::ExposeSecret;
use age::x25519::Identity;
use ring::rand::{SecureRandom, SystemRandom};

/// Secret key that opens the backups which were made for it. `Debug` shows the public part only.
#[derive(Clone)]
pub struct Key(pub(crate) Identity);

/// Reason why a text is not a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text does not look like a key.
    #[error("a backup key begins with AGE-SECRET-KEY-1, as `swarmctl backup key` prints it")]
    NoKey,
    /// The text is the public part of a key.
    #[error(
        "this is a public key, which cannot decrypt a backup: the backup key begins with AGE-SECRET-KEY-1"
    )]
    Public,
    /// The checksum in the text is wrong, or characters are missing.
    #[error("the backup key has a typo: its checksum does not match")]
    Typo,
}

impl Key {
    /// Generates a password of 128 random bits, for a repository beside the backups.
    ///
    /// # Errors
    /// If the system's random generator fails.
    pub fn password() -> std::io::Result<String> {
        let mut bytes = [0; 16];
        let drawn = SystemRandom::new().fill(&mut bytes);
        drawn.map_err(|_| std::io::Error::other("the operating system's random generator failed"))?;
        Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
    }

    /// Generates a key.
    #[expect(deprecated, reason = "the previous release cannot read post-quantum keys")]
    pub fn generate() -> Key {
        Key(Identity::generate())
    }

    /// Returns the text of the key. Secret: it opens the backups.
    pub fn secret_text(&self) -> String {
        self.0.to_string().expose_secret().to_owned()
    }

    /// Returns the text of the public part, which names the key and opens nothing.
    pub fn public_text(&self) -> String {
        self.0.to_public().to_string()
    }
}

impl FromStr for Key {
    type Err = KeyError;
    /// Parses a key in any letter case, with spaces and quotes around it.
    fn from_str(text: &str) -> Result<Key, KeyError> {
        let text = text.trim_matches(|c: char| c.is_whitespace() || "'\"`".contains(c)).to_uppercase();
        if text.starts_with("AGE1") {
            return Err(KeyError::Public);
        }
        if !text.starts_with("AGE-SECRET-KEY-") {
            return Err(KeyError::NoKey);
        }
        text.parse().map(Key).map_err(|_| KeyError::Typo)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.public_text())
    }
}

/// Parses the keys in a text, one a line. Lines without a key are skipped, such as the comments of `age-keygen` and the words that
/// `swarmctl backup key` prints around a key.
///
/// # Errors
/// The first line with a damaged key or the public part of one, or [`KeyError::NoKey`] if there is no key.
pub fn keys(text: &str) -> Result<Vec<Key>, KeyError> {
    let lines = text.split(['\n', '\r']);
    let keys = lines.map(str::parse::<Key>).filter(|key| !matches!(key, Err(KeyError::NoKey)));
    let keys = keys.collect::<Result<Vec<Key>, KeyError>>()?;
    if keys.is_empty() { Err(KeyError::NoKey) } else { Ok(keys) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by `age-keygen` 1.1.
    const FILE: &str = include_str!("../tests/key.txt");

    #[test]
    fn keys_of_age_keygen_are_read_however_they_were_saved() {
        let [key] = &keys(FILE).unwrap()[..] else { panic!("one key expected") };
        assert!(FILE.contains(&key.secret_text()) && FILE.contains(&key.public_text()));
        let text = key.secret_text();
        for saved in [
            format!("{text}\r\n"),
            format!("# created: today\r\n\r\n  {text}  \r\n"),
            text.to_lowercase(),
            format!("\"{text}\""),
            format!("This key opens the backups of the cluster. Keep it:\n\n    {text}\n\n"),
        ] {
            assert_eq!(keys(&saved).unwrap()[0].secret_text(), text, "{saved:?}");
        }
    }

    #[test]
    fn what_is_no_key_is_named() {
        let key = Key::generate();
        let error = |text: &str| keys(text).unwrap_err();
        assert_eq!(error(""), KeyError::NoKey);
        assert_eq!(error("SWMTKN-1-abc"), KeyError::NoKey);
        assert_eq!(error(&key.public_text()), KeyError::Public);
        let text = key.secret_text();
        assert_eq!(error(&text[..text.len() - 1]), KeyError::Typo);
        let last = if text.ends_with('Q') { "P" } else { "Q" };
        assert_eq!(error(&format!("{}{last}", &text[..text.len() - 1])), KeyError::Typo);
        assert!(!format!("{key:?}").to_uppercase().contains("SECRET"));
    }
}
