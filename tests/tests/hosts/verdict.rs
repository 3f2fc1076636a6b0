//! `check`, `why` and `alert ls` agree on the health of a service, and commands lead the way to it.

use swarm_tests::hosts::{Hosts, until};

#[test]
fn check_passes_directly_after_the_deploy_that_fixes_a_paused_update() {
    let h = Hosts::up(1, 0);
    let folder = tempfile::tempdir().unwrap();
    let deploy = |command: &str| {
        let file = folder.path().join("stack.yaml");
        let service = format!("image: demo:1, stop_signal: KILL, entrypoint: [sh, -c, '{command}']");
        std::fs::write(&file, format!("services:\n  web: {{{service}, deploy: {{replicas: 2}}}}\n")).unwrap();
        h.ctl("m1", &format!("stack deploy --resolve-image never -c {} shop", file.display()))
    };
    // The disk of this machine may be too full for the exit code 0.
    let check = || {
        let result = h.ctl("m1", "check --format '{{.Check}} {{.Result}}'");
        (result.code, result.out)
    };
    assert_eq!(deploy("exec sleep 1000").code, 0);
    let healthy = check();
    assert!(healthy.1.contains("services right") && healthy.1.contains("alerts right"), "{healthy:?}");

    assert_ne!(deploy("exit 3").code, 0);
    until("the alert fires", || h.ok("m1", "alert ls").contains("Remedy: swarmctl stack rollback shop"));
    let failed = h.ctl("m1", "check");
    let lines: Vec<&str> = failed.out.lines().filter(|line| line.contains("shop_web")).collect();
    assert!(failed.code == 1 && lines.len() == 1 && lines[0].starts_with("services"), "{failed}");
    assert!(
        lines[0].contains("non-zero exit (3)") && lines[0].contains("swarmctl stack rollback shop"),
        "{failed}"
    );
    assert!(h.ok("m1", "why shop_web").lines().next().unwrap().ends_with("(degraded)"));
    let preview = h.ctl("m1", "stack rollback --dry-run shop");
    assert!(preview.err.contains("~ service shop_web\n    ~ entrypoint: "), "{preview}");

    assert_eq!(deploy("exec sleep 2000").code, 0);
    assert_eq!(check(), healthy);
    let (why, alerts) = (h.ok("m1", "why shop_web"), h.ctl("m1", "alert ls"));
    assert!(why.contains("(healthy)") && !why.contains("remedy"), "{why}");
    assert!(
        !alerts.out.contains("shop_web") && alerts.err.contains("Resolved: update-failed shop_web"),
        "{alerts}"
    );

    for line in ["service scale shop_wbe=3", "exec web true", "why web", "service inspect web"] {
        h.refused("m1", line, "Did you mean shop_web?");
    }
    let drain = h.ctl("m1", "node update --dry-run --availability drain m1");
    assert!(drain.err.contains("~ node m1\n    ~ availability: active → drain"), "{drain}");
    h.end();
}
