//! The record of a stack's deploys, as clients see it and rely on it.

use swarm_proto::v1;
use swarm_tests::harness::eventually;

use super::{Stack, cluster};

/// Returns a stack whose `web` has a pre-deploy step. `more`: other services.
fn file(release: u32, more: &str) -> String {
    format!(
        "x-deploy: &deploy {{update_config: {{monitor: 50ms}}, restart_policy: {{delay: 20ms}}}}\n\
         services: {{web: {{image: 'ends:1', environment: {{V: '{release}'}}, x-pre_deploy: {{command: up}}, \
         deploy: {{<<: *deploy, replicas: 0}}}}, {more}}}\n"
    )
}

const OLD: &str = "old: {image: 'old:1', networks: [side], deploy: *deploy}}\nnetworks: {side: ";

impl Stack<'_> {
    async fn history(&mut self) -> String {
        self.run(&format!(
            "stack history --format {{{{.Deploy}}}}:{{{{.State}}}}:{{{{.Changes}}}} {}",
            self.name
        ))
        .await
        .unwrap()
    }

    async fn names(&self) -> Vec<String> {
        let mut names = Vec::from_iter(self.stored().await.into_iter().map(|one| one.spec.annotations.name));
        names.sort();
        names
    }

    /// Waits until the managers have finished the last deploy.
    async fn wait_for_record(&self) {
        eventually("the deploy has succeeded", || async {
            let request = v1::ListStacksRequest { name: self.name.clone() };
            let answer = self.cluster.any().control().list_stacks(request).await.unwrap().into_inner();
            let last = answer.stacks[0].deploys.last().unwrap().clone();
            (last.state() == v1::deploy::State::Succeeded).then_some(()).ok_or(format!("{last:?}"))
        })
        .await;
    }
}

#[tokio::test]
async fn the_managers_finish_a_detached_deploy_and_a_detached_removal() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    let first = stack.deploy(&file(1, OLD), "--prune").await.unwrap();
    stack.expect(!first.contains("feature level"), "the first deploy of a new cluster has no warning");
    stack.wait_for_record().await;
    stack.deploy(&file(2, ""), "--prune --detach").await.unwrap();
    stack.wait_for_record().await;
    assert_eq!(stack.names().await, ["shop_web"]);
    assert_eq!(stack.history().await, "1:succeeded:~old ~web\n2:succeeded:~web -old\n");
    assert_eq!(stack.run("stack ls --format {{.Name}}:{{.LastDeploy}}").await.unwrap(), "shop:succeeded\n");
    assert_eq!(stack.run("config ls -q").await.unwrap(), "");
    stack.roll_back().await.unwrap();
    assert_eq!(stack.names().await, ["shop_old", "shop_web"]);
    assert!(stack.history().await.ends_with("2:undone:~web -old\n"));

    let attached = stack.deploy(&file(3, ""), "--prune").await.unwrap();
    stack
        .expect(attached.matches("Removing service shop_old\n").count() == 1, "the removal is reported once");
    assert_eq!(stack.names().await, ["shop_web"]);
    stack.deploy(&file(4, OLD), "--prune").await.unwrap();
    stack.run("stack rm --detach shop").await.unwrap();
    eventually("nothing is left", || async {
        let left = stack.objects().await;
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    })
    .await;
    assert!(stack.run("stack history shop").await.unwrap_err().contains("nothing found in stack"));
}

#[tokio::test]
async fn a_service_that_returns_to_the_files_is_not_removed_by_the_deploy_before() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    let broken = "new: {image: 'broken:1', deploy: *deploy}";
    stack.deploy(&file(1, OLD), "--prune").await.unwrap();
    for _ in 0..2 {
        stack.deploy(&file(2, broken), "--prune").await.unwrap_err();
    }
    assert!(
        stack.history().await.ends_with("\n2:failed:~new ~web -old (pending)\n"),
        "a repeat is the same deploy"
    );
    stack.deploy(&file(2, &format!("{broken}, {OLD}")), "--prune --detach").await.unwrap();
    cluster.hosts.iter().for_each(|host| host.executor.script("broken:1", Default::default()));
    stack.wait_for_record().await;
    assert_eq!(stack.names().await, ["shop_new", "shop_old", "shop_web"]);
}

#[tokio::test]
async fn a_deploy_fails_if_its_release_is_superseded_or_undone() {
    let cluster = cluster().await;
    let (mut stack, mut pipeline) =
        (Stack::new(&cluster, "shop".into()), Stack::new(&cluster, "shop".into()));
    let file = |release: u64, monitor: &str| {
        format!(
            "services: {{web: {{image: 'web:{release}', deploy: {{update_config: {{monitor: {monitor}}}}}}}}}"
        )
    };
    stack.deploy(&file(1, "50ms"), "--prune").await.unwrap();
    for (release, words) in
        [(2, "deploy 3 (version 3) superseded this release"), (4, "a rollback undid this release")]
    {
        let interrupt = async {
            eventually("the deploy has begun", || async {
                let revision = stack.stored().await[0].spec.revision();
                (revision == release).then_some(()).ok_or(format!("deploy {revision}"))
            })
            .await;
            if release == 2 {
                stack.deploy(&file(3, "50ms"), "--prune").await
            } else {
                stack.roll_back().await
            }
        };
        let slow = file(release, "1h");
        let (waiting, later) = tokio::join!(pipeline.deploy(&slow, "--prune"), interrupt);
        later.unwrap();
        let text = waiting.unwrap_err();
        assert!(text.contains(words) && !text.contains("Undo:"), "{text}");
    }
}
