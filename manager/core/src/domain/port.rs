//! Ports 80 and 443: a service that takes one of them ends the sites that nodes serve there by Traefik's labels.
//!
//! Reads:   services.
//! Writes:  nothing.
//! Never:   stands in the way of a Traefik, which serves these sites itself.
//! Start:   [`refusal`].

use std::sync::Arc;

use swarm_types::domain::is_port_of_domains;
use swarm_types::id::ServiceId;
use swarm_types::image::name::ImageName;
use swarm_types::network::endpoint::Port;
use swarm_types::service::{Service, ServiceSpec};

use crate::domain::certificate::publisher;
use crate::domain::label_domain::selects;
use crate::store::Draft;

/// Most names in a refusal.
const MOST_NAMES: usize = 5;
/// Settings by which Traefik reads labels, as arguments or variables, in lower case.
const PROVIDERS: [&str; 4] = ["providers.docker", "providers.swarm", "providers_docker", "providers_swarm"];

/// Returns the reason why a service cannot publish new ports: nodes would no longer serve the domains that other services have by
/// Traefik's labels. `new`: ports that the service does not have yet. Domains of the same transaction do not count: nothing is served
/// there yet.
pub(crate) fn refusal(draft: &Draft, id: &ServiceId, spec: &ServiceSpec, new: &[Port]) -> Option<String> {
    let port = new.iter().find(|port| is_port_of_domains(port))?;
    let before = draft.base();
    // With a publisher, nodes serve none of these domains.
    if publisher(before).is_some() || may_be_traefik(spec) {
        return None;
    }
    // The port may be for a balancer in front of a Traefik, which goes on to serve the services that it selects.
    let traefiks: Vec<&ServiceSpec> =
        draft.services().map(|service| &service.spec).filter(|spec| is_traefik(spec)).collect();
    let is_served = |service: &Arc<Service>| {
        served(service).next().is_some() && !traefiks.iter().any(|traefik| selects(traefik, &service.spec))
    };
    let stays =
        |service: &&Arc<Service>| service.id != *id && draft.service(&service.id).is_some_and(is_served);
    let sites: Vec<(String, &str)> = before.services().filter(stays).flat_map(served).collect();
    let (_, first) = sites.first()?;
    let shown: Vec<String> =
        sites.iter().take(MOST_NAMES).map(|(site, service)| format!("{site} (service {service})")).collect();
    let more = match sites.len().saturating_sub(MOST_NAMES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let number = port.published;
    Some(format!(
        "every node serves {}{more} on port {number}, based on their Traefik labels: they would become \
         unreachable. Publish another port, or none and give this service a domain too (--domain). To \
         disable a site first: `swarmctl service update --label-add traefik.enable=false {first}`",
        shown.join(", ")
    ))
}

/// Returns the domains that nodes serve for a service by its labels, with its name.
fn served(service: &Arc<Service>) -> impl Iterator<Item = (String, &str)> {
    // Nodes do not reach tasks that are on internal networks only.
    let domains =
        service.spec.domains.iter().filter(|domain| domain.is_from_label && service.spec.task.gateway);
    domains.map(|domain| (format!("{}{}", domain.name, domain.path), service.spec.annotations.name.as_str()))
}

/// Returns the name of a service's image in lower case, without registry, folders, tag and digest.
fn image_name(spec: &ServiceSpec) -> String {
    ImageName::split(&spec.task.container.image).base_name().to_ascii_lowercase()
}

/// True if a service that takes port 80 or 443 may run Traefik.
fn may_be_traefik(spec: &ServiceSpec) -> bool {
    image_name(spec).contains("traefik") || is_traefik(spec)
}

/// True if the service runs Traefik, also from an image of another name. Programs that work beside Traefik have names such
/// as `traefik-forward-auth`.
fn is_traefik(spec: &ServiceSpec) -> bool {
    let container = &spec.task.container;
    let mut words = container.entrypoint.iter().chain(&container.args).chain(&container.env);
    let reads_labels = |word: &String| {
        let word = word.to_ascii_lowercase();
        PROVIDERS.iter().any(|provider| word.contains(provider))
    };
    image_name(spec).ends_with("traefik") || words.any(reads_labels)
}

#[cfg(test)]
mod tests {
    use swarm_types::testing;

    use super::*;

    #[test]
    fn traefik_is_recognized_by_its_settings_too() {
        let is = |image: &str, args: &[&str], env: &[&str]| {
            let spec = testing::service("proxy").image(image).with(|_, task| {
                task.container.args = args.iter().map(|word| (*word).to_owned()).collect();
                task.container.env = env.iter().map(|word| (*word).to_owned()).collect();
            });
            is_traefik(&spec.build())
        };
        assert!(is("traefik:v3.1", &[], &[]) && is("example.com:5000/x/my-traefik@sha256:0", &[], &[]));
        assert!(is("proxy:1", &["--providers.swarm.endpoint=unix:///var/run/docker.sock"], &[]));
        assert!(is("proxy:1", &[], &["TRAEFIK_PROVIDERS_DOCKER=true"]));
        assert!(
            !is("nginx:1", &["-g", "daemon off;"], &["A=b"]) && !is("example.com/traefik/web:1", &[], &[])
        );
    }
}
