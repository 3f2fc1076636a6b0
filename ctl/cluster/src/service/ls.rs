//! `swarmctl service ls`: lists services.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::service::{LIST, ServiceFilter};
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{ListServicesRequest, ServiceEntry};
use swarm_types::image::name::without_digest;
use swarm_types::network::port_source::PortSources;
use swarm_types::service::Service;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Filter services: id, name, label, mode or runtime
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub(crate) filter: Vec<String>,
    #[command(flatten)]
    pub(crate) format: Format,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = ServiceFilter::new(Filters::from_flags(&args.filter, LIST)?)?;
    let services = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    output::text(&listing(services, &filter)?.render(&args.format)?);
    Ok(())
}

fn listing(entries: Vec<ServiceEntry>, filter: &ServiceFilter) -> Outcome<Listing> {
    let mut services = Vec::with_capacity(entries.len());
    for entry in entries {
        let missing = Malformed { field: "service".into(), problem: "missing".into() };
        let service = Service::try_from(entry.service.clone().ok_or(missing)?)?;
        if filter.fits(&service) {
            let counts = replicas(&service, &entry);
            services.push((service, counts));
        }
    }
    services.sort_by_cached_key(|(service, _)| natural(&service.spec.annotations.name));
    Ok(Listing::of(&services)
        .column("ID", "ID", |(service, _)| service.id.short())
        .column("Name", "NAME", |(service, _)| &service.spec.annotations.name)
        .column("Mode", "MODE", |(service, _)| service.spec.mode.as_str())
        .column("Replicas", "REPLICAS", |(_, counts)| counts)
        .column("Image", "IMAGE", |(service, _)| without_digest(&service.spec.task.container.image))
        .column("Ports", "PORTS", |(service, _)| {
            output::port::ingress(&service.endpoint.ports, &PortSources::of_service(service))
        })
        .finish())
}

/// Returns the number of running and desired tasks in Docker's format, such as `2/3 (max 2 per node)`.
fn replicas(service: &Service, entry: &ServiceEntry) -> String {
    let (running, desired) = (entry.running_tasks, entry.desired_tasks);
    let (completed, total) = (entry.completed_tasks, entry.total_tasks);
    match service.spec.task.placement.max_replicas_per_node {
        _ if service.spec.mode.is_job() => format!("{running}/{desired} ({completed}/{total} completed)"),
        0 => format!("{running}/{desired}"),
        most => format!("{running}/{desired} (max {most} per node)"),
    }
}

/// Returns a sort key for natural order, in which `web2` comes before `web10`: digits are compared by length first.
fn natural(name: &str) -> Vec<(usize, String)> {
    let mut parts: Vec<(usize, String)> = Vec::new();
    let mut digits = None;
    for c in name.chars() {
        if digits.replace(c.is_ascii_digit()) != Some(c.is_ascii_digit()) {
            parts.push((0, String::new()));
        }
        if let Some((length, part)) = parts.last_mut() {
            *length += usize::from(c.is_ascii_digit());
            part.push(c);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::testing;

    use super::*;

    fn entry(id: &str, spec: testing::SpecBuilder, running: u64, desired: u64) -> ServiceEntry {
        let service = Service { id: id.into(), spec: spec.build(), ..Service::default() };
        ServiceEntry {
            service: Some((&service).into()),
            running_tasks: running,
            desired_tasks: desired,
            ..ServiceEntry::default()
        }
    }

    #[test]
    fn services_in_natural_order() {
        let entries = vec![
            entry("aaaaaaaaaaaaaaaaaaaaaaaaa", testing::service("web10").image("nginx:1@sha256:1"), 1, 3),
            entry("bbbbbbbbbbbbbbbbbbbbbbbbb", testing::service("web2").global(), 5, 5),
            entry(
                "ccccccccccccccccccccccccc",
                testing::service("api").with(|_, t| t.placement.max_replicas_per_node = 2),
                1,
                1,
            ),
        ];
        let list = listing(entries, &ServiceFilter::default()).unwrap();
        expect![[r#"
            ID             NAME      MODE         REPLICAS               IMAGE     PORTS
            cccccccccccc   api       replicated   1/1 (max 2 per node)   image:1
            bbbbbbbbbbbb   web2      global       5/5                    image:1
            aaaaaaaaaaaa   web10     replicated   1/3                    nginx:1
        "#]]
        .assert_eq(&list.render(&Format::default()).unwrap());
    }

    #[test]
    fn jobs_show_what_is_done() {
        let mut spec = testing::service("job").build();
        spec.mode = swarm_types::service::Mode::ReplicatedJob { completions: 5, concurrent: 1 };
        let service = Service { id: "j1".into(), spec, ..Service::default() };
        let entry = ServiceEntry {
            volume_warnings: Vec::new(),
            service: Some((&service).into()),
            running_tasks: 0,
            desired_tasks: 1,
            completed_tasks: 3,
            total_tasks: 5,
            rollout: None,
        };
        let filters = Filters::from_flags(&["mode=replicated-job".into()], LIST).unwrap();
        let list = listing(vec![entry], &ServiceFilter::new(filters).unwrap()).unwrap();
        let format = Format { format: Some("{{.Mode}}: {{.Replicas}}".into()), quiet: false };
        assert_eq!(list.render(&format).unwrap(), "replicated job: 0/1 (3/5 completed)\n");
    }

    #[test]
    fn ports_are_those_that_every_node_has() {
        let mut service =
            Service { id: "s1".into(), spec: testing::service("web").build(), ..Service::default() };
        for text in ["8080-8081:80-81", "published=90,target=90,mode=host", "30000:53/udp"] {
            service.endpoint.ports.extend(swarm_ctl_flags::publish::parse(text).unwrap().0);
        }
        let entry = ServiceEntry {
            service: Some((&service).into()),
            running_tasks: 1,
            desired_tasks: 1,
            ..ServiceEntry::default()
        };
        let list = listing(vec![entry], &ServiceFilter::default()).unwrap();
        let format = Format { format: Some("{{.Ports}}".into()), quiet: false };
        assert_eq!(list.render(&format).unwrap(), "*:8080-8081->80-81/tcp, *:30000->53/udp\n");
    }

    #[test]
    fn none_is_no_error() {
        let list = listing(Vec::new(), &ServiceFilter::default()).unwrap();
        assert_eq!(
            list.render(&Format::default()).unwrap(),
            "ID        NAME      MODE      REPLICAS   IMAGE     PORTS\n"
        );
    }
}
