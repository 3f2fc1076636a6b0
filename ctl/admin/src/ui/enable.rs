//! `swarmctl ui enable` and `ui disable`: create and remove the service of the web interface.

use std::sync::Arc;

use clap::Parser;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::progress::{self, Wait, WaitFlags};
use swarm_ctl_cluster::{domain, service};
use swarm_ctl_flags::create::CreateFlags;
use swarm_identity::server_certificate::self_signed;
use swarm_proto::v1::{self, cluster_change::Change};
use swarm_types::data::DataSpec;
use swarm_types::domain::Domain;
use swarm_types::meta::Annotations;
use swarm_types::network::port_source::PortSources;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::web::{self, ARGUMENTS, IMAGE, PORT, PROGRAM, SECRET, SERVICE, URL_FLAG};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Runs the service swarmd-ui on all managers. Nobody has access until you invite them.\n\
                        \n\
                        Examples:\n\
                        \x20 swarmctl ui enable --domain ops.example.com\n\
                        \x20 swarmctl ui enable --domain ops.example.com,from=203.0.113.0/24\n\
                        \x20 swarmctl ui enable --port 9443\n\
                        \x20 swarmctl ui enable --port 9443 --url https://ops.example.com"
)]
pub(crate) struct Args {
    /// Host name of the interface, with options as in `service create`, such as from=SUBNET. Needs the ports 80 and 443
    #[arg(long, value_name = "NAME[,OPTION…]", value_parser = parse_domain, required_unless_present = "port")]
    domain: Option<Box<Domain>>,
    /// Serve HTTPS on this port of every node instead, with a self-signed certificate
    #[arg(long, value_name = "PORT[,from=SUBNET…]", value_parser = parse_port, conflicts_with = "domain")]
    port: Option<OwnPort>,
    /// With --port: the address in links, such as that of your own proxy [default: the former one, or a manager's]
    #[arg(long, value_name = "URL", value_parser = parse_url, requires = "port", conflicts_with = "domain")]
    url: Option<String>,
    #[command(flatten)]
    wait: WaitFlags,
}

/// The value of `--port`.
#[derive(Debug, Clone)]
struct OwnPort {
    number: u16,
    /// The same for `--publish`.
    published: String,
}

