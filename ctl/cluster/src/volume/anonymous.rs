//! Warnings about an image's `VOLUME` below a named volume. Managers may learn of it only when a task runs.

use swarm_ctl_base::client::Client;
use swarm_proto::v1::{GetServiceRequest, ListServicesRequest};

/// Prints the warnings for a service after its rollout. Ignores errors, because that has succeeded.
pub(crate) async fn print_for(client: &Client, service: &str) {
    let found = client.control().get_service(GetServiceRequest { reference: service.to_owned() }).await;
    if let Some(entry) = found.ok().and_then(|found| found.into_inner().entry) {
        client.warnings.print(&entry.volume_warnings);
    }
}

/// Prints the warnings for the services with a wanted name.
pub async fn print(client: &Client, is_wanted: impl Fn(&String) -> bool) {
    let Ok(list) = client.control().list_services(ListServicesRequest {}).await else { return };
    for entry in list.into_inner().services {
        if entry.service.and_then(|service| service.spec?.annotations).is_some_and(|own| is_wanted(&own.name))
        {
            client.warnings.print(&entry.volume_warnings);
        }
    }
}
