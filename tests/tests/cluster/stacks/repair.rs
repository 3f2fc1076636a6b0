//! `stack rollback` after several deploys and commands, with the parts that the stack model leaves out: removals and messages.

use swarm_types::service::Mode;

use super::{Stack, cluster, is_rolled_back};

/// Returns a stack with `api`, its config, and a second service.
fn file(release: u32, name: &str, image: &str) -> String {
    format!(
        "x-deploy: &deploy {{update_config: {{monitor: 50ms}}, restart_policy: {{delay: 20ms}}}}\n\
         services:\n  api: {{image: 'api:{release}', configs: [c{release}], secrets: [key], deploy: *deploy}}\n  \
         {name}: {{image: '{image}', deploy: *deploy}}\n\
         configs: {{c{release}: {{content: text}}}}\nsecrets: {{key: {{environment: CONTENT_0}}}}\n"
    )
}

#[tokio::test]
async fn the_advised_rollback_undoes_all_failed_deploys_with_their_removals() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    stack.deploy(&file(1, "web", "web:1"), "--prune").await.unwrap();
    let good = stack.services().await;
    for release in 2..5 {
        let text = stack.deploy(&file(release, "renamed", "broken:1"), "--prune").await.unwrap_err();
        let is_advised =
            text.ends_with("Undo: swarmctl stack rollback shop\n") && text.matches("Undo").count() == 1;
        stack.expect(is_advised, "a failed deploy advises `stack rollback`");
    }
    stack.roll_back().await.unwrap();
    stack.expect_services(&good, "the first file runs").await;
    stack.run("service restart shop_api").await.unwrap();
    let again = stack.roll_back().await;
    stack.expect(is_rolled_back(&again), "a second rollback finds it done");
}

#[tokio::test]
async fn a_rollback_keeps_the_scale_and_rotations_and_loses_no_other_change() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    for release in [1, 2] {
        stack.deploy(&file(release, "web", "web:1"), "--prune").await.unwrap();
    }
    stack.run("service update --label-add owner=ann shop_api").await.unwrap();
    let refusal = stack.roll_back().await.unwrap_err();
    stack.run(refusal.split('`').nth(1).unwrap().trim_start_matches("swarmctl ")).await.unwrap();
    // More changes than the history has versions.
    for replicas in [1, 2].repeat(11) {
        stack.run(&format!("service scale -d shop_api={replicas}")).await.unwrap();
    }
    stack.run("service restart shop_api").await.unwrap();
    stack.run("secret update shop_key stack.yaml").await.unwrap();
    let api = async |stack: &Stack<'_>| {
        let spec = stack
            .stored()
            .await
            .into_iter()
            .find(|one| one.spec.annotations.name == "shop_api")
            .unwrap()
            .spec;
        let key = spec.task.container.data.iter().find(|data| data.name == "shop_key").unwrap().id;
        (spec.task.container.image.clone(), spec.mode, key)
    };
    let (.., key) = api(&stack).await;
    stack.roll_back().await.unwrap();
    assert_eq!(api(&stack).await, ("api:1".into(), Mode::Replicated { replicas: 2 }, key), "{}", stack.log);
}
