//! Accounts of users at authorities that need one, such as ZeroSSL and Google (RFC 8555, section 7.3.4).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use instant_acme::ExternalAccountKey;
use swarm_manager_core::domain::certificate::Failure;

use crate::refused;

/// Account of the user at an authority that needs one (RFC 8555, section 7.3.4).
#[derive(Clone, Default)]
pub struct ExternalAccount {
    /// Id of the key; empty: there is no account.
    pub id: String,
    /// The key in base64. Secret.
    pub key: String,
}

impl ExternalAccount {
    pub(crate) fn key(&self) -> Result<Option<ExternalAccountKey>, Failure> {
        if self.id.is_empty() {
            return Ok(None);
        }
        // Authorities print both alphabets, with and without the signs at the end.
        let text = self.key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let key = URL_SAFE_NO_PAD.decode(text).ok().filter(|key| !key.is_empty());
        let key = key.ok_or_else(|| refused("the external account key is not valid base64".into()))?;
        Ok(Some(ExternalAccountKey::new(self.id.clone(), &key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_external_accounts() {
        let account = |id: &str, key: &str| ExternalAccount { id: id.into(), key: key.into() }.key();
        assert!(account("", "").unwrap().is_none());
        for key in ["_-8=", "/+8", " _-8\n"] {
            assert!(account("kid", key).unwrap().is_some(), "{key}");
        }
        for key in ["", "a b", "!"] {
            assert!(account("kid", key).err().unwrap().text.contains("base64"), "{key}");
        }
    }
}
