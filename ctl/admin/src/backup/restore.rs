//! `swarmctl restore`: brings one object of a backup back into a living cluster. No other object changes.

use std::path::PathBuf;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::data;
use swarm_ctl_cluster::progress::{self, Wait, WaitFlags};
use swarm_proto::v1::cluster_change::Change;
use swarm_proto::v1::object::Object;
use swarm_proto::v1::{self, DataKind};

use super::contents::Contents;
use super::source::{self, KeyFlag};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl restore service web --from cluster.swb\n\
             \x20 swarmctl restore service web --from cluster.swb --replace     # `service rollback web` undoes this\n\
             \x20 swarmctl restore secret db-password --from cluster.swb --key backup.key\n\
             \n\
             To restore a lost cluster: swarmctl init --restore cluster.swb")]
pub struct Args {
    /// service, network, secret or config
    #[arg(value_parser = ["service", "network", "secret", "config"])]
    kind: String,
    name: String,
    /// Backup to restore from: a file, a backup target to use its newest backup, or - for standard input
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    #[command(flatten)]
    key: KeyFlag,
    /// Replace the existing service, secret or config with this name
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    wait: WaitFlags,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let file = source::read(&args.from, &args.key, globals).await?;
    let about = source::about(&args.from, &file)?;
    let keys = args.key.keys(&about, Some(globals)).await?;
    let (_, contents) = Contents::read(&args.from, &file, &keys)?;
    let client = Client::connect(globals).await?;
    match args.kind.as_str() {
        "service" => Box::pin(service(&args, &contents, &client)).await,
        "network" => {
            let spec = contents.network(&args.name).ok_or_else(|| missing(&args, &contents))?;
            let request = v1::CreateNetworkRequest { spec: Some(spec) };
            let answer = client.control().create_network(request).await?.into_inner();
            output::line(&answer.network_id);
            output::warnings(&answer.warnings);
            Ok(())
        }
        kind => data(&args, kind, &contents, &client).await,
    }
}

async fn service(args: &Args, contents: &Contents, client: &Client) -> Outcome {
    let saved = contents.service(&args.name).ok_or_else(|| missing(args, contents))?;
    let spec = saved.spec.clone().unwrap_or_default();
    let present = client.control().list_networks(v1::ListNetworksRequest {}).await?.into_inner().networks;
    let spec = contents.with_present_networks(spec, &present).map_err(|network| {
        Failure::Refused(format!(
            "service {} needs network {network}, which does not exist: restore it first with `swarmctl restore network \
             {network} --from {}`",
            args.name,
            args.from.display()
        ))
    })?;
    let name = spec.annotations.as_ref().map(|a| a.name.clone()).unwrap_or_default();
    let mut control = client.control();
    let (is_new, warnings) = match Box::pin(create(client, &name, spec.clone(), saved)).await {
        Err(status) if status.code() == tonic::Code::AlreadyExists && args.replace => {
            let known = control.get_service(v1::GetServiceRequest { reference: name.clone() }).await?;
            let known = known.into_inner().entry.and_then(|entry| entry.service).unwrap_or_default();
            let version = known.meta.unwrap_or_default().version;
            let request = v1::UpdateServiceRequest {
                service_id: known.id,
                version,
                spec: Some(spec),
                rollback: false,
                rollback_to: 0,
                rollback_to_good: false,
                start_empty: false,
            };
            let warnings = match with_safeguards(Change::UpdateService(request.clone()), &name, saved) {
                Some(request) => control.apply(request).await?.into_inner().warnings,
                None => control.update_service(request).await?.into_inner().warnings,
            };
            (false, warnings)
        }
        Err(status) if status.code() == tonic::Code::AlreadyExists => return Err(there(&status)),
        Err(status) if status.code() == tonic::Code::NotFound => return Err(needed(args, &status)),
        answer => (true, answer?),
    };
    output::line(&name);
    output::warnings(&warnings);
    progress::follow(client, &name, &args.wait, Wait { is_new, ..Wait::default() }).await
}

