//! `swarmctl stack export` of stacks that were also changed by hand, and `stack deploy --if-version`.

use swarm_types::service::Service;

use super::{Stack, cluster};

const SHOP: &str = "
services:
  web:
    image: web:1
    environment: {B: '1', D: '2'}
    configs: [site]
    volumes: ['data:/data']
    deploy: {replicas: 2, update_config: {monitor: 50ms}}
configs: {site: {content: one}}
volumes: {data: }
secrets: {key: {environment: CONTENT_3}}
";

impl Stack<'_> {
    /// Returns the file, the warnings and the version of the export.
    async fn export(&mut self) -> (String, String, String) {
        let output = self.run(&format!("stack export --format json {}", self.name)).await.unwrap();
        let export: serde_json::Value = serde_json::from_str(output.lines().next().unwrap()).unwrap();
        let text = |key: &str| export[key].as_str().unwrap().to_owned();
        (text("File"), export["Warnings"].to_string(), text("Version"))
    }

    /// Deploys the export with `--prune`, which must change nothing. Returns the file.
    pub(super) async fn expect_exact_export(&mut self) -> String {
        let versions = |all: Vec<Service>| Vec::from_iter(all.into_iter().map(|one| (one.id, one.spec_at)));
        let before = (versions(self.stored().await), self.objects().await);
        let (file, warnings, _) = self.export().await;
        self.expect(warnings == "[]", "the export has no warnings");
        std::fs::write(self.dir.path().join("export.yaml"), &file).unwrap();
        let deployed = self.run(&format!("stack deploy -c export.yaml --prune {}", self.name)).await;
        self.expect(deployed.is_ok_and(|text| text.contains("is up to date")), "the export changes nothing");
        self.expect((versions(self.stored().await), self.objects().await) == before, "all objects stay");
        self.external = removals_of_external(&file);
        file
    }

    async fn replicas(&mut self) -> String {
        self.run("service inspect shop_web --format {{.Spec.Mode.Replicated.Replicas}}").await.unwrap()
    }
}

/// Returns a command for each external object of an export, except for volumes.
fn removals_of_external(file: &str) -> Vec<String> {
    let (mut noun, mut name, mut commands) = ("", "", Vec::new());
    for line in file.lines() {
        noun = line.strip_suffix("s:").filter(|_| !line.starts_with(' ')).unwrap_or(noun);
        name = line.strip_prefix("    name: ").unwrap_or(name);
        if line == "    external: true" && noun != "volume" {
            commands.push(format!("{noun} rm {name}"));
        }
    }
    commands
}

#[tokio::test]
async fn changes_by_hand_are_exported_and_replace_no_task_again() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    stack.deploy(SHOP, "--prune").await.unwrap();
    let flags = "--no-resolve-image --image web:2 --env-add A=$x --secret-add shop_key --host-add b:10.0.0.2 --host-add \
                 a:10.0.0.1 --ulimit-add nproc=9 --ulimit-add core=0 --publish-add 8080:80 --replicas 3 \
                 --mount-add type=bind,src=/srv/,dst=/srv";
    stack.run(&format!("service update {flags} shop_web")).await.unwrap();
    let flags = "--no-resolve-image --label com.docker.stack.namespace=shop --update-monitor 50ms";
    stack.run(&format!("service create {flags} --name shop_tool tool:1")).await.unwrap();
    let file = stack.expect_exact_export().await;
    for part in [
        "image: web:2\n",
        "A: \"$$x\"\n",
        "replicas: 3\n",
        "  key:\n    name: shop_key\n    external: true\n",
    ] {
        assert!(file.contains(part), "{part}\n{file}");
    }
    stack.deploy(&file.replace("replicas: 3", "replicas: 2"), "--prune").await.unwrap();
    assert_eq!(stack.replicas().await, "2\n", "an edit back to the number of the last deploy takes effect");

    stack.run("service update --endpoint-balance sticky shop_web").await.unwrap();
    let (_, warnings, _) = stack.export().await;
    assert!(
        warnings.contains("service shop_web") && warnings.contains("endpoint_mode.balance"),
        "{warnings}"
    );
}

