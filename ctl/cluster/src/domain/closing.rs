//! Lists the sites of Traefik's labels that close when the managers are upgraded, because their entry points may be private.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::{DomainEntry, GetClusterRequest, ListDomainsRequest, ListServicesRequest};
use swarm_types::domain::is_port_of_domains;
use swarm_types::meta::Labels;
use swarm_types::service::ServiceSpec;

/// Entry points that managers of this version take for public while no Traefik runs.
const PUBLIC: [&str; 4] = ["web", "websecure", "http", "https"];
const ROUTERS: &str = "traefik.http.routers.";

/// Prints a note for each router that older managers serve and those of this version do not.
pub async fn print(client: &Client) -> Outcome {
    // Only managers of this version have the list of admins. Other checks report managers that do not answer.
    let answer = client.control().get_cluster(GetClusterRequest {}).await;
    let is_older = answer.is_ok_and(|answer| !answer.get_ref().lists_admin_certificates);
    if !is_older {
        return Ok(());
    }
    // The first releases have no domains.
    let Ok(answer) = client.control().list_domains(ListDomainsRequest {}).await else { return Ok(()) };
    let domains = answer.into_inner().domains;
    let entries = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    let mut specs = Vec::new();
    for spec in entries.into_iter().filter_map(|entry| entry.service?.spec) {
        specs.push(ServiceSpec::try_from(spec)?);
    }
    for note in notes(&specs, &domains) {
        output::note(&note);
    }
    Ok(())
}

fn notes(specs: &[ServiceSpec], domains: &[DomainEntry]) -> Vec<String> {
    // Nodes serve no labels while a service has their ports.
    if specs.iter().any(|spec| spec.endpoint.ports.iter().any(is_port_of_domains)) {
        return Vec::new();
    }
    specs.iter().flat_map(|spec| of_service(spec, domains)).collect()
}

fn of_service(spec: &ServiceSpec, domains: &[DomainEntry]) -> Vec<String> {
    let service = &spec.annotations.name;
    let is_of_traefik = |key: &String| key.to_ascii_lowercase().starts_with("traefik.");
    let (labels, flag) = match spec.annotations.labels.keys().any(is_of_traefik) {
        true => (&spec.annotations.labels, "--label-add"),
        false => (&spec.task.container.labels, "--container-label-add"),
    };
    let own = domains.iter().filter(|entry| entry.service == *service);
    let served: Vec<&str> = own
        .filter_map(|entry| entry.domain.as_ref())
        .filter(|domain| domain.from_label)
        .map(|domain| domain.name.as_str())
        .collect();
    let note = |(key, entry_points): (&String, &String)| {
        let rule = private_rule(labels, key, entry_points)?;
        let lower = rule.to_ascii_lowercase().replace('\\', "");
        served.iter().any(|name| lower.contains(name.trim_start_matches('*'))).then(|| {
            format!(
                "Note: once all managers are upgraded, {rule} of service {service} will no longer be served, because entry point \
                 {entry_points} may be private. If it is public, run before the upgrade: swarmctl service update {flag} \
                 {key}=websecure {service}"
            )
        })
    };
    labels.iter().filter_map(note).collect()
}

/// Returns the rule of a router if `key` is the label with its entry points, and none of them is public.
fn private_rule<'a>(labels: &'a Labels, key: &str, entry_points: &str) -> Option<&'a str> {
    let key = key.to_ascii_lowercase();
    let router = key.strip_prefix(ROUTERS)?.strip_suffix(".entrypoints")?;
    let is_public = |name: &str| PUBLIC.iter().any(|public| name.trim().eq_ignore_ascii_case(public));
    if entry_points.trim().is_empty() || entry_points.split(',').any(is_public) {
        return None;
    }
    let wanted = format!("{ROUTERS}{router}.rule");
    labels.iter().find(|(other, _)| other.eq_ignore_ascii_case(&wanted)).map(|(_, rule)| rule.as_str())
}

#[cfg(test)]
mod tests {
    use swarm_types::domain::Domain;
    use swarm_types::network::endpoint::Port;
    use swarm_types::testing::service;

    use super::*;

    #[test]
    fn a_site_that_the_upgrade_closes_is_named_with_the_command_that_keeps_it() {
        let site = |entry_points: &str| {
            let label = |key: &str, value: &str| (format!("{ROUTERS}w.{key}"), value.to_owned());
            let labels = [label("rule", "Host(`a.example`)"), label("entrypoints", entry_points)];
            service("web").with(|spec, _| spec.annotations.labels = labels.into()).build()
        };
        let domain = Domain { name: "a.example".into(), is_from_label: true, ..Domain::default() };
        let served =
            [DomainEntry { domain: Some((&domain).into()), service: "web".into(), ..DomainEntry::default() }];
        let found = notes(&[site("web-secure")], &served);
        assert_eq!(found.len(), 1, "{found:?}");
        let command = "swarmctl service update --label-add traefik.http.routers.w.entrypoints=websecure web";
        assert!(found[0].contains("a.example") && found[0].ends_with(command), "{found:?}");
        assert_eq!(notes(&[site("lan, websecure")], &served), [""; 0]);
        assert_eq!(notes(&[site("web-secure")], &[]), [""; 0], "it is not served now either");
        let port = Port { published: 443, target: 443, ..Port::default() };
        let traefik = service("traefik").with(|spec, _| spec.endpoint.ports = vec![port]).build();
        assert_eq!(notes(&[site("web-secure"), traefik], &served), [""; 0], "Traefik serves it");
    }
}