/// Creates a service with the restrictions that it had, and returns the warnings.
async fn create(
    client: &Client,
    name: &str,
    spec: v1::ServiceSpec,
    saved: &v1::Service,
) -> Result<Vec<String>, tonic::Status> {
    let create = v1::CreateServiceRequest { spec: Some(spec) };
    Ok(match with_safeguards(Change::CreateService(create.clone()), name, saved) {
        Some(request) => client.control().apply(request).await?.into_inner().warnings,
        None => client.control().create_service(create).await?.into_inner().warnings,
    })
}

/// Returns the request that makes a change and restores the safeguards of the service; none if it had no safeguards.
fn with_safeguards(change: Change, name: &str, saved: &v1::Service) -> Option<v1::ApplyRequest> {
    Some(v1::ApplyRequest {
        changes: vec![v1::ClusterChange { change: Some(change) }],
        safeguards: [(name.to_owned(), safeguards(saved)?)].into(),
        ..v1::ApplyRequest::default()
    })
}

/// Returns the restrictions of a service that are not in its spec, if it has any.
fn safeguards(saved: &v1::Service) -> Option<v1::ServiceSafeguards> {
    let safeguards =
        v1::ServiceSafeguards { stack_scoped: saved.stack_scoped, login_routes: saved.login_routes.clone() };
    (safeguards != v1::ServiceSafeguards::default()).then_some(safeguards)
}

async fn data(args: &Args, kind: &str, contents: &Contents, client: &Client) -> Outcome {
    let of = if kind == "secret" { DataKind::Secret } else { DataKind::Config };
    let spec = contents.data(of, &args.name).ok_or_else(|| missing(args, contents))?;
    let mut control = client.control();
    let request = v1::CreateDataRequest { kind: of.into(), spec: Some(spec.clone()) };
    match control.create_data(request).await {
        Err(status) if status.code() == tonic::Code::AlreadyExists && args.replace => {
            let request = v1::GetDataRequest { kind: of.into(), reference: args.name.clone() };
            let entry = control.get_data(request).await?.into_inner().entry.unwrap_or_default();
            let present = entry.object.and_then(|object| object.spec).unwrap_or_default();
            let request = change(of, present, spec).map_err(Failure::Refused)?;
            output::line(&data::update::send(client, request).await?.id);
        }
        Err(status) if status.code() == tonic::Code::AlreadyExists => return Err(there(&status)),
        answer => output::line(&answer?.into_inner().id),
    }
    Ok(())
}

/// Returns the request that makes a secret or config what it was.
fn change(kind: DataKind, present: v1::DataSpec, was: v1::DataSpec) -> Result<v1::UpdateDataRequest, String> {
    let annotations = was.annotations.unwrap_or_default();
    if present.template != was.template {
        return Err(format!(
            "{} has a different --template-driver than in the backup, and the driver cannot be changed: remove it first",
            annotations.name
        ));
    }
    let labels = present.annotations.unwrap_or_default().labels.into_keys();
    Ok(v1::UpdateDataRequest {
        kind: kind.into(),
        content: Some(was.content),
        remove_labels: labels.filter(|label| !annotations.labels.contains_key(label)).collect(),
        put_labels: annotations.labels,
        reference: annotations.name,
    })
}

/// Returns the error for an object of that name that exists.
fn there(status: &tonic::Status) -> Failure {
    Failure::Refused(format!(
        "{}: use --replace to overwrite it with the version in the backup",
        status.message()
    ))
}

/// Returns the error for a service that needs a secret or config that does not exist.
fn needed(args: &Args, status: &tonic::Status) -> Failure {
    Failure::Refused(format!(
        "{}: restore it first, for example with `swarmctl restore secret NAME --from {}`",
        status.message(),
        args.from.display()
    ))
}

/// Returns the error for an object that is not in the backup, with the names of those that are.
fn missing(args: &Args, contents: &Contents) -> Failure {
    let names = contents.names(&format!("{}s", args.kind));
    let there = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    Failure::NotFound(format!("the backup has no {} {}; available: {there}", args.kind, args.name))
}

fn is_called(annotations: Option<&v1::Annotations>, name: &str) -> bool {
    annotations.is_some_and(|a| a.name == name)
}

impl Contents {
    fn service(&self, name: &str) -> Option<&v1::Service> {
        self.objects.iter().find_map(|object| match object {
            Object::Service(service) if is_called(service.spec.as_ref()?.annotations.as_ref(), name) => {
                let service: &v1::Service = service;
                Some(service)
            }
            _ => None,
        })
    }

