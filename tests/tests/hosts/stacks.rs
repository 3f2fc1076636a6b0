//! Stacks: deployed, changed, rolled back, removed and deployed again.

use swarm_tests::hosts::Hosts;

const SHOP: &str = "
services:
  web:
    image: demo:1
    ports: ['8080:80']
    configs: [{source: page, target: /www/index.html}]
    depends_on: {db: {condition: service_healthy}, once: {condition: service_completed_successfully}}
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
  db:
    image: demo:1
    secrets: [key]
    volumes: [data:/data]
    healthcheck: {test: [CMD, test, -f, /run/secrets/key], interval: 1s}
    deploy: {update_config: {monitor: 100ms}}
  once: {image: demo:1, command: 'true'}
volumes: {data: }
secrets: {key: {file: key.txt}}
configs: {page: {content: one}}
";

/// Returns the ids of the wanted tasks of a service.
fn tasks(hosts: &Hosts, service: &str) -> Vec<String> {
    let out = hosts.ok("m1", &format!("service ps -q -f desired-state=running {service}"));
    out.lines().map(str::to_owned).collect()
}

#[test]
fn stack_is_deployed_changed_and_removed() {
    let hosts = Hosts::patient(1, 1);
    let file = hosts.scratch().join("compose.yaml");
    let deploy = |text: &str, more: &str| {
        std::fs::write(&file, text).unwrap();
        hosts.ok("m1", &format!("stack deploy -c {} {more} shop", file.display()))
    };
    std::fs::write(hosts.scratch().join("key.txt"), "one").unwrap();
    // `stack deploy` waits for all services, also for a job and a health check. A second deploy replaces
    // nothing.
    assert!(deploy(SHOP, "").contains("Creating service shop_web"));
    let services = hosts.ok("m1", "stack services --format '{{.Name}} {{.Replicas}}' shop");
    assert_eq!(services, "shop_db 1/1\nshop_once 0/1\nshop_web 2/2\n");
    let before = (tasks(&hosts, "shop_web"), tasks(&hosts, "shop_db"));
    assert!(deploy(SHOP, "").contains("is up to date"));
    // Only services that differ are updated. Changed content gives a new version of a config.
    let changed = SHOP.replace("content: one", "content: two");
    let said = deploy(&changed, "");
    assert!(said.contains("Updating config shop_page") && !said.contains("shop_db"), "{said}");
    assert_eq!(tasks(&hosts, "shop_db"), before.1);
    assert_ne!(tasks(&hosts, "shop_web"), before.0);
    // A scaled service keeps its replicas, and a rollback restores the first page.
    assert!(hosts.ok("m1", "stack ls --format '{{.Name}} {{.Services}}'").contains("shop 3"));
    hosts.ok("m1", "stack rollback shop");
    assert_eq!(
        hosts.ok("m1", &format!("stack diff -c {} shop", file.display())).lines().next(),
        Some("~ service shop_web")
    );
    // A service and its objects are removed from the file.
    let less = "services: {db: {image: 'demo:1', secrets: [key], volumes: [data:/data]}}\n\
                volumes: {data: }\nsecrets: {key: {file: key.txt}}\n";
    deploy(less, "--prune");
    assert_eq!(hosts.ok("m1", "stack services -q shop").lines().count(), 1);
    // A rollback restores the removed service with its network, secret and config.
    hosts.ok("m1", "stack rollback shop");
    assert_eq!(hosts.ok("m1", "stack services -q shop").lines().count(), 3);
    let again = hosts.ctl("m1", "stack rollback shop");
    assert!(again.code == 0 && again.err.contains("already rolled back"), "{again}");
    // `stack rm` removes everything, and the stack can be deployed again at once.
    hosts.ok("m1", "stack rm shop");
    assert!(!hosts.ok("m1", "network ls").contains("shop_"));
    hosts.refused("m1", "stack ps shop", "nothing found in stack: shop");
    deploy(SHOP, "--detach");
    hosts.ok("m1", "stack rm shop");
    a_prune_after_a_pre_deploy_step_warns(&hosts);
    hosts.end();
}

