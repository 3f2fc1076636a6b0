//! An operator without `--host-access` works as usual, but reaches neither a host nor what an admin has given host access.

use swarm_tests::hosts::Hosts;

/// A program that runs until it is stopped.
const IDLE: &str = "--init demo:1 sleep 600";

#[test]
fn an_operator_cannot_become_an_admin() {
    let mut h = Hosts::patient(1, 0);
    h.expect_log(&["denied", "refused"]);
    let dir = h.scratch().display().to_string();
    let ctl = format!("SWARM_CONFIG_DIR={dir}/users {}/swarmctl", std::env::var("SWARM_BIN_DIR").unwrap());
    let run = |user: &str, line: &str| h.sh("client", &format!("cd {dir}; {ctl} --context {user} {line}"));
    for (user, flags) in [("alice", ""), ("bob", "--host-access"), ("bob", "")] {
        h.ok("m1", &format!("admin-cert {user} --role operator {flags} -o {dir}/{user}.pem"));
        let import = format!("{ctl} context rm -f {user}; {ctl} context import {user} {dir}/{user}.pem");
        assert_eq!(h.sh("client", &import).code, 0);
        std::fs::remove_file(h.scratch().join(format!("{user}.pem"))).unwrap();
    }
    let listed = h.ok("m1", "admin-cert --ls --format {{.Name}}={{.HostAccess}}");
    assert!(listed.ends_with("alice=false\nbob=true\nbob=true\n"), "{listed}");

    std::fs::create_dir(h.scratch().join("app")).unwrap();
    std::fs::write(h.scratch().join("app/Dockerfile"), "FROM demo:1\nRUN echo built > /note\n").unwrap();
    h.ok("m1", "tag demo:1 agent:1");
    h.ok("m1", &format!("image save agent:1 -o {dir}/agent.tar"));
    h.ok("m1", "network create --attachable agents");
    let agent = "--mount type=bind,source=/,target=/host,readonly --mount source=state,target=/state --network agents";
    h.ok("m1", &format!("service create -q --name agent {agent} --init agent:1 sleep 600"));
    h.ok("m1", "run -d --name root --privileged -v keys:/keys --init agent:1 sleep 600");

    let allowed = [
        format!("service create -q --name web --mount source=data,target=/data {IDLE}"),
        "exec web true".to_owned(),
        format!("run -d --name own -v cache:/cache {IDLE}"),
        "exec own true".to_owned(),
        "build -q -t app:1 app".to_owned(),
        "run --rm app:1 cat /note".to_owned(),
        "service logs agent".to_owned(),
        "rm -f own".to_owned(),
        "service rm web".to_owned(),
    ];
    for line in allowed {
        let result = run("alice", &line);
        assert_eq!(result.code, 0, "{line}: {result}");
    }
    let of_agent = "service agent with host access";
    let denied = [
        (
            format!("service create -d --name x --mount type=bind,source=/,target=/h {IDLE}"),
            "the host path /",
        ),
        (format!("service create --dry-run --name x --network host {IDLE}"), "the network of the host"),
        (format!("service create -d --name x --network agents {IDLE}"), of_agent),
        (format!("service create -d --name x --mount source=state,target=/s {IDLE}"), of_agent),
        ("service update -d --args id agent".to_owned(), "service agent, which has host access"),
        ("exec agent true".to_owned(), "service agent, which has host access"),
        (format!("run -d -v /:/h {IDLE}"), "the host path /"),
        (format!("run -d --pid container:root {IDLE}"), "root"),
        (format!("run -d --volumes-from root {IDLE}"), "container root with host access"),
        ("exec root true".to_owned(), "all privileges"),
        ("cp app/Dockerfile root:/".to_owned(), "all privileges"),
        ("volume create -o type=none -o o=bind -o device=/ disk".to_owned(), "may not have options"),
        ("tag app:1 agent:1".to_owned(), "image agent:1"),
        ("build -q -t agent:1 app".to_owned(), "image agent:1"),
        ("build -q --network host app".to_owned(), "a host namespace"),
        ("image load -i agent.tar".to_owned(), "agent:1"),
    ];
    let results = denied.iter().map(|(line, why)| (line, why, run("alice", line)));
    let wrong: Vec<_> =
        results.filter(|(_, why, result)| result.code == 0 || !result.err.contains(**why)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    for line in ["exec agent true", "rm -f root", "service rm agent"] {
        let result = run("bob", line);
        assert_eq!(result.code, 0, "{line}: {result}");
    }
    h.until_no_containers();
    h.end();
}
