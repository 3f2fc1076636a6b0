//! GPUs as named generic resources, with a CDI specification of an ordinary device.

use std::collections::BTreeSet;

use swarm_tests::hosts::{Hosts, until};

/// A container can only open this device if its control group allows it.
const SPEC: &str = "
cdiVersion: 0.6.0
kind: example.com/gpu
devices:
- {name: GPU-a, containerEdits: {deviceNodes: [{path: /dev/gpu-a, hostPath: /dev/loop-control}]}}
- {name: GPU-b, containerEdits: {deviceNodes: [{path: /dev/gpu-b, hostPath: /dev/loop-control}]}}
";

const STACK: &str = r#"
services:
  train:
    image: demo:1
    command: [sh, -c, 'true < $$(ls /dev/gpu-*) && echo "has $$DOCKER_RESOURCE_GPU" /dev/gpu-*; exec sleep 1000']
    stop_grace_period: 0s
    deploy:
      replicas: 2
      update_config: {monitor: 100ms}
      resources: {reservations: {devices: [{capabilities: [gpu], count: 1, driver: nvidia}]}}
"#;

#[test]
fn each_task_gets_the_device_of_its_own_gpu() {
    let h = Hosts::up_with(1, 0, |settings| {
        settings.daemon_args.extend(["GPU-a", "GPU-b"].map(|name| format!("--generic-resource=gpu={name}")));
    });
    // The mount is private to the host.
    let output = h.sh(
        "m1",
        &format!("mkdir -p /run/cdi && mount -t tmpfs cdi /run/cdi && echo '{SPEC}' > /run/cdi/gpu.yaml"),
    );
    assert_eq!(output.code, 0, "{output}");
    let file = h.scratch().join("stack.yaml");
    std::fs::write(&file, STACK).unwrap();
    h.ok("m1", &format!("stack deploy --resolve-image never -c {} ml", file.display()));
    let devices = || -> BTreeSet<String> {
        let tasks = h.until_running("m1", "ml_train", 2);
        let lines = tasks.iter().map(|task| h.until_log("m1", &task.id, "has "));
        lines.map(|text| text.split("has ").nth(1).unwrap().trim().to_owned()).collect()
    };
    let expected = BTreeSet::from(["GPU-a /dev/gpu-a", "GPU-b /dev/gpu-b"].map(String::from));
    assert_eq!(devices(), expected);
    h.ok("m1", "service update --force ml_train");
    assert_eq!(devices(), expected);
    h.ok("m1", "service scale -d ml_train=3");
    h.until_task("m1", "ml_train", "Pending", "generic resources not free");
    h.end();
}

/// The file has the names that `amd-ctk` writes, and comes after the task, as at a boot.
#[test]
fn a_task_waits_for_the_device_of_its_gpu() {
    let h = Hosts::up_with(1, 0, |settings| {
        settings.daemon_args.extend([0, 1].map(|index| format!("--generic-resource=amd.com/gpu={index}")));
    });
    assert_eq!(h.sh("m1", "mkdir -p /run/cdi && mount -t tmpfs cdi /run/cdi").code, 0);
    let create = "service create -d --generic-resource amd.com/gpu=1 --stop-signal KILL";
    h.ok("m1", &format!("{create} --name own --mount type=bind,src=/dev/zero,dst=/dev/kfd demo:1 sleep 1d"));
    h.until_running("m1", "own", 1);
    h.ok("m1", &format!("{create} --name train demo:1 sh -c 'echo has /dev/gpu-*; exec sleep 1d'"));
    let waiting = h.until_task("m1", "train", "Preparing", "waiting for its GPU");
    assert!(h.ctl("m1", "why train").out.contains("amd-ctk cdi generate"));
    until("`check` names the GPU", || h.ctl("m1", "check").out.contains("waiting for its GPU"));
    let spec = SPEC.replace("example.com", "amd.com").replace("GPU-a", "\"0\"").replace("GPU-b", "\"1\"");
    assert_eq!(h.sh("m1", &format!("echo '{spec}' > /run/cdi/amd.yaml")).code, 0);
    assert!(h.until_log("m1", &waiting.id, "has ").contains("has /dev/gpu-b"));
    h.end();
}
