//! Checks of the domains of a service.

use super::{Invalid, invalid};
use crate::container::ContainerNetwork;
use crate::domain::{Domain, MOST};
use crate::service::ServiceSpec;

/// Checks the domains of a service.
pub(super) fn domains(spec: &ServiceSpec) -> Result<(), Invalid> {
    // Managers read those of labels anew.
    let domains: Vec<&Domain> = spec.domains.iter().filter(|domain| !domain.is_from_label).collect();
    if domains.is_empty() {
        return Ok(());
    }
    if domains.len() > MOST {
        return invalid("domain", format!("a service can have at most {MOST}, not {}", domains.len()));
    }
    for (i, domain) in domains.iter().enumerate() {
        match domain.with_rules().parse::<Domain>() {
            Ok(same) if same == **domain => {}
            Ok(other) => {
                return invalid(
                    "domain",
                    format!("`{}` must be written as `{}`", domain.with_rules(), other.with_rules()),
                );
            }
            Err(error) => return invalid("domain", error.to_string()),
        }
        if domains[..i].iter().any(|other| other.clashes(domain)) {
            return invalid("domain", format!("{}{} is given twice", domain.name, domain.path));
        }
    }
    if spec.mode.is_job() {
        return invalid("domain", "jobs cannot have a domain, because their tasks exit");
    }
    match spec.task.container.network {
        ContainerNetwork::Host => invalid(
            "domain",
            "a container on the host's network has no address of its own: use another network",
        ),
        ContainerNetwork::Loopback | ContainerNetwork::Bridge | ContainerNetwork::Container(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::service::Mode;

    #[test]
    fn domains_that_a_service_cannot_have() {
        let refused = |domains: &[&str], change: fn(&mut ServiceSpec)| {
            let domains = domains.iter().map(|text| text.parse().unwrap()).collect();
            let mut spec = ServiceSpec { domains, ..ServiceSpec::default() };
            change(&mut spec);
            super::domains(&spec).err().map(|e| e.to_string()).unwrap_or_default()
        };
        assert_eq!(refused(&["a.example", "a.example/b", "*.a.example"], |_| {}), "");
        assert!(refused(&["a.example:80", "A.example:81"], |_| {}).contains("a.example is given twice"));
        assert!(refused(&["a.example"], |spec| spec.mode = Mode::GlobalJob).contains("job"));
        assert!(
            refused(&["a.example"], |spec| spec.domains[0].name = "A.b".into()).contains("written as `a.b`")
        );
        assert!(refused(&["a.example"], |spec| spec.domains[0].path = "x".into()).contains("written"));
        let host = |spec: &mut ServiceSpec| {
            Arc::make_mut(&mut spec.task).container.network = ContainerNetwork::Host;
        };
        assert!(refused(&["a.example"], host).contains("host's network"));
        assert_eq!(refused(&[], host), "");
    }
}