/// How browsers reach the interface.
enum Entrance<'a> {
    Domain(&'a Domain),
    Port { port: &'a OwnPort, host: String },
}

fn parse_port(text: &str) -> Result<OwnPort, String> {
    let (number, sources) = text.split_at(text.find(',').unwrap_or(text.len()));
    let number = number.parse().ok().filter(|number| *number > 0);
    let number = number.ok_or("expected a port from 1 to 65535, such as 9443")?;
    let port = OwnPort { number, published: format!("{number}:{PORT}{sources}") };
    spec(&Entrance::Port { port: &port, host: "localhost".into() })?;
    Ok(port)
}

/// Returns the host of a URL as browsers write it in an origin.
pub(super) fn parse_url(text: &str) -> Result<String, String> {
    let lower = text.trim().to_ascii_lowercase();
    let host = lower.strip_prefix("https://").unwrap_or(&lower).trim_end_matches('/');
    let name = web::without_port(host);
    let is_ipv6 =
        name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')?.parse::<std::net::Ipv6Addr>().ok());
    let is_name = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    if !is_name && is_ipv6.is_none() {
        return Err("expected https://NAME or https://NAME:PORT, without a path".into());
    }
    Ok(host.strip_suffix(":443").unwrap_or(host).to_owned())
}

fn parse_domain(text: &str) -> Result<Box<Domain>, String> {
    let mut domain = text.parse::<Domain>().map_err(|e| e.to_string())?;
    if domain.name.starts_with('*') || !domain.path.is_empty() || domain.port != 0 {
        return Err("the interface needs a host name of its own, without a wildcard, path or port: for a port, use --port".into());
    }
    let rules = &mut domain.rules;
    if !(rules.redirect.is_empty()
        && rules.add_path.is_empty()
        && rules.strip_paths.is_empty()
        && rules.task_tls.is_none())
    {
        return Err("redirect, add-path, strip-path and task-tls do not apply to the interface".into());
    }
    // During an upgrade, a browser must get all files from one version.
    (domain.port, rules.compress, rules.sticky) = (PORT, true, true);
    Ok(Box::new(domain))
}

pub(super) async fn run(args: Args, client: &Client) -> Outcome {
    check_admin(client).await?;
    let managers = managers(client).await?;
    let before = present(client).await?;
    let entrance = match (&args.port, &args.domain) {
        (Some(port), _) => {
            let host = args.url.clone().or_else(|| default_host(before.as_ref(), &managers, port.number));
            Entrance::Port {
                port,
                host: host
                    .ok_or_else(|| Failure::Usage("give the address of the interface with --url".into()))?,
            }
        }
        (None, Some(domain)) => Entrance::Domain(domain),
        (None, None) => return Err(Failure::Usage("give --domain or --port".into())),
    };
    let has_port = |service: &Service| web::own_host(&service.spec.task.container).is_some();
    // The proxies must pin the key of a domain, and that of a port may have been replaced.
    let kept = before.as_ref().filter(|before| has_port(before) == args.port.is_some());
    match (kept, &entrance) {
        (Some(kept), Entrance::Domain(domain)) => change_domain(client, kept, domain).await?,
        (Some(_), Entrance::Port { .. }) => change_port(client, &entrance).await?,
        (None, _) => create(client, &entrance, before.as_ref()).await?,
    }
    let wait = Wait {
        is_new: kept.is_none(),
        before: kept.and_then(|service| service.update_status()),
        ..Wait::default()
    };
    progress::follow(client, SERVICE, &args.wait, wait).await?;
    match &entrance {
        Entrance::Domain(_) if !args.wait.detach => {
            domain::served::wait(client, &[SERVICE.to_owned()].into(), &[], args.wait.quiet).await;
        }
        Entrance::Port { port, host } if !args.wait.quiet => {
            output::note(&format!(
                "Every node serves HTTPS on port {}. The address in links is https://{host}",
                port.number
            ));
        }
        Entrance::Domain(_) | Entrance::Port { .. } => {}
    }
    if !args.wait.quiet {
        output::note("To let someone in, run: swarmctl ui invite NAME --role ROLE");
    }
    Ok(())
}

/// Fails for other users, who may not see the service.
async fn check_admin(client: &Client) -> Outcome {
    client.web_admin().get_sso(v1::GetSsoRequest {}).await?;
    Ok(())
}

async fn managers(client: &Client) -> Outcome<Vec<v1::Node>> {
    let nodes = client.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    Ok(nodes.into_iter().filter(|entry| entry.manager.is_some()).filter_map(|entry| entry.node).collect())
}

/// Keeps the former name, because another one would end all logins. That of a proxy also keeps its port.
fn default_host(before: Option<&Service>, managers: &[v1::Node], port: u16) -> Option<String> {
    let with_port = |name: &str| parse_url(&format!("{name}:{port}")).ok();
    if let Some(spec) = before.map(|service| &service.spec)
        && let Some(host) = web::own_host(&spec.task.container)
    {
        let is_direct = spec.endpoint.ports.iter().any(|old| host.ends_with(&format!(":{}", old.published)));
        return if is_direct { with_port(web::without_port(host)) } else { Some(host.to_owned()) };
    }
    let addresses =
        managers.iter().filter_map(|node| node.status.as_ref()?.addr.parse::<std::net::IpAddr>().ok());
    parse_url(&std::net::SocketAddr::new(addresses.min()?, port).to_string()).ok()
}

/// Returns the service; none while the interface is disabled.
async fn present(client: &Client) -> Outcome<Option<Service>> {
    let named = service::list(client).await?.into_iter().find(|one| one.spec.annotations.name == SERVICE);
    match named {
        Some(other) if !other.spec.task.container.is_web_interface() => Err(Failure::Refused(format!(
            "the service {SERVICE} does not run the web interface, which needs that name: roll it back, or remove it"
        ))),
        named => Ok(named),
    }
}

/// Keeps all other settings, such as a certificate that an admin has added for the same name.
async fn change_domain(client: &Client, before: &Service, domain: &Domain) -> Outcome {
    let mut domain = domain.clone();
    domain.rules.task_tls = before.spec.domains.iter().find_map(|old| old.rules.task_tls.clone());
    if domain.rules.task_tls.is_none() {
        let why = format!("the domain of {SERVICE} was removed by hand: run `swarmctl ui disable` first");
        return Err(Failure::Refused(why));
    }
    let edit = |spec: &mut ServiceSpec| {
        spec.certificates.retain(|name, _| *name == domain.name);
        spec.domains = vec![domain.clone()];
        Ok(())
    };
    service::change(client, SERVICE, service::Change::Edit(&edit)).await?;
    Ok(())
}

/// Keeps all other settings, such as the network of a proxy.
async fn change_port(client: &Client, entrance: &Entrance<'_>) -> Outcome {
    let new = spec(entrance).map_err(Failure::Refused)?;
    let edit = |spec: &mut ServiceSpec| {
        spec.endpoint.ports.clone_from(&new.endpoint.ports);
        PortSources::from_labels(&new.annotations.labels)?.store(spec);
        Arc::make_mut(&mut spec.task).container.args.clone_from(&new.task.container.args);
        Ok(())
    };
    service::change(client, SERVICE, service::Change::Edit(&edit)).await.map(drop)
}

/// Creates the service with a key of its own, because the ingress network would carry the cookies in clear.
async fn create(client: &Client, entrance: &Entrance<'_>, replaced: Option<&Service>) -> Outcome {
    let (pem, fingerprint) =
        self_signed(SERVICE).map_err(|e| Failure::Refused(format!("create a key: {e}")))?;
    let secret = DataSpec {
        annotations: Annotations { name: SECRET.into(), ..Annotations::default() },
        content: pem.into_bytes().into(),
        is_template: false,
    };
    let spec = match entrance {
        Entrance::Domain(domain) => {
            let pinned = format!("{},task-tls=sha256:{fingerprint}", domain.with_rules()).parse::<Domain>();
            pinned.map_err(|e| e.to_string()).and_then(|pinned| spec(&Entrance::Domain(&pinned)))
        }
        Entrance::Port { .. } => spec(entrance),
    };
    let spec = spec.map_err(Failure::Refused)?;
    let mut changes = Vec::from_iter(replaced.map(remove_service));
    changes.extend(remove_secret(client).await?);
    changes.extend([
        Change::CreateData(v1::CreateDataRequest {
            kind: v1::DataKind::Secret.into(),
            spec: Some((&secret).into()),
        }),
        Change::CreateService(v1::CreateServiceRequest { spec: Some((&spec).into()) }),
    ]);
    apply(client, changes).await
}

fn remove_service(service: &Service) -> Change {
    Change::RemoveService(v1::RemoveServiceRequest { reference: service.id.to_string() })
}

fn spec(entrance: &Entrance<'_>) -> Result<ServiceSpec, String> {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: CreateFlags,
    }
    // SELinux would keep the container from the daemon's program and sockets. The grace period is for running commands.
    let words = format!(
        "create --mode global --constraint node.role==manager --user 65534:65534 --cap-drop ALL --read-only \
         --security-opt no-new-privileges --security-opt label=disable --mount type=tmpfs,target=/tmp --limit-memory 2g \
         --restart-delay 1s --stop-grace-period 1m --secret {SECRET} --entrypoint {PROGRAM}"
    );
    let (flag, url) = match entrance {
        Entrance::Domain(domain) => (format!("--domain={}", domain.with_rules()), None),
        Entrance::Port { port, host } => {
            (format!("--publish={}", port.published), Some(format!("{URL_FLAG}{host}")))
        }
    };
    let words = words.split(' ').chain([flag.as_str(), IMAGE]).chain(ARGUMENTS).chain(url.as_deref());
    let line = Line::try_parse_from(words).map_err(|e| e.to_string())?;
    line.flags.spec(SERVICE, &[], &|_| None, &|name| Err(name.to_owned()))
}

