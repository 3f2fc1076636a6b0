//! Answers to the challenges by which an authority checks that a name leads here (http-01, RFC 8555, section 8.3).

use std::sync::Mutex;

use swarm_sys::lock;

/// Folder in which an authority looks for the answers.
const FOLDER: &str = "/.well-known/acme-challenge/";
/// Longest token that is answered. Those of known authorities have 43 characters.
const LONGEST: usize = 128;

/// Thumbprint of the account's key, which is the second part of each answer; empty: there is no account.
static KEY: Mutex<String> = Mutex::new(String::new());

/// Replaces the thumbprint.
pub(crate) fn set_key(key: String) {
    *lock(&KEY) = key;
}

/// Returns the thumbprint.
pub(crate) fn key() -> String {
    lock(&KEY).clone()
}

/// Returns the token in `path`, if it is that of a challenge.
pub(crate) fn token(path: &str) -> Option<&str> {
    path.strip_prefix(FOLDER).filter(|token| is_base64url(token))
}

fn is_base64url(text: &str) -> bool {
    let is_letter = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    (1..=LONGEST).contains(&text.len()) && text.bytes().all(is_letter)
}

/// Returns the cluster's answer to the request for `path`, if it is a challenge. The same account requests certificates for
/// all names, so the name does not matter.
pub(crate) fn answer(path: &str) -> Option<String> {
    let (token, key) = (token(path)?, key());
    (!key.is_empty()).then(|| format!("{token}.{key}"))
}

/// True if `text` is the answer of any account to the request for `path`.
pub(crate) fn is_answer(path: &str, text: &str) -> bool {
    text.split_once('.').is_some_and(|(first, key)| token(path) == Some(first) && is_base64url(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tokens_are_answered() {
        let path = |token: &str| format!("{FOLDER}{token}");
        assert_eq!(answer(&path("a")), None, "there is no account");
        set_key("print".into());
        assert_eq!(answer(&path("a-B_9")).as_deref(), Some("a-B_9.print"));
        for token in ["", "a/b", "<b>", "a.b", "a%20b", &"a".repeat(LONGEST + 1)] {
            assert_eq!(answer(&path(token)), None, "{token}");
        }
        assert_eq!(answer("/a"), None);
    }
}
