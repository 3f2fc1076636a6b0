//! The first deploy of a stack that orders its start by restarts.

use std::time::Duration;

use swarm_proto::v1;
use swarm_tests::harness::eventually;
use swarm_worker_agent::fake::Script;

use super::{Stack, cluster};

const FILE: &str = "
x-deploy: &deploy {update_config: {monitor: 1s}, restart_policy: {delay: 20ms}}
services:
  db: {image: 'db:1', deploy: *deploy}
  api: {image: 'api:1', deploy: *deploy}
  web: {image: 'web:1', depends_on: [api], deploy: *deploy}
";

#[tokio::test]
async fn a_service_may_exit_while_another_one_starts() {
    let cluster = cluster().await;
    let script = |image: &str, script: Script| {
        cluster.hosts.iter().for_each(|host| host.executor.script(image, script.clone()));
    };
    script("db:1", Script { prepare_takes: Duration::from_secs(3600), ..Script::default() });
    script("api:1", Script { exits: Some((Duration::ZERO, 1)), ..Script::default() });
    let (mut stack, mut other) = (Stack::new(&cluster, "shop".into()), Stack::new(&cluster, "shop".into()));
    let recover = async {
        eventually("the API has exited far more often than three times", || async {
            let list = cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await.unwrap();
            let tasks = list.into_inner().tasks.into_iter().map(swarm_types::task::Task::try_from);
            let most = tasks.map(|task| task.unwrap().attempt.count).max();
            if most >= Some(20) { Ok(()) } else { Err(format!("{most:?}")) }
        })
        .await;
        script("api:1", Script::default());
        eventually("the API runs", || async {
            let mut reader = Stack::new(&cluster, "shop".into());
            let state = reader.run("service inspect -f {{.Rollout.State}} shop_api").await?;
            if state.trim() == "succeeded" { Ok(()) } else { Err(state) }
        })
        .await;
        // This ends the start of the database.
        other.run("service scale -d shop_db=0").await.unwrap();
    };
    let (deployed, ()) = tokio::join!(stack.deploy(FILE, "--quiet"), recover);
    stack.expect(deployed.is_ok(), "the deploy succeeds");
}

#[tokio::test]
async fn a_service_that_keeps_exiting_still_fails_the_deploy() {
    let cluster = cluster().await;
    for host in &cluster.hosts {
        host.executor.script("api:1", Script { exits: Some((Duration::ZERO, 1)), ..Script::default() });
    }
    let mut stack = Stack::new(&cluster, "shop".into());
    let text = stack.deploy(FILE, "--quiet").await.unwrap_err();
    stack.expect(text.contains("shop_api.1"), "the error names the service");
}
