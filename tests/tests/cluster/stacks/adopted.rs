//! The unchanged file of a stack that was adopted from Docker.

use swarm_proto::v1;

use super::{Stack, cluster};

const FILE: &str = "
services:
  proxy:
    image: 'proxy:1'
    volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']
    deploy: {update_config: {monitor: 50ms}}
";

#[tokio::test]
async fn only_an_adopted_stack_gets_the_daemons_socket_for_dockers() {
    let cluster = cluster().await;
    swarm_tests::harness::eventually("the stack is recorded", || async {
        let mut control = cluster.any().control();
        let stored =
            control.get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner().cluster.unwrap();
        let adoption = Some(v1::Adoption { stacks: vec!["front".into()], ..v1::Adoption::default() });
        let spec = stored.spec.map(|spec| v1::ClusterSpec { adoption, ..spec });
        let request =
            v1::UpdateClusterRequest { version: stored.meta.unwrap().version, spec, ..Default::default() };
        control.update_cluster(request).await.map_err(|status| status.to_string())
    })
    .await;
    for (name, socket) in [("front", "/run/swarmd.sock"), ("other", "/var/run/docker.sock")] {
        let mut stack = Stack::new(&cluster, name.into());
        stack.deploy(FILE, "--quiet").await.unwrap();
        assert_eq!(stack.stored().await[0].spec.task.container.mounts[0].source, socket);
        let again = stack.deploy(FILE, "--prune").await.unwrap();
        stack.expect(again.contains("is up to date"), "the same file changes nothing");
    }
}
