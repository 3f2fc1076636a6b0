//! Applies `--domain-add` and `--domain-rm` to the domains of a service.

use swarm_types::domain::Domain;
use swarm_types::service::ServiceSpec;

/// Removes domains, then adds new ones. One with the same name and path is replaced.
pub(crate) fn change(domains: &mut Vec<Domain>, add: &[Domain], remove: &[Domain]) {
    let gone = |domain: &Domain| remove.iter().any(|removed| removed.clashes(domain));
    domains.retain(|domain| !gone(domain));
    for new in add {
        match domains.iter_mut().find(|domain| domain.clashes(new)) {
            Some(domain) => *domain = new.clone(),
            None => domains.push(new.clone()),
        }
    }
}

/// Applies `--domain-cert-add` and `--domain-cert-rm`. Certificates of the `removed_domains` go with them. Those of names
/// that Traefik's labels may describe stay while these are not served.
pub(crate) fn change_certificates(
    spec: &mut ServiceSpec,
    add: &[(String, String)],
    remove: &[Domain],
    removed_domains: &[Domain],
) {
    let has_labels = spec.has_traefik_labels();
    let ServiceSpec { domains, certificates, .. } = spec;
    certificates.retain(|name, _| {
        let is_in = |list: &[Domain]| list.iter().any(|domain| domain.name == *name);
        !is_in(remove) && (is_in(domains.as_slice()) || (has_labels && !is_in(removed_domains)))
    });
    certificates.extend(add.iter().cloned());
}

/// Returns a warning for each domain to be removed that the service does not have.
pub(crate) fn in_vain(domains: &[Domain], remove: &[Domain]) -> Vec<String> {
    let missing = remove.iter().filter(|removed| !domains.iter().any(|domain| domain.clashes(removed)));
    let there = domains.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let there = if there.is_empty() { "none".to_owned() } else { there };
    let missing = missing.map(|domain| format!("the service has no domain {domain}; its domains: {there}"));
    let of_label = |removed: &&Domain| domains.iter().any(|d| d.is_from_label && d.clashes(removed));
    let kept = remove.iter().filter(of_label).map(|domain| {
        format!(
            "{domain} comes from the service's Traefik labels: use --label-add traefik.enable=false instead"
        )
    });
    missing.chain(kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_come_and_go() {
        let read = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<Domain>>();
        let mut domains = read(&["a.example", "a.example/api:81"]);
        assert_eq!(in_vain(&domains, &read(&["a.example/api"])), [""; 0]);
        let vain = in_vain(&domains, &read(&["b.example"]));
        assert_eq!(vain, ["the service has no domain b.example; its domains: a.example, a.example/api:81"]);
        change(&mut domains, &read(&["a.example:80", "c.example"]), &read(&["a.example/api", "b.example"]));
        assert_eq!(domains, read(&["a.example:80", "c.example"]));
        let labelled = Domain { is_from_label: true, ..domains[0].clone() };
        assert!(in_vain(&[labelled], &domains[..1])[0].contains("traefik.enable=false"));
        change(&mut domains, &read(&["c.example"]), &[]);
        assert_eq!(domains.len(), 2, "the same again");

        let mut spec = ServiceSpec { domains, ..ServiceSpec::default() };
        let pair = |name: &str| (name.to_owned(), "tls".to_owned());
        spec.certificates = [pair("a.example"), pair("gone.example")].into();
        change_certificates(&mut spec, &[pair("c.example")], &[], &[]);
        assert_eq!(spec.certificates, [pair("a.example"), pair("c.example")].into());
        change_certificates(&mut spec, &[], &read(&["a.example"]), &[]);
        assert_eq!(spec.certificates, [pair("c.example")].into());

        spec.annotations.labels.insert("traefik.enable".into(), "true".into());
        spec.certificates = [pair("closed.example"), pair("gone.example")].into();
        change_certificates(&mut spec, &[], &[], &read(&["gone.example"]));
        assert_eq!(spec.certificates, [pair("closed.example")].into());
    }
}
