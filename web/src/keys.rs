//! Login: a browser exchanges the one-time key of a link for a token of its own, which is valid until it is revoked or the
//! process ends.
//!
//! There is no cookie, because browsers send the cookies of 127.0.0.1 to all of its ports, and `port-forward` puts containers there.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use serde::Deserialize;
use tokio::time::Instant;

/// Time within which a link must be opened.
pub const KEY_LIFETIME: Duration = Duration::from_secs(300);

/// First message of a page. It has both values if a link is opened in a browser that was logged in before.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Login {
    pub(crate) key: String,
    pub(crate) token: String,
    /// At a domain: the part of the login that is not in the cookie.
    pub(crate) mask: String,
}

#[derive(Default)]
pub(crate) struct Keys {
    tokens: Mutex<Vec<String>>,
    /// Unused keys, with their expiry.
    unused: Mutex<Vec<(String, Instant)>>,
}

impl Keys {
    pub(crate) fn issue(&self) -> io::Result<String> {
        let key = secret()?;
        let mut unused = self.unused.lock().unwrap_or_else(PoisonError::into_inner);
        unused.push((key.clone(), Instant::now() + KEY_LIFETIME));
        Ok(key)
    }

    /// Returns the token if the login is valid. Uses up its key.
    pub(crate) fn admit(&self, login: &Login) -> Option<String> {
        let mut unused = self.unused.lock().unwrap_or_else(PoisonError::into_inner);
        unused.retain(|(_, expiry)| Instant::now() < *expiry);
        let key = unused.iter().position(|(key, _)| is_equal(key, &login.key)).map(|at| unused.remove(at));
        let mut tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = tokens.iter().find(|token| is_equal(token, &login.token)) {
            return Some(known.clone());
        }
        let token = key.and_then(|_| secret().ok())?;
        tokens.push(token.clone());
        Some(token)
    }

    pub(crate) fn revoke(&self, token: &str) {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner).retain(|known| known != token);
    }
}

pub(crate) fn secret() -> io::Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system has no random numbers"))?;
    Ok(hex::encode(bytes))
}

/// Compares digests, so that the duration reveals nothing about the secret.
fn is_equal(secret: &str, given: &str) -> bool {
    digest(&SHA256, secret.as_bytes()).as_ref() == digest(&SHA256, given.as_bytes()).as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_key(key: &str) -> Login {
        Login { key: key.to_owned(), ..Login::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_works_once_and_expires_but_the_token_stays() {
        let keys = Keys::default();
        let (first, second) = (keys.issue().unwrap(), keys.issue().unwrap());
        assert_eq!(keys.admit(&Login::default()), None);
        let token = keys.admit(&with_key(&first)).unwrap();
        assert_eq!(keys.admit(&with_key(&first)), None);
        assert_eq!(keys.admit(&with_key(&token)), None);
        tokio::time::advance(KEY_LIFETIME).await;
        assert_eq!(keys.admit(&with_key(&second)), None);
        let login = Login { key: first, token, mask: String::new() };
        assert!(keys.admit(&login).is_some());
        assert_eq!(Keys::default().admit(&login), None, "another process");
    }
}
