//! Shows an authority by TLS that a name leads here (tls-alpn-01, RFC 8737).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rcgen::{CertificateParams, CustomExtension, KeyPair};
use ring::digest::{SHA256, digest};
use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use swarm_sys::lock;

/// Protocol that only authorities use.
pub(crate) const PROTOCOL: &[u8] = b"acme-tls/1";

/// Names that an authority verifies, each with the SHA-256 that it expects.
static NAMES: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Replaces the names.
pub(crate) fn set(names: BTreeMap<String, String>) {
    *lock(&NAMES) = names;
}

/// Returns a certificate for a name that contains the expected digest.
pub(crate) fn certificate(name: &str, provider: &CryptoProvider) -> Option<Arc<CertifiedKey>> {
    let mut shown = [0; 32];
    let known = lock(&NAMES).get(name).cloned().unwrap_or_default();
    if hex::decode_to_slice(known, &mut shown).is_err() {
        // The managers look for this before they order a certificate.
        let own = format!("{name}.{}", crate::challenge::key());
        shown.copy_from_slice(digest(&SHA256, own.as_bytes()).as_ref());
    }
    let mut parameters = CertificateParams::new([name.to_owned()]).ok()?;
    parameters.custom_extensions.push(CustomExtension::new_acme_identifier(&shown));
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?;
    let certificate = parameters.self_signed(&key).ok()?;
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let key = provider.key_provider.load_private_key(key).ok()?;
    // `from_der` refuses the critical extension.
    Some(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], key)))
}