/// Returns the removal of the service's key, if that exists. `service rm` leaves it behind.
async fn remove_secret(client: &Client) -> Outcome<Vec<Change>> {
    let kind = v1::DataKind::Secret.into();
    match client.control().get_data(v1::GetDataRequest { kind, reference: SECRET.into() }).await {
        Ok(_) => Ok(vec![Change::RemoveData(v1::RemoveDataRequest { kind, reference: SECRET.into() })]),
        Err(status) if status.code() == tonic::Code::NotFound => Ok(Vec::new()),
        Err(status) => Err(status.into()),
    }
}

/// Makes all changes or none.
async fn apply(client: &Client, changes: Vec<Change>) -> Outcome {
    let changes = changes.into_iter().map(|change| v1::ClusterChange { change: Some(change) }).collect();
    let answer = client.control().apply(v1::ApplyRequest { changes, ..Default::default() }).await?;
    client.warnings.print(&answer.into_inner().warnings);
    Ok(())
}

pub(super) async fn disable(client: &Client) -> Outcome {
    check_admin(client).await?;
    let Some(service) = present(client).await? else {
        output::line("The web interface is not enabled.");
        return Ok(());
    };
    let mut changes = vec![remove_service(&service)];
    changes.extend(remove_secret(client).await?);
    apply(client, changes).await?;
    output::line("The web interface is disabled, and all logins and invitations have ended.");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_is_a_whole_name_and_keeps_its_sources() {
        for text in ["*.example.com", "example.com/ui", "example.com:80", "a.example,redirect=b.example"] {
            assert!(parse_domain(text).is_err(), "{text}");
        }
        let domain = parse_domain("HTTPS://Ops.Example.com/,from=192.0.2.0/24").unwrap();
        let spec = spec(&Entrance::Domain(&domain)).unwrap();
        assert_eq!(spec.domains, [*domain]);
        assert_eq!(
            (spec.domains[0].name.as_str(), spec.domains[0].rules.sources.len()),
            ("ops.example.com", 1)
        );
        assert!(spec.task.container.is_web_interface() && !spec.task.container.needs_privileges());
    }

    #[test]
    fn a_port_has_its_sources_and_an_address_that_is_kept() {
        for text in ["http://a.example", "https://a.example/ui", "a.example:x", "https://", "user@a.example"]
        {
            assert!(parse_url(text).is_err(), "{text}");
        }
        assert!(parse_port("0").is_err() && parse_port("9443,from=x").is_err());
        let port = parse_port("9443,from=192.0.2.0/24").unwrap();
        for (url, next) in [
            ("HTTPS://Ops.example:443/", "ops.example"),
            ("ops.example:9443", "ops.example:9444"),
            ("https://[2001:db8::1]:9443", "[2001:db8::1]:9444"),
        ] {
            let spec = spec(&Entrance::Port { port: &port, host: parse_url(url).unwrap() }).unwrap();
            let sources = PortSources::from_labels(&spec.annotations.labels).unwrap();
            assert_eq!(sources.get(&spec.endpoint.ports[0]).unwrap().len(), 1);
            assert_eq!(default_host(Some(&Service { spec, ..Service::default() }), &[], 9444).unwrap(), next);
        }
    }
}
