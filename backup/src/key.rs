//! [`Key`]: opens backups. An X25519 key in the text form of age.

use std::fmt;
use std::str::FromStr;

use bech32::primitives::decode::CheckedHrpstring;
use bech32::{Bech32, Hrp};
use ring::rand::{SecureRandom, SystemRandom};
use x25519_dalek::{PublicKey, StaticSecret};

/// First part of the text of a secret key, up to the separator `1`.
const SECRET: &str = "age-secret-key-";
/// The same of a public key.
const PUBLIC: &str = "age";

/// Secret key that opens the backups which were made for it. `Debug` shows the public part only.
#[derive(Clone)]
pub struct Key(pub(crate) StaticSecret);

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
        Ok(format!("{:032x}", u128::from_be_bytes(random()?)))
    }
    /// Generates a key. Fails only if the system's random generator does.
    pub fn generate() -> std::io::Result<Key> {
        Ok(Key(StaticSecret::from(random::<32>()?)))
    }

    /// Returns the text of the key. Secret: it opens the backups.
    pub fn secret_text(&self) -> String {
        let hrp = Hrp::parse(SECRET).expect("a valid constant");
        bech32::encode_upper::<Bech32>(hrp, self.0.as_bytes()).expect("32 bytes are short enough")
    }

    /// Returns the text of the public part, which names the key and opens nothing.
    pub fn public_text(&self) -> String {
        let hrp = Hrp::parse(PUBLIC).expect("a valid constant");
        bech32::encode::<Bech32>(hrp, self.public().as_bytes()).expect("32 bytes are short enough")
    }

    pub(crate) fn public(&self) -> PublicKey {
        PublicKey::from(&self.0)
    }
}

impl FromStr for Key {
    type Err = KeyError;
    /// Parses a key in any letter case, with spaces and quotes around it.
    fn from_str(text: &str) -> Result<Key, KeyError> {
        let text =
            text.trim_matches(|c: char| c.is_whitespace() || "'\"`\u{feff}".contains(c)).to_lowercase();
        if text.starts_with("age1") {
            return Err(KeyError::Public);
        }
        if !text.starts_with(SECRET) {
            return Err(KeyError::NoKey);
        }
        let parsed = CheckedHrpstring::new::<Bech32>(&text).map_err(|_| KeyError::Typo)?;
        let bytes: Vec<u8> = parsed.byte_iter().collect();
        let bytes: [u8; 32] = bytes.try_into().map_err(|_| KeyError::Typo)?;
        Ok(Key(StaticSecret::from(bytes)))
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
    let lines = text.split(['\n', '\r']).map(|line| line.trim_matches(['\u{feff}', ' ', '\t']));
    let keys = lines.map(str::parse::<Key>).filter(|key| !matches!(key, Err(KeyError::NoKey)));
    let keys = keys.collect::<Result<Vec<Key>, KeyError>>()?;
    if keys.is_empty() { Err(KeyError::NoKey) } else { Ok(keys) }
}

/// Returns random bytes of the operating system.
pub(crate) fn random<const N: usize>() -> std::io::Result<[u8; N]> {
    let mut bytes = [0; N];
    let drawn = SystemRandom::new().fill(&mut bytes);
    drawn.map_err(|_| std::io::Error::other("the operating system's random generator failed"))?;
    Ok(bytes)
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
            format!("\u{feff}{text}\r\n"),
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
        let key = Key::generate().unwrap();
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
