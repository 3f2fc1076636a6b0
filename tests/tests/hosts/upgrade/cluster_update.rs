//! `swarmctl update` with the client of a release.

use swarm_proto::v1::GetClusterRequest;
use swarm_tests::harness::Control;
use swarm_tests::harness::wire::local_channel;
use swarm_tests::hosts::{Hosts, until};

/// Changes settings of the cluster through m1.
///
/// Managers write to the cluster too, for example after each attempt to get a certificate, and 80a0fc7 and 207b6d1 leave
/// the resulting conflict to the user. The command is repeated only if the version shows that there was such a write.
pub(super) fn update_cluster(h: &Hosts, flags: &str) {
    let line = format!("update {flags}");
    until(&format!("`{line}` meets no other write"), || {
        let before = version(h);
        let result = h.ctl("m1", &line);
        if result.code != 0 {
            assert!(result.err.contains("update out of sequence"), "{line}\n{result}");
            assert!(version(h) > before, "{line}: the cluster still has version {before}\n{result}");
        }
        result.code == 0
    });
}

fn version(h: &Hosts) -> u64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let response = runtime.block_on(async {
        Control::new(local_channel(h.cluster.socket("m1"))).get_cluster(GetClusterRequest {}).await
    });
    response.unwrap().into_inner().cluster.unwrap().meta.unwrap().version
}