#[tokio::test]
async fn an_edit_after_a_rollback_does_not_bring_the_config_back() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    stack.deploy(SHOP, "--prune").await.unwrap();
    let first = stack.stored().await[0].spec.task.container.data.clone();
    stack.deploy(&SHOP.replace("content: one", "content: broken"), "--prune").await.unwrap();
    stack.roll_back().await.unwrap();
    let file = stack.expect_exact_export().await;
    stack.deploy(&file.replace("web:1", "web:2"), "--prune").await.unwrap();
    assert_eq!(stack.stored().await[0].spec.task.container.data, first, "{file}");
}

#[tokio::test]
async fn a_deploy_with_a_version_is_refused_after_any_change() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    std::fs::write(stack.dir.path().join("token"), "t").unwrap();
    stack.run("secret create --label com.docker.stack.namespace=shop shop_token token").await.unwrap();
    stack.deploy(SHOP, "--if-version none").await.unwrap();
    assert!(stack.deploy(SHOP, "--if-version none").await.unwrap_err().contains("already exists"));
    for change in [
        "service scale shop_web=1",
        "config update shop_site stack.yaml",
        "volume update --snapshots shop_data",
    ] {
        let (file, _, version) = stack.export().await;
        stack.run(change).await.unwrap();
        let refused = stack.deploy(&file.replace("web:1", "web:2"), &format!("--if-version {version}")).await;
        assert!(refused.unwrap_err().contains("has changed since"), "{change}");
    }
    assert_eq!(stack.stored().await[0].spec.task.container.image, "web:1");
    let (file, _, version) = stack.export().await;
    stack.deploy(&file.replace("web:1", "web:2"), &format!("--if-version {version}")).await.unwrap();
}

#[tokio::test]
async fn services_outside_of_stacks_become_a_stack_with_their_data() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    stack.run("network create back").await.unwrap();
    for flags in
        ["--name db --network back --mount src=rows,dst=/rows", "--name web -p 8080:80 -e Z=1 -e A=2"]
    {
        stack
            .run(&format!("service create --no-resolve-image --update-monitor 50ms {flags} web:1"))
            .await
            .unwrap();
    }
    let one = stack.run("stack export db").await.unwrap();
    assert!(one.contains("  db:\n") && !one.contains("  web:\n"), "{one}");
    let warnings = stack.run("stack export --no-stack -o all.yaml").await.unwrap();
    assert!(warnings.lines().count() == 1 && warnings.contains("swarmctl service rm "), "{warnings}");
    stack.run("service rm db web").await.unwrap();
    stack.run("stack deploy -c all.yaml --resolve-image never shop").await.unwrap();
    let file = stack.expect_exact_export().await;
    for part in ["- rows:/rows\n", "networks: [back]\n", "- \"8080:80\"\n", "  rows:\n    external: true\n"] {
        assert!(file.contains(part), "{part}\n{file}");
    }
    assert!(stack.run("stack export shop_web").await.unwrap_err().contains("swarmctl stack export shop`"));
}

#[tokio::test]
async fn the_first_edit_of_a_stack_from_another_client_is_rolled_back() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    let flags =
        "--no-resolve-image --label com.docker.stack.namespace=shop --update-monitor 50ms --replicas 2";
    for name in ["db", "web"] {
        stack.run(&format!("service create {flags} --name shop_{name} {name}:1")).await.unwrap();
    }
    let (before, file) = (stack.services().await, stack.expect_exact_export().await);
    let edited = format!("{}  cache: {{image: 'cache:1'}}\n", file.replace("web:1", "web:2"));
    let output = stack.deploy(&edited, "--prune").await.unwrap();
    assert!(output.contains("Updating service shop_web") && !output.contains("service shop_db"), "{output}");
    stack.roll_back().await.unwrap();
    stack.expect_services(&before, "the rollback gives the stack from before").await;
}
