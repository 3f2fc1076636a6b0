//! Commands for domains and the authority that issues their certificates.

use std::sync::Arc;

use swarm_identity::server_certificate::ServerCertificate;
use swarm_manager_acme::ExternalAccount;
use swarm_manager_core::domain::certificate;
use swarm_manager_core::domain::former;
use swarm_manager_core::domain::label_domain::{self, Unserved};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_sys::error::chain;
use swarm_types::cluster::Cluster;
use swarm_types::domain::acme::{self, AcmeAccount, CertificateOrder};
use swarm_types::domain::{Domain, certificate_end};
use swarm_types::time::Timestamp;
use tonic::Status;

use super::served_domains::list_served;
use crate::domain;
use crate::shared::Shared;

/// Problem of a wildcard while an authority issues the certificates.
const WILDCARD: &str = "CAs issue wildcard certificates only with DNS validation: enable it \
    (swarmctl domain authority --dns-hook), or provide the certificate with --domain-cert";

pub(super) async fn set_account(
    shared: &Shared,
    request: v1::SetAcmeAccountRequest,
) -> Result<v1::SetAcmeAccountResponse, Status> {
    let v1::SetAcmeAccountRequest { directory, mail, roots_pem, accepts_terms, .. } = &request;
    let dns_hook = acme::dns_hook(&request.dns_hook).map_err(Status::invalid_argument)?;
    let external = ExternalAccount { id: request.external_id.clone(), key: request.external_key.clone() };
    let present = shared.state.view().cluster().and_then(|cluster| cluster.acme.clone());
    let is_same = |acme: &AcmeAccount| {
        (&acme.directory, &acme.mail, &acme.roots_pem) == (directory, mail, roots_pem)
            && external.id.is_empty()
    };
    let mut present = present.filter(is_same);
    if let Some(account) = &present
        && !swarm_manager_acme::has_account(account).await
    {
        present = None;
    }
    let account = match (directory.as_str(), present) {
        ("", _) => None,
        // A new account would order all certificates again.
        (_, Some(present)) => Some(AcmeAccount { dns_hook, ..present }),
        (_, None) => {
            let account =
                swarm_manager_acme::register(directory, mail, roots_pem, *accepts_terms, &external).await;
            let account = account.map_err(|failure| Status::failed_precondition(failure.text))?;
            Some(AcmeAccount { dns_hook, ..account })
        }
    };
    shared.write(|draft, _| certificate::set_account(draft, account.clone())).await?;
    tracing::info!(directory, "CA for domain certificates set");
    Ok(v1::SetAcmeAccountResponse {})
}

pub(super) fn list(view: &View, now: Timestamp) -> v1::ListDomainsResponse {
    let acme = view.cluster().and_then(|cluster| cluster.acme.as_ref());
    let domains = view.services().flat_map(|service| {
        service.spec.domains.iter().map(|domain| (domain, &service.spec.annotations.name))
    });
    let mut domains: Vec<_> = domains.collect();
    domains.sort();
    let closed = label_domain::middleware::closed(view);
    let domains = domains.into_iter().map(|(domain, service)| {
        match closed.iter().find(|closed| closed.domain == *domain) {
            Some(closed) => unserved_entry(closed.clone(), true),
            None => entry(view, domain, service, now),
        }
    });
    let is_free = certificate::publisher(view).is_none();
    let unserved = label_domain::unserved(view).into_iter().map(|unserved| unserved_entry(unserved, is_free));
    let former = former::served(view);
    let former = view.services().flat_map(|service| {
        former.get(&service.id).into_iter().flatten().map(|domain| v1::DomainEntry {
            problem: "no longer in the spec: served until the release has succeeded".into(),
            retry_at_ms: 0,
            ..entry(view, domain, &service.spec.annotations.name, now)
        })
    });
    v1::ListDomainsResponse {
        domains: domains.chain(former).chain(unserved).collect(),
        kept: label_domain::summaries(view),
        directory: acme.map(|acme| acme.directory.clone()).unwrap_or_default(),
        mail: acme.map(|acme| acme.mail.clone()).unwrap_or_default(),
    }
}

