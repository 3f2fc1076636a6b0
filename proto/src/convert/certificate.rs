//! Certificates for domains: the account at an authority, orders, and what nodes receive.

use bytes::Bytes;
use swarm_types::data::Content;
use swarm_types::domain::acme::{AcmeAccount, CertificateOrder, DomainCertificates};
use swarm_types::time::Timestamp;

use crate::v1;

impl From<&AcmeAccount> for v1::AcmeAccount {
    fn from(a: &AcmeAccount) -> Self {
        v1::AcmeAccount {
            directory: a.directory.clone(),
            mail: a.mail.clone(),
            roots_pem: a.roots_pem.clone(),
            credentials: a.credentials.clone(),
            thumbprint: a.thumbprint.clone(),
            caa_names: a.caa_names.clone(),
            dns_hook: a.dns_hook.clone(),
        }
    }
}

impl From<v1::AcmeAccount> for AcmeAccount {
    fn from(a: v1::AcmeAccount) -> Self {
        AcmeAccount {
            directory: a.directory,
            mail: a.mail,
            roots_pem: a.roots_pem,
            credentials: a.credentials,
            thumbprint: a.thumbprint,
            caa_names: a.caa_names,
            dns_hook: a.dns_hook,
        }
    }
}

impl From<&CertificateOrder> for v1::CertificateOrder {
    fn from(o: &CertificateOrder) -> Self {
        v1::CertificateOrder {
            url: o.url.clone(),
            key: Bytes::copy_from_slice(&o.key.0),
            failures: o.failures,
            failing_since_ms: o.failing_since.0,
            retry_at_ms: o.retry_at.0,
            error: o.error.clone(),
            expires_ms: o.expires.0,
            renew_at_ms: o.renew_at.0,
            window_at_ms: o.window_at.0,
            tls_challenge: o.tls_challenge.clone(),
        }
    }
}

impl From<v1::CertificateOrder> for CertificateOrder {
    fn from(o: v1::CertificateOrder) -> Self {
        CertificateOrder {
            url: o.url,
            key: Content::from(o.key.to_vec()),
            failures: o.failures,
            failing_since: Timestamp(o.failing_since_ms),
            retry_at: Timestamp(o.retry_at_ms),
            error: o.error,
            expires: Timestamp(o.expires_ms),
            renew_at: Timestamp(o.renew_at_ms),
            window_at: Timestamp(o.window_at_ms),
            tls_challenge: o.tls_challenge,
        }
    }
}

impl From<&DomainCertificates> for v1::DomainCertificates {
    fn from(c: &DomainCertificates) -> Self {
        v1::DomainCertificates {
            challenge_key: c.challenge_key.clone(),
            stored: c.stored.clone(),
            issuer: c.issuer.clone(),
            tls_challenges: c.tls_challenges.clone(),
        }
    }
}

impl From<v1::DomainCertificates> for DomainCertificates {
    fn from(c: v1::DomainCertificates) -> Self {
        DomainCertificates {
            challenge_key: c.challenge_key,
            tls_challenges: c.tls_challenges,
            stored: c.stored,
            issuer: c.issuer,
        }
    }
}