/// The removal of `admin` lets `web` answer at its restricted path.
fn a_prune_after_a_pre_deploy_step_warns(hosts: &Hosts) {
    let file = hosts.scratch().join("site.yaml");
    let web = "services:\n  web:\n    image: demo:1\n    x-domains: [app.example]\n    \
               deploy: {update_config: {monitor: 100ms}}\n";
    let admin = "  admin: {image: 'demo:1', x-domains: ['app.example/admin,from=10.0.0.0/8']}\n";
    std::fs::write(&file, format!("{web}{admin}")).unwrap();
    hosts.ok("m1", &format!("stack deploy -d -c {} site", file.display()));
    hosts.until_running("m1", "site_web", 1);
    let step = "    environment: [RELEASE=2]\n    x-pre_deploy: {command: 'true'}\n";
    std::fs::write(&file, format!("{web}{step}")).unwrap();
    for flag in ["--dry-run", "--quiet"] {
        let result = hosts.ctl("m1", &format!("stack deploy --prune {flag} -c {} site", file.display()));
        let warning = "domain app.example/admin of service site_web now admits all addresses";
        assert!(result.code == 0 && result.err.contains(warning), "{flag}: {result}");
    }
}

#[test]
fn failed_deploy_reports_the_reason() {
    let hosts = Hosts::patient(1, 0);
    let file = hosts.scratch().join("compose.yaml");
    let text = "services:\n  bad: {image: 'demo:1', command: 'false', deploy: {restart_policy: {delay: 0s}}}\n  \
                web: {image: 'demo:1', depends_on: [bad]}\n";
    std::fs::write(&file, text).unwrap();
    let said = hosts.ctl("m1", &format!("stack deploy -c {} x", file.display()));
    assert_eq!(said.code, 1, "{said}");
    assert!(said.err.contains("x_bad") && said.out.contains("waits for x_bad, which has failed"), "{said}");
    // The cluster matches the files now, and the stack still does not run.
    let again = hosts.ctl("m1", &format!("stack deploy -c {} x", file.display()));
    assert_eq!(again.code, 1, "{again}");
    assert!(again.out.contains("is up to date") && again.err.contains("x_bad"), "{again}");
    // The short form of a bind mount creates the folder on the node.
    std::fs::write(&file, "services: {a: {image: 'demo:1', volumes: ['./fresh:/fresh']}}\n").unwrap();
    hosts.ok("m1", &format!("stack deploy -c {} z", file.display()));
    assert!(hosts.scratch().join("fresh").is_dir());
    hosts.ok("m1", "stack rm z");
    // Nothing is created if a part is missing.
    std::fs::write(
        &file,
        "services: {a: {image: 'demo:1', networks: [n]}}\nnetworks: {n: {external: true}}\n",
    )
    .unwrap();
    hosts.refused(
        "m1",
        &format!("stack deploy -c {} y", file.display()),
        "is declared as external, but could not be found",
    );
    assert!(!hosts.ok("m1", "stack ls").contains('y'));
    hosts.ok("m1", "stack rm x");
    hosts.end();
}

/// Deploys the stacks of `deploy/stacks` like their first lines describe.
#[test]
fn the_examples_run() {
    let hosts = Hosts::patient(1, 2);
    let stacks = std::path::absolute("../deploy/stacks").unwrap().display().to_string();
    let deploy = |name: &str| {
        let mut command =
            hosts.ctl_command("m1", &format!("stack deploy -c {stacks}/{name}/compose.yaml {name}"));
        let out = command.env("DB_PASSWORD", "secret").output().unwrap();
        assert!(out.status.success(), "{name}: {}", String::from_utf8_lossy(&out.stderr));
    };
    deploy("shop");
    deploy("monitoring");
    let get = |url: &str| hosts.sh("client", &format!("curl -sf -m 10 {url}")).out;
    let node = hosts.address("w1").replace(":2377", "");
    let page = get(&format!("http://{node}:8080/cgi-bin/shop"));
    assert!(page.contains("<li>pears</li>"), "{page}");
    let report = get(&format!("http://{node}:9090/cgi-bin/report"));
    assert_eq!(report.matches("node_load1").count(), 3, "{report}");
    hosts.ok("m1", "stack rm shop monitoring");
    hosts.end();
}