fn entry(view: &View, domain: &Domain, service: &str, now: Timestamp) -> v1::DomainEntry {
    let mut entry = v1::DomainEntry {
        domain: Some(domain.into()),
        service: service.to_owned(),
        expires_ms: certificate_end(now).0,
        ..v1::DomainEntry::default()
    };
    if let Some(secret) = certificate::stored(view).get(domain.name.as_str()) {
        let wrong = |why: String| format!("secret {}: {why}", secret.spec.annotations.name);
        match ServerCertificate::from_pem(&secret.spec.content.0) {
            // Nodes serve it also after its end.
            Ok(read) => {
                entry.problem =
                    read.check(&domain.name, now).err().map(|e| wrong(chain(&e))).unwrap_or_default();
                (entry.issuer, entry.expires_ms) = (read.issuer, read.expires.0);
            }
            Err(e) => entry.problem = wrong(chain(&e)),
        }
    }
    let has_own = view.services().any(|service| service.spec.certificates.contains_key(&domain.name));
    let is_certified = !has_own && !certificate::is_localhost(&domain.name);
    if let Some(cluster) = view.cluster().filter(|cluster| cluster.acme.is_some() && is_certified) {
        (entry.problem, entry.retry_at_ms) = state(cluster, domain, now);
    }
    if let Some(why) = unserved(view, domain.is_from_label) {
        (entry.problem, entry.retry_at_ms) = (why, 0);
    }
    entry
}

/// Returns the entry of a name that labels describe in vain. `is_free`: no Traefik serves it either.
fn unserved_entry(unserved: Unserved, is_free: bool) -> v1::DomainEntry {
    let when = if is_free { "not served" } else { "will not be served without Traefik" };
    v1::DomainEntry {
        domain: Some((&unserved.domain).into()),
        service: unserved.service,
        problem: format!("{when}: {}", unserved.reason),
        closed: is_free && !unserved.is_meant,
        ..v1::DomainEntry::default()
    }
}

/// True if a name has an entry only because labels describe it in vain: there is no certificate for it.
fn is_in_vain(entry: &v1::DomainEntry) -> bool {
    entry.expires_ms == 0
}

/// Returns the problem of a certificate that the authority is to issue, and the time of the next attempt.
fn state(cluster: &Cluster, domain: &Domain, now: Timestamp) -> (String, u64) {
    let has_hook = cluster.acme.as_ref().is_some_and(|acme| !acme.dns_hook.is_empty());
    if domain.name.starts_with('*') && !has_hook {
        return (WILDCARD.into(), 0);
    }
    match cluster.certificates.get(&domain.name) {
        Some(CertificateOrder { failures: 1.., error, retry_at, .. }) => (error.clone(), retry_at.0),
        Some(order) if order.expires > now => (String::new(), 0),
        Some(_) | None => ("the certificate is being requested from the CA".into(), now.0),
    }
}

/// Returns the reason why nodes do not serve a domain from labels; none if they do.
fn unserved(view: &View, is_from_label: bool) -> Option<String> {
    let publisher = certificate::publisher(view).filter(|_| is_from_label)?;
    Some(format!(
        "it is from Traefik's labels, which have no effect while service {} publishes port 80 or 443",
        publisher.spec.annotations.name
    ))
}

/// Returns the domains that serve a name: those with this name, or else with the wildcard for it.
fn serving(all: &[v1::DomainEntry], name: &str) -> Vec<v1::DomainEntry> {
    let of = |name: &str| {
        let is_same = |entry: &&v1::DomainEntry| entry.domain.as_ref().is_some_and(|d| d.name == name);
        all.iter().filter(is_same).cloned().collect::<Vec<_>>()
    };
    match (of(name), name.split_once('.')) {
        (own, Some((_, parent))) if own.is_empty() => of(&format!("*.{parent}")),
        (own, _) => own,
    }
}

/// Returns a text for each service whose labels describe a name in vain. `or_any`: if there is none, also for labels that may
/// describe any name.
fn in_vain_for(in_vain: &[v1::DomainEntry], name: &str, or_any: bool) -> Vec<String> {
    let text = |entry: v1::DomainEntry| {
        let is_own = entry.domain.as_ref().is_some_and(|domain| !domain.from_label);
        let source = if is_own { "a domain" } else { "in Traefik's labels" };
        let place = entry.domain.map(|domain| format!("{}{}", domain.name, domain.path)).unwrap_or_default();
        format!("{place} is {source} of service {}, and {}", entry.service, entry.problem)
    };
    let found = match serving(in_vain, name) {
        found if found.is_empty() && or_any => serving(in_vain, "*"),
        found => found,
    };
    found.into_iter().map(text).collect()
}

