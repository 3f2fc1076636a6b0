//! Adds to the list of domains what clients get: nodes that serve another certificate than the present one, and
//! tasks that do not listen.

use std::sync::Arc;

use swarm_manager_core::monitoring::alert::{Measured, outdated};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::domain::Domain;
use swarm_types::network::set::NetworkProblem;

use super::domain::list;
use crate::monitoring;
use crate::shared::Shared;

/// Returns the domains with the certificates that clients get from the nodes now.
pub(super) async fn list_served(shared: &Arc<Shared>, view: &View) -> v1::ListDomainsResponse {
    let mut listed = list(view, shared.now());
    if !listed.domains.is_empty() {
        let measured = Measured { served: monitoring::alert::served(shared).await, ..Measured::default() };
        correct(&mut listed.domains, view, &measured);
        add_closed_ports(&mut listed.domains, view, &shared.network_problems.of_tasks(view));
    }
    listed
}

fn add_closed_ports(domains: &mut [v1::DomainEntry], view: &View, problems: &[NetworkProblem]) {
    for entry in domains.iter_mut().filter(|entry| !problems.is_empty() && !entry.closed) {
        let domain = entry.domain.clone().and_then(|domain| Domain::try_from(domain).ok());
        let Some((service, domain)) = view.service_by_name(&entry.service).zip(domain) else { continue };
        if let Some(problem) = problems.iter().find(|problem| problem.breaks(&service.spec, &domain)) {
            // A problem of the certificate comes last, because clients add the time of its next attempt.
            let separator = if entry.problem.is_empty() { "" } else { "; " };
            entry.problem = format!("{}{separator}{}", problem.text, entry.problem);
        }
    }
}

fn correct(domains: &mut [v1::DomainEntry], view: &View, measured: &Measured) {
    let outdated = outdated(view, measured);
    for entry in domains {
        let name = entry.domain.as_ref().map(|domain| domain.name.clone()).unwrap_or_default();
        let Some(text) = outdated.get(&name) else { continue };
        // The first end: from then on some clients are refused.
        let served = measured.served.values().filter_map(|served| served.get(&name)).map(|one| one.expires.0);
        let first = served.filter(|end| *end != 0).min();
        entry.expires_ms = first.map_or(entry.expires_ms, |end| end.min(entry.expires_ms));
        if entry.problem.is_empty() {
            entry.problem.clone_from(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use swarm_manager_core::monitoring::alert::Served;
    use swarm_manager_core::store::Draft;
    use swarm_types::cluster::Cluster;
    use swarm_types::service::Service;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;

    #[test]
    fn a_node_that_goes_on_with_an_old_certificate_is_named() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        let spec = testing::service("web").with(|spec, _| spec.domains = vec!["a.example".parse().unwrap()]);
        draft.put_service(Service { id: "s".into(), spec: spec.build(), ..Service::default() });
        draft.put_node(testing::node("w1"));
        draft.put_node(testing::node("w2"));
        let present = swarm_manager_core::domain::certificate::for_nodes(&draft).issuer;
        let served = |expires, id: &str| {
            [("a.example".to_owned(), Served { expires: Timestamp(expires), id: id.into() })].into()
        };
        let listed = |of_w2| {
            let served = [("w1".into(), served(9000, &present)), ("w2".into(), of_w2)].into();
            let mut domains = list(&draft, Timestamp(1)).domains;
            correct(&mut domains, &draft, &Measured { served, ..Measured::default() });
            let entry = domains.remove(0);
            (entry.problem, entry.expires_ms)
        };
        assert_eq!(listed(served(9000, &present)).0, "");
        let text =
            format!("these nodes do not serve its current certificate: w2 (until {})", Timestamp(5000));
        assert_eq!(listed(served(5000, "old")), (text, 5000));
        assert!(listed(served(0, "")).0.ends_with("w2 (without a certificate)"));
    }
}
