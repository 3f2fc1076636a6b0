//! Applies `--domain-add` and `--domain-rm` to the domains of a service.

use swarm_types::domain::Domain;
use swarm_types::domain::rule::Rules;
use swarm_types::service::ServiceSpec;

/// Removes domains, then adds new ones. One with the same name and path is replaced, except for the restrictions that the new one
/// does not name.
pub(crate) fn change(domains: &mut Vec<Domain>, add: &[Domain], remove: &[Domain]) {
    let gone = |domain: &Domain| remove.iter().any(|removed| removed.clashes(domain));
    domains.retain(|domain| !gone(domain));
    for new in add {
        match domains.iter_mut().find(|domain| domain.clashes(new)) {
            Some(domain) => {
                *domain = Domain { rules: with_restrictions(&new.rules, &domain.rules), ..new.clone() }
            }
            None => domains.push(new.clone()),
        }
    }
}

fn with_restrictions(new: &Rules, old: &Rules) -> Rules {
    fn or<T: Clone + Default + PartialEq>(new: &T, old: &T) -> T {
        if *new == T::default() { old.clone() } else { new.clone() }
    }
    // Any middleware may be an allowlist or a password, and only the managers know which.
    let unnamed = old.middlewares.iter().filter(|name| !new.middlewares.contains(name));
    Rules {
        middlewares: unnamed.chain(&new.middlewares).cloned().collect(),
        sources: or(&new.sources, &old.sources),
        users: or(&new.users, &old.users),
        user_header: or(&new.user_header, &old.user_header),
        login: or(&new.login, &old.login),
        ..new.clone()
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

    #[test]
    fn restrictions_stay_until_they_are_named_or_the_domain_is_removed() {
        const USER: &str = "user=bob:{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM=,user-header=X-User";
        let read = |options: &str| vec![format!("a.example{options}").parse::<Domain>().unwrap()];
        let kept = format!("{USER},forward-auth=http://login:80/check,middleware=office");
        let restricted = read(&format!(",from=10.0.0.0/8,{kept},sticky"));
        for (added, removed, expected) in [
            (":81,compress", Vec::new(), format!(":81,compress,from=10.0.0.0/8,{kept}")),
            (
                ",from=192.0.2.0/24,middleware=gzip",
                Vec::new(),
                format!(",from=192.0.2.0/24,{kept},middleware=gzip"),
            ),
            (",compress", read(""), ",compress".to_owned()),
        ] {
            let mut domains = restricted.clone();
            change(&mut domains, &read(added), &removed);
            assert_eq!(domains, read(&expected), "{added}");
        }
    }
}
