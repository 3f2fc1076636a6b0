//! [`RegistryAuth`]: username and password for a registry, given directly or read from Docker's `config.json`.

use std::fmt;

use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::{Engine, alphabet};
use serde::Deserialize;

use swarm_types::image::name::login_host;

use super::reference::Reference;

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

/// Failure to read a credential file. The message never contains its content.
#[derive(Debug, thiserror::Error)]
pub enum AuthFileError {
    /// The file is not JSON of the expected structure.
    #[error("read registry credentials")]
    Json(#[source] serde_json::Error),
    /// An `auth` field is not base64 of `name:password`.
    #[error("read registry credentials for `{0}`")]
    Encoding(String),
}

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    auths: std::collections::BTreeMap<String, Entry>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
}

/// Returns the credentials for `reference` from Docker's `config.json` (field `auths`; credential helpers are not run).
pub fn auth_for(config_json: &[u8], reference: &Reference) -> Result<Option<RegistryAuth>, AuthFileError> {
    let file: File = serde_json::from_slice(config_json).map_err(AuthFileError::Json)?;
    let Some((key, entry)) = file.auths.into_iter().find(|(key, _)| login_host(key) == reference.domain())
    else {
        return Ok(None);
    };
    if !entry.username.is_empty() {
        return Ok(Some(RegistryAuth { username: entry.username, password: entry.password }));
    }
    if entry.auth.is_empty() {
        return Ok(None);
    }
    let text = base64(&entry.auth).and_then(|b| String::from_utf8(b).ok());
    let pair = text.as_deref().and_then(|t| t.split_once(':'));
    let (username, password) = pair.ok_or(AuthFileError::Encoding(key))?;
    Ok(Some(RegistryAuth { username: username.into(), password: password.trim_end_matches('\0').into() }))
}

/// Decodes base64, with or without padding.
fn base64(text: &str) -> Option<Vec<u8>> {
    let lenient = GeneralPurpose::new(&alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    lenient.decode(text.trim().trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_registry_of_the_image() {
        let json = br#"{"auths":{"https://index.docker.io/v1/":{"auth":"Ym9iOnM6ZWNyZXQ="},"reg:5000":{"username":"u","password":"p"},"bad":{"auth":"!!"},"empty.io":{}},"credsStore":"x"}"#;
        let find = |name: &str| auth_for(json, &Reference::parse(name).unwrap());
        let bob = find("nginx").unwrap().unwrap();
        assert_eq!((bob.username.as_str(), bob.password.as_str()), ("bob", "s:ecret"));
        assert!(!format!("{bob:?}").contains("ecret"));
        assert_eq!(find("reg:5000/a").unwrap().unwrap().password, "p");
        assert!(find("other.io/a").unwrap().is_none() && find("empty.io/a").unwrap().is_none());
        for (text, decoded) in
            [("YTpi", Some("a:b")), (" YTpiYw==\n", Some("a:bc")), ("YTpiYx", Some("a:bc")), ("!!", None)]
        {
            assert_eq!(base64(text), decoded.map(Vec::from), "{text}");
        }
        assert!(auth_for(b"{", &Reference::parse("a").unwrap()).is_err());
    }
}
