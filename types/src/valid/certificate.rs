//! Checks of the certificates that a user provides for the domains of a service.

use super::{Invalid, invalid};
use crate::service::ServiceSpec;

/// Checks that each certificate is for a domain of the service. Only managers read Traefik's labels, and check their names.
pub(super) fn certificates(spec: &ServiceSpec) -> Result<(), Invalid> {
    let has_labels = spec.has_traefik_labels();
    let is_known = |name: &&String| has_labels || spec.domains.iter().any(|domain| domain.name == **name);
    match spec.certificates.iter().find(|(name, secret)| !is_known(name) || secret.is_empty()) {
        Some((name, secret)) if secret.is_empty() => {
            invalid("domain certificate", format!("no secret specified for {name}: use {name}=SECRET"))
        }
        Some((name, _)) => invalid(
            "domain certificate",
            format!("the service has no domain {name}: add it with --domain, --domain-add or x-domains"),
        ),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_for_domains_of_the_service() {
        let refused = |name: &str, secret: &str| {
            let spec = ServiceSpec {
                domains: vec!["a.example/api".parse().unwrap()],
                certificates: [(name.into(), secret.into())].into(),
                ..ServiceSpec::default()
            };
            certificates(&spec).err().map(|e| e.to_string()).unwrap_or_default()
        };
        assert_eq!(refused("a.example", "tls"), "");
        assert!(refused("b.example", "tls").contains("the service has no domain b.example"));
        assert!(refused("a.example", "").contains("use a.example=SECRET"));
    }
}