    fn network(&self, name: &str) -> Option<v1::NetworkSpec> {
        let mut specs = self.networks().filter_map(|network| network.spec.as_ref());
        specs.find(|spec| is_called(spec.annotations.as_ref(), name)).cloned()
    }

    fn networks(&self) -> impl Iterator<Item = &v1::Network> {
        self.objects.iter().filter_map(|object| match object {
            Object::Network(network) => Some(network),
            _ => None,
        })
    }

    fn data(&self, kind: DataKind, name: &str) -> Option<v1::DataSpec> {
        let mut specs = self.objects.iter().filter_map(|object| match object {
            Object::Data(data) if data.kind == i32::from(kind) && !data.superseded => data.spec.as_ref(),
            _ => None,
        });
        specs.find(|spec| is_called(spec.annotations.as_ref(), name)).cloned()
    }

    /// Replaces the ids of networks that are not present by those of the present networks of the same names. Fails with
    /// the name of one that does not exist.
    fn with_present_networks(
        &self,
        mut spec: v1::ServiceSpec,
        present: &[v1::Network],
    ) -> Result<v1::ServiceSpec, String> {
        let attachments = spec.task.iter_mut().flat_map(|task| task.networks.iter_mut());
        for attachment in attachments.filter(|a| present.iter().all(|network| network.id != a.network_id)) {
            let known = self.networks().find(|network| network.id == attachment.network_id);
            let name =
                known.and_then(|network| Some(network.spec.as_ref()?.annotations.as_ref()?.name.clone()));
            let name = name.unwrap_or_else(|| attachment.network_id.clone());
            let same_name = |network: &&v1::Network| {
                is_called(network.spec.as_ref().and_then(|spec| spec.annotations.as_ref()), &name)
            };
            attachment.network_id = present.iter().find(same_name).ok_or(name.clone())?.id.clone();
        }
        Ok(spec)
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::network::{AttachmentSpec, Network};
    use swarm_types::service::Service;
    use swarm_types::testing;

    use super::*;
    use crate::backup::contents::tests::contents;

    #[test]
    fn a_service_finds_its_networks_by_name() {
        let attachment = AttachmentSpec { network: "net-old".into(), ..AttachmentSpec::default() };
        let spec = testing::service("web").with(|_, task| task.networks = vec![attachment]).build();
        let contents = contents(Service { id: "s".into(), spec, ..Service::default() });
        let web = || contents.service("web").unwrap().spec.clone().unwrap();
        let network = |id: &str, name: &str| {
            let mut network = Network { id: id.into(), ..Network::default() };
            network.spec.annotations.name = name.into();
            v1::Network::from(&network)
        };
        let used = |present: &[v1::Network]| {
            let spec = contents.with_present_networks(web(), present)?;
            Ok(spec.task.unwrap().networks[0].network_id.clone())
        };
        assert_eq!(used(&[network("net-old", "renamed"), network("x", "front")]), Ok("net-old".into()));
        assert_eq!(used(&[network("back", "back"), network("net-new", "front")]), Ok("net-new".into()));
        assert_eq!(used(&[network("back", "back")]), Err("front".to_owned()));
        assert!(contents.service("db").is_none() && contents.network("front").is_some());
        assert!(contents.data(DataKind::Secret, "password").is_some());
        assert!(contents.data(DataKind::Config, "password").is_none());
    }

    #[test]
    fn a_service_is_restored_with_its_safeguards() {
        let plain = Service { id: "s".into(), spec: testing::service("web").build(), ..Service::default() };
        let restored = |service: Service| safeguards(contents(service).service("web").unwrap());
        assert_eq!(restored(plain.clone()), None);
        assert!(restored(Service { is_stack_scoped: true, ..plain.clone() }).unwrap().stack_scoped);
        let route = swarm_types::service::LoginRoute { service: "auth".into(), path: "/auth".into() };
        let site = Service { login_routes: [("home.test/auth".to_owned(), route)].into(), ..plain };
        assert_eq!(restored(site).unwrap().login_routes["home.test/auth"].service, "auth");
    }
}
