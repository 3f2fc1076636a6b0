//! `swarmctl ca`: shows the certificate of the cluster's authority, or replaces the authority.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::{Context, Contexts, Globals};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, text_file};
use swarm_ctl_cluster::settings;
use swarm_ctl_flags::duration;
use swarm_identity::credentials::Credentials;
use swarm_proto::v1::{
    Cluster, GetClusterRequest, IssueAdminCertificateRequest, ListNodesRequest, UpdateClusterRequest,
};
use swarm_sys::error::chain;

use crate::admin_cert;

/// Interval in which the nodes' progress is read.
const PAUSE: Duration = Duration::from_millis(300);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Nodes and admins verify managers with this certificate. After --rotate, admins need new\n\
                  certificates: swarmctl admin-cert. Nodes renew theirs automatically; the command waits for those that are down.\n\
                  \n\
                  Example: swarmctl ca --rotate"
)]
pub struct Args {
    /// Rotate the CA and the certificates of all nodes
    #[arg(long)]
    rotate: bool,
    /// Validity period of node certificates from now on, at least 1h
    #[arg(long, value_name = "DURATION", requires = "rotate", value_parser = duration::parse)]
    cert_expiry: Option<Duration>,
    /// Exit without waiting for the nodes
    #[arg(short, long)]
    detach: bool,
    /// Wait without showing progress
    #[arg(short, long)]
    quiet: bool,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let mut client = Client::connect(globals).await?;
    if args.rotate {
        if let Some(expiry) = args.cert_expiry {
            settings::change(&client, |spec| spec.cert_expiry = expiry).await?;
        }
        let request = UpdateClusterRequest { rotate_root: true, ..UpdateClusterRequest::default() };
        client.control().update_cluster(request).await?;
        renew_own(globals, &client).await?;
        if args.detach {
            return Ok(());
        }
        // With the new certificate, so that the way to the managers stays open.
        client = Client::connect(globals).await?;
        wait(&client, args.quiet).await?;
        // The certificate from above came with both authorities, and the former one must not be trusted any more.
        renew_own(globals, &client).await?;
    }
    output::text(&cluster(&client).await?.root_cert_pem);
    Ok(())
}

async fn cluster(client: &Client) -> Outcome<Cluster> {
    let answer = client.control().get_cluster(GetClusterRequest {}).await?.into_inner();
    answer.cluster.ok_or_else(|| Failure::Refused("the manager's response contains no cluster".into()))
}

/// Waits until all nodes trust the next authority. Names those that are missing when they change.
async fn wait(client: &Client, quiet: bool) -> Outcome {
    let mut before = Vec::new();
    while let Some(next) = cluster(client).await?.next_root {
        let nodes = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
        let nodes = nodes.into_iter().filter_map(|entry| entry.node);
        let missing = nodes.filter(|node| !next.trusted_by.contains(&node.id));
        let missing: Vec<String> = missing
            .map(|node| match node.description.map(|about| about.hostname) {
                Some(name) if !name.is_empty() => name,
                _ => node.id,
            })
            .collect();
        if !quiet && missing != before && !missing.is_empty() {
            output::note(&format!("waiting for new certificates of {}", missing.join(", ")));
        }
        before = missing;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Replaces the certificate in the current context, which would become invalid with the old authority.
async fn renew_own(globals: &Globals, client: &Client) -> Outcome {
    let files = globals.target()?.credentials;
    let contexts = Contexts::open()?;
    let is_used = |context: &Context| context.credentials.iter().eq(&files) && !files.is_empty();
    let Some(context) = contexts.list()?.into_iter().find(is_used) else { return Ok(()) };
    let file = &files[0];
    let own = Credentials::from_pem(&text_file::read(file)?).and_then(|own| own.identity());
    let own = own.map_err(|e| Failure::Refused(format!("read {}: {}", file.display(), chain(&e))))?;
    let request = IssueAdminCertificateRequest { name: own.node.to_string(), ..Default::default() };
    let (credentials, _) = admin_cert::issue(request, client).await?;
    contexts.write(context, Some(&credentials.to_pem()))
}
