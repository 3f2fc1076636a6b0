//! Reads and changes the settings of the cluster.

use swarm_ctl_base::client::{Client, UPDATE_TRIES};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{self, GetClusterRequest, UpdateClusterRequest};
use swarm_types::cluster::ClusterSpec;

/// Returns the settings of the cluster.
pub async fn read(client: &Client) -> Outcome<ClusterSpec> {
    let cluster = client.control().get_cluster(GetClusterRequest {}).await?.into_inner().cluster;
    Ok(ClusterSpec::try_from(cluster.and_then(|cluster| cluster.spec).unwrap_or_default())?)
}

/// Changes the settings of the cluster.
pub async fn change(client: &Client, change: impl Fn(&mut ClusterSpec)) -> Outcome {
    let request = |spec: Option<v1::ClusterSpec>| {
        let missing = Malformed { field: "cluster.spec".into(), problem: "missing".into() };
        let mut spec = ClusterSpec::try_from(spec.ok_or(missing)?)?;
        change(&mut spec);
        swarm_types::valid::cluster(&spec)?;
        Ok(UpdateClusterRequest { spec: Some((&spec).into()), ..UpdateClusterRequest::default() })
    };
    update(client, request).await
}

/// Sends the request that `request` makes of the cluster's settings. Retries if the cluster was changed meanwhile, which
/// managers do too.
pub async fn update(
    client: &Client,
    request: impl Fn(Option<v1::ClusterSpec>) -> Outcome<UpdateClusterRequest>,
) -> Outcome {
    let mut control = client.control();
    let mut tries = 0;
    loop {
        tries += 1;
        let cluster =
            control.get_cluster(GetClusterRequest {}).await?.into_inner().cluster.unwrap_or_default();
        let version = cluster.meta.unwrap_or_default().version;
        let request = UpdateClusterRequest { version, ..request(cluster.spec.clone())? };
        match control.update_cluster(request).await.map_err(Failure::from) {
            Ok(_) => return Ok(()),
            Err(Failure::Stale(_)) if tries < UPDATE_TRIES => {}
            Err(failure) => return Err(failure),
        }
    }
}