pub(super) async fn check(
    shared: &Arc<Shared>,
    view: &View,
    request: v1::CheckDomainRequest,
) -> Result<v1::CheckDomainResponse, Status> {
    let domain: Domain = request.name.parse().map_err(|e| Status::invalid_argument(format!("{e}")))?;
    let name = domain.name;
    let finding = domain::check::finding;
    let all = list_served(shared, view).await.domains;
    let (in_vain, all): (Vec<_>, Vec<_>) = all.into_iter().partition(is_in_vain);
    let own = serving(&all, &name);
    let in_vain = in_vain_for(&in_vain, &name, own.is_empty());
    let Some(first) = own.first() else {
        let none = format!(
            "no service has the domain {name}: `swarmctl service update --domain-add {name} SERVICE`"
        );
        // That command would open it without what its labels require.
        let findings = if in_vain.is_empty() { vec![none] } else { in_vain };
        let findings = findings.into_iter().map(|text| finding(false, text)).collect();
        return Ok(v1::CheckDomainResponse { findings });
    };
    let services: Vec<&str> = own.iter().map(|entry| entry.service.as_str()).collect();
    let wildcard = first.domain.as_ref().filter(|domain| domain.name != name);
    let by = wildcard.map(|domain| format!(", by {}", domain.name)).unwrap_or_default();
    let text = format!("{name} belongs to service {}{by}", services.join(", "));
    let mut findings = vec![finding(true, text)];
    findings.extend(in_vain.into_iter().map(|text| finding(false, text)));
    let is_from_label = first.domain.as_ref().is_some_and(|domain| domain.from_label);
    if let Some(why) = unserved(view, is_from_label) {
        findings.push(finding(false, why));
        return Ok(v1::CheckDomainResponse { findings });
    }
    if certificate::is_localhost(&name) {
        let text =
            format!("{name} resolves to the loopback address, so the cluster CA issues its certificate");
        findings.push(finding(true, text));
    } else {
        findings.extend(domain::check::check(view, &name, &shared.new_id()).await.findings);
    }
    let issuer = if first.issuer.is_empty() { "the cluster CA" } else { &first.issuer };
    let until = Timestamp(first.expires_ms);
    match first.problem.as_str() {
        "" => findings.push(finding(
            true,
            format!("the certificate was issued by {issuer} and is valid until {until}"),
        )),
        // The last attempt has found the same.
        known if findings.iter().any(|finding| finding.text == known) => {}
        problem => findings.push(finding(false, format!("certificate: {problem}"))),
    }
    Ok(v1::CheckDomainResponse { findings })
}

#[cfg(test)]
mod tests {
    use swarm_manager_core::store::Draft;
    use swarm_types::domain::HTTPS;
    use swarm_types::network::endpoint::Port;
    use swarm_types::service::Service;
    use swarm_types::testing;

    use super::*;

    #[test]
    fn domains_from_labels_wait_for_the_end_of_traefik() {
        let port = Port { published: HTTPS, target: 443, ..Port::default() };
        let proxy = testing::service("proxy").with(|spec, _| spec.endpoint.ports = vec![port]).build();
        let mut draft = Draft::new(View::default(), Timestamp::ZERO);
        draft.put_service(Service { id: "p".into(), spec: proxy, ..Service::default() });
        let why = |name: &str, is_from_label| {
            let domain = Domain { is_from_label, ..name.parse().unwrap() };
            entry(&draft, &domain, "web", Timestamp::ZERO).problem
        };
        assert!(why("a.example", true).contains("while service proxy publishes port 80 or 443"));
        assert_eq!(why("a.example", false), "");
    }

    /// Without the entry, `domain check` would advise a domain of its own, which has no password.
    #[test]
    fn a_name_that_is_not_served_has_its_reason() {
        let web = testing::service("web").with(|spec, _| {
            let label = |key: &str, value: &str| (format!("traefik.http.routers.w.{key}"), value.to_owned());
            spec.annotations.labels =
                [label("rule", "Host(`a.example`)"), label("middlewares", "auth")].into();
        });
        let mut ingress = swarm_types::network::Network { id: "in".into(), ..Default::default() };
        ingress.spec.ingress = true;
        let mut draft = Draft::new(View::default(), Timestamp::ZERO);
        draft.put_network(ingress);
        draft.put_service(Service { id: "w".into(), spec: web.build(), ..Service::default() });
        let all = list(&draft, Timestamp::ZERO).domains;
        assert!(all.len() == 1 && all[0].closed && is_in_vain(&all[0]), "{all:?}");
        let why = "a.example is in Traefik's labels of service web, and not served: no label defines the middleware auth";
        assert_eq!(in_vain_for(&all, "a.example", true), [why]);
        assert_eq!(in_vain_for(&all, "b.example", true), [""; 0]);
    }

    #[test]
    fn a_wildcard_serves_the_names_below_it() {
        let entry = |domain: &str, service: &str| v1::DomainEntry {
            domain: Some((&domain.parse::<Domain>().unwrap()).into()),
            service: service.into(),
            ..v1::DomainEntry::default()
        };
        let all = [entry("*.a.example", "all"), entry("b.a.example", "b"), entry("b.a.example/api", "api")];
        let services =
            |name: &str| serving(&all, name).iter().map(|entry| entry.service.clone()).collect::<Vec<_>>();
        assert_eq!(services("b.a.example"), ["b", "api"]);
        assert_eq!(services("c.a.example"), ["all"]);
        assert_eq!(services("*.a.example"), ["all"]);
        assert_eq!(services("a.example"), [""; 0]);
        assert_eq!(services("d.c.a.example"), [""; 0]);
    }
}
