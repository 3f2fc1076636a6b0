//! `swarmctl ui enable` and `ui disable`: create and remove the service of the web interface.

use clap::Parser;
use swarm_identity::server_certificate::self_signed;
use swarm_proto::v1::{self, cluster_change::Change};
use swarm_types::data::DataSpec;
use swarm_types::domain::Domain;
use swarm_types::meta::Annotations;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::web::{IMAGE, PROGRAM, SERVICE};

use super::serve::{PORT, SECRET};
use crate::client::Client;
use crate::command::{domain, service};
use crate::error::{Failure, Outcome};
use crate::flags::create::CreateFlags;
use crate::progress::{self, Wait, WaitFlags};
use crate::{level, output};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Runs the service swarmd-ui on all managers. Nobody has access until you invite them.\n\
                        \n\
                        Examples:\n\
                        \x20 swarmctl ui enable --domain ops.example.com\n\
                        \x20 swarmctl ui enable --domain ops.example.com,from=203.0.113.0/24"
)]
pub(crate) struct Args {
    /// Host name of the interface, with options as in `service create`, such as from=SUBNET
    #[arg(long, value_name = "NAME[,OPTION…]", value_parser = parse_domain)]
    domain: Box<Domain>,
    #[command(flatten)]
    wait: WaitFlags,
}

fn parse_domain(text: &str) -> Result<Box<Domain>, String> {
    let mut domain = text.parse::<Domain>().map_err(|e| e.to_string())?;
    if domain.name.starts_with('*') || !domain.path.is_empty() || domain.port != 0 {
        return Err("the interface needs a host name of its own, without a wildcard, path or port".into());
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
    check_managers(client).await?;
    let before = present(client).await?;
    match &before {
        Some(before) => change_domain(client, before, &args.domain).await?,
        None => create(client, &args.domain).await?,
    }
    let wait = Wait {
        is_new: before.is_none(),
        before: before.and_then(|service| service.update_status),
        ..Wait::default()
    };
    progress::follow(client, SERVICE, &args.wait, wait).await?;
    if !args.wait.detach {
        domain::served::wait(client, &[SERVICE.to_owned()].into(), &[], args.wait.quiet).await;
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

/// Fails unless all managers can run the service. It is no stored setting that they would check.
async fn check_managers(client: &Client) -> Outcome {
    let nodes = client.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    let mut managers =
        nodes.into_iter().filter(|entry| entry.manager.is_some()).filter_map(|entry| entry.node?.description);
    match managers.find(|one| !one.engine_version.is_empty() && one.container_level < swarm_types::web::LEVEL)
    {
        Some(old) => Err(Failure::Refused(format!(
            "manager {} runs swarmd {}, which cannot serve the web interface: {}",
            old.hostname,
            old.engine_version,
            level::UPGRADE_MANAGERS
        ))),
        None => Ok(()),
    }
}

/// Returns the service; none while the interface is disabled.
async fn present(client: &Client) -> Outcome<Option<Service>> {
    let named = service::list(client).await?.into_iter().find(|one| one.spec.annotations.name == SERVICE);
    match named {
        Some(other) if !other.spec.task.container.is_web_interface() => Err(Failure::Refused(format!(
            "the service {SERVICE} does not run the web interface, which needs that name: remove it first"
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
    if before.spec.domains.iter().any(|old| old.name != domain.name) {
        output::warnings(&["all logins and invitations have ended with the former name".to_owned()]);
    }
    Ok(())
}

/// Creates the service with a key of its own for the proxies, because the ingress network would carry the cookies in clear.
async fn create(client: &Client, domain: &Domain) -> Outcome {
    let (pem, fingerprint) =
        self_signed(SERVICE).map_err(|e| Failure::Refused(format!("create a key: {e}")))?;
    let secret = DataSpec {
        annotations: Annotations { name: SECRET.into(), ..Annotations::default() },
        content: pem.into_bytes().into(),
        is_template: false,
    };
    let spec =
        spec(&format!("{},task-tls=sha256:{fingerprint}", domain.with_rules())).map_err(Failure::Refused)?;
    let mut changes = remove_secret(client).await?;
    changes.extend([
        Change::CreateData(v1::CreateDataRequest {
            kind: v1::DataKind::Secret.into(),
            spec: Some((&secret).into()),
        }),
        Change::CreateService(v1::CreateServiceRequest { spec: Some((&spec).into()) }),
    ]);
    apply(client, changes).await
}

fn spec(domain: &str) -> Result<ServiceSpec, String> {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: CreateFlags,
    }
    // SELinux would keep the container from the daemon's program and sockets. The grace period is for running commands.
    let words = format!(
        "create --mode global --constraint node.role==manager --user 65534:65534 --cap-drop ALL --read-only \
         --security-opt no-new-privileges --security-opt label=disable --mount type=tmpfs,target=/tmp --limit-memory 2g \
         --restart-delay 1s --stop-grace-period 1m --secret {SECRET} --entrypoint {PROGRAM} --domain"
    );
    let words = words.split(' ').chain([domain, IMAGE, "ui", "serve"]);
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
    let mut changes =
        vec![Change::RemoveService(v1::RemoveServiceRequest { reference: service.id.to_string() })];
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
        let spec = spec(&domain.with_rules()).unwrap();
        assert_eq!(spec.domains, [*domain]);
        assert_eq!(
            (spec.domains[0].name.as_str(), spec.domains[0].rules.sources.len()),
            ("ops.example.com", 1)
        );
        assert!(spec.task.container.is_web_interface() && !spec.task.container.needs_privileges());
    }
}
