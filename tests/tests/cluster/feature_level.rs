//! The command that raises the feature level warns of it, through any manager and with either client. No other command does.

use swarm_proto::level::raise_warning;
use swarm_tests::harness::{Cluster, patient};

use crate::rights::{remote, user};

/// Runs `swarmctl` against a follower. Returns its standard output and its standard error.
async fn swarmctl(cluster: &Cluster, words: &str) -> (String, String) {
    let config = tempfile::tempdir().unwrap();
    let mut command = tokio::process::Command::new(crate::stacks::swarmctl());
    command.arg(format!("--host=unix://{}", cluster.host(&cluster.follower().await).socket().display()));
    let output =
        command.args(words.split(' ')).env("SWARM_CONFIG_DIR", config.path()).output().await.unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap()).into()
}

#[tokio::test]
async fn swarmctl_warns_in_the_dry_run_and_when_the_level_rises() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let warning = format!("Warning: {}\n", raise_warning(5));
    let (_, err) = swarmctl(&cluster, "service create -d --no-resolve-image --name web web:1").await;
    assert!(!err.contains("feature level"), "{err}");
    let dry_run = "service update --dry-run --restart-max-delay 1m web";
    let (_, err) = swarmctl(&cluster, dry_run).await;
    assert!(err.contains(&warning), "{err}");
    assert_eq!(swarmctl(&cluster, "update --rebalance auto").await, ("Swarm updated.\n".into(), warning));
    for words in ["update --restart-max-delay 2m", dry_run] {
        let (_, err) = swarmctl(&cluster, words).await;
        assert!(!err.contains("feature level"), "{words}: {err}");
    }
}

#[tokio::test]
async fn a_docker_client_is_warned_of_the_first_service_of_a_limited_user() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let (credentials, follower) = (user(&cluster, "operator,stack=shop").await, cluster.follower().await);
    for (name, is_warned) in [("shop_web", true), ("shop_db", false)] {
        let spec = serde_json::json!({
            "Name": name,
            "Labels": {"com.docker.stack.namespace": "shop"},
            "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
        });
        let response =
            remote(&cluster, &follower, &credentials, "POST /services/create", &spec.to_string()).await;
        assert!(response.starts_with("HTTP/1.1 201"), "{response}");
        assert_eq!(response.contains(&raise_warning(4)), is_warned, "{response}");
    }
}
