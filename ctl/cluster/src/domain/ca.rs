//! `swarmctl domain ca`: prints the certificate of the cluster's authority.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::GetClusterRequest;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A machine that trusts this certificate accepts all certificates issued by this cluster: import it only on\n\
             your own machines.\n\
             \n\
             Example:\n\
             \x20 swarmctl domain ca > ca.pem && curl --cacert ca.pem https://app.example.com"
)]
pub struct Args {}

pub(crate) async fn run(_: Args, client: &Client) -> Outcome {
    let cluster = client.control().get_cluster(GetClusterRequest {}).await?.into_inner().cluster;
    let cluster = cluster.unwrap_or_default();
    // While the authority changes, both are needed.
    let next = cluster.next_root.unwrap_or_default().cert_pem;
    output::text(&(cluster.root_cert_pem + &next));
    Ok(())
}
