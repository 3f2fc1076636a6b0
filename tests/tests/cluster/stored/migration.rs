//! Stacks that were deployed without a record get one, and continue where they were.

use swarm_proto::v1;
use swarm_tests::harness::{Cluster, eventually};
use swarm_types::cluster::version::Version;
use swarm_types::meta::STACK_LABEL;

use super::upgrade::swarmctl;
use super::{Recorded, no_task_was_touched, stopped_cluster};

async fn ok(cluster: &Cluster, words: &str) -> String {
    swarmctl(cluster, "m1", words).await.unwrap_or_else(|why| panic!("{words}: {why}"))
}

async fn until(cluster: &Cluster, words: &str, expected: &str) {
    eventually(words, async || {
        let shown = swarmctl(cluster, "m1", words).await?;
        (shown == expected).ok_or(format!("{shown}{}", swarmctl(cluster, "m1", "task ls --no-trunc").await?))
    })
    .await;
}

async fn has_value(cluster: &Cluster, service: &str, value: &str) -> bool {
    ok(cluster, &format!("service inspect --format {{{{.Spec.TaskTemplate.ContainerSpec.Env}}}} {service}"))
        .await
        .contains(value)
}

#[tokio::test]
async fn the_last_deploys_keep_their_results_and_can_be_undone() {
    for recorded in Recorded::with_deploys() {
        let (_lock, mut cluster) = stopped_cluster(&recorded).await;
        // The version stays, so the migration runs again after the restart.
        cluster.host("w1").executor.set_version(Version::PREVIOUS);
        for host in ["w1", "m1"] {
            let networks = cluster.host(host).executor.fake_networks();
            networks.change_status(|status| status.description.encryption = "kernel".into());
            cluster.host_mut(host).start().await;
        }
        cluster.all_ready(2).await;
        eventually("the leader has judged the deploys", async || {
            let shown = swarmctl(&cluster, "m1", "stack ls --format {{.Name}}={{.LastDeploy}}").await?;
            shown.starts_with("held=failed\npruned=succeeded\nshop=succeeded\nstep=failed\n").ok_or(shown)
        })
        .await;
        let history = "stack history --format json pruned";
        let migrated = ok(&cluster, history).await;
        assert!(migrated.contains(r#""Deploy":"2""#) && migrated.contains("-cron"), "{migrated}");
        assert_eq!(ok(&cluster, "config ls --format {{.Name}}").await, "settings\n");
        refuses_a_forged_config(&cluster).await;
        cluster.host_mut("m1").stop().await;
        cluster.host_mut("m1").start().await;
        cluster.all_ready(2).await;
        assert_eq!(ok(&cluster, history).await, migrated);
        no_task_was_touched(&cluster, &recorded).await;

        ok(&cluster, "stack rollback -d pruned").await;
        let cron = ok(&cluster, "service inspect pruned_cron").await;
        assert!(cron.contains("pruned_token") && has_value(&cluster, "pruned_web", "V=a").await, "{cron}");
        until(&cluster, "stack services --format {{.Replicas}} pruned", "1/1\n1/1\n").await;
        for (stack, service) in [("step", "step_web"), ("held", "held_api")] {
            ok(&cluster, &format!("stack rollback -d {stack}")).await;
            assert!(has_value(&cluster, service, "V=a").await, "{stack}");
        }
        // Without a record, nothing shows a deploy that only added a service and was undone.
        let states = ok(&cluster, "stack ls --format {{.Name}}={{.LastDeploy}}").await;
        let again = swarmctl(&cluster, "m1", "stack rollback undone").await;
        match states.contains("undone=undone") {
            true => assert!(again.unwrap().contains("already rolled back")),
            false => assert!(again.unwrap_err().contains("deployed only once")),
        }
        ok(&cluster, "service update -d --update-delay 0s slow").await;
        until(&cluster, "service inspect --format {{.Rollout.State}} slow", "succeeded\n").await;
    }
}

/// The next leader would take it for the removals of a deploy.
async fn refuses_a_forged_config(cluster: &Cluster) {
    let labels = [(STACK_LABEL.into(), "docker".into())].into();
    let annotations = Some(v1::Annotations { name: "docker.removed".into(), labels });
    let spec = Some(v1::DataSpec { annotations, content: "x".into(), template: false });
    let request = v1::CreateDataRequest { kind: v1::DataKind::Config.into(), spec };
    let refusal = cluster.any().control().create_data(request).await.unwrap_err();
    assert!(refusal.message().contains("is reserved"), "{refusal}");
}
