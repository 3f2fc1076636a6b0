//! Access of containers to their host, and behaviour of terminals.

use std::time::Duration;

use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_worker_runtime::container::{ContainerConfig, CreateError, State};
use swarm_worker_shim::capability::Set;
use swarm_worker_shim::config::{ControlFile, Device, Isolation, LogTarget};

use crate::support::{Place, within};

#[tokio::test]
async fn a_terminal_is_one_and_its_output_is_kept() {
    let place = Place::default();
    let script = "test -t 0 && test -t 1 && echo yes; stty size; read line";
    let config = ContainerConfig { tty: true, ..place.shell(script) };
    place.begin("c", config).await.expect("start");
    place.until_written("c", "24 80").await;
    assert!(place.output("c").await.starts_with("yes"), "{}", place.output("c").await);
    // A program that reads from the terminal must wait, and not get an end of file.
    let exit = within(place.containers.stop("c", libc::SIGKILL, Duration::ZERO)).await.expect("stop");
    assert_eq!(exit.code, 137);
    place.containers.remove("c").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn a_terminal_that_nobody_has_any_more_costs_nothing() {
    let place = Place::default();
    let script = "exec < /dev/null > /dev/null 2>&1; while :; do sleep 0.05; done";
    place.begin("c", ContainerConfig { tty: true, ..place.shell(script) }).await.expect("start");
    let supervisor = crate::support::processes_naming(&place.dir.path().display().to_string())[0];
    let ticks = || {
        let stat = std::fs::read_to_string(format!("/proc/{supervisor}/stat")).expect("runs");
        let mut fields = stat.rsplit_once(')').expect("a name").1.split_whitespace();
        fields.nth(11).and_then(|ticks| ticks.parse::<u64>().ok()).expect("ticks")
    };
    let before = ticks();
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(ticks() - before < 10, "the supervisor turns in circles");
}

fn loops(access: &str) -> Device {
    Device { source: "/dev/loop-control".into(), target: "/dev/loops".into(), access: access.into() }
}

#[tokio::test]
async fn a_device_is_used_only_by_who_was_given_it() {
    let place = Place::default();
    let script = "ls /dev/loops 2>&1; : < /dev/loops && echo read; { : > /dev/loops; } 2>&1 && echo write";
    let (_, output) =
        place.run("a", ContainerConfig { devices: vec![loops("r")], ..place.shell(script) }).await;
    assert!(output.contains("read") && !output.contains("\nwrite"), "{output}");
    let (_, output) =
        place.run("b", place.shell("mknod /dev/loops c 10 237; : < /dev/loops && echo read")).await;
    assert!(!output.contains("read\n") && output.contains("not permitted"), "{output}");
    let missing = Device { source: "/dev/no-such".into(), ..loops("r") };
    let refused =
        place.containers.create("c", ContainerConfig { devices: vec![missing], ..place.shell("") }).await;
    assert!(matches!(refused, Err(CreateError::Device(why)) if why.message.contains("/dev/no-such")));
    for id in ["a", "b"] {
        place.containers.remove(id).await.expect("remove");
    }
    place.assert_clean();
}

#[tokio::test]
async fn a_privileged_container_has_the_hosts_devices_and_settings() {
    let place = Place::default();
    let script =
        "test -c /dev/loop-control && : < /dev/loop-control && test -w /proc/sys/kernel/hostname && echo all";
    let config = ContainerConfig {
        capabilities: Set::parse(&["ALL"]).expect("a name").names(),
        privileged: true,
        seccomp: false,
        masked_paths: vec![],
        read_only_paths: vec![],
        ..place.shell(script)
    };
    let (exit, output) = place.run("c", config).await;
    assert_eq!((exit.code, output.as_str()), (0, "all"));
}

#[tokio::test]
async fn processes_and_shared_memory_of_the_host_are_seen_by_who_may() {
    let place = Place::default();
    let own = std::process::id();
    let script = format!("test -d /proc/{own} && echo host; readlink /proc/self/ns/ipc");
    let config = ContainerConfig { host_pid: true, host_ipc: true, ..place.shell(&script) };
    let (_, output) = place.run("c", config).await;
    let ipc = std::fs::read_link("/proc/self/ns/ipc").expect("link").display().to_string();
    assert_eq!(output, format!("host\n{ipc}"));
    let (_, output) = place.run("d", place.shell(&script)).await;
    assert!(!output.contains("host") && !output.contains(&ipc), "{output}");
    for id in ["c", "d"] {
        place.containers.remove(id).await.expect("remove");
    }
    place.assert_clean();
}

/// Runs a container with this isolation. Returns its output.
async fn isolated(place: &Place, id: &str, script: &str, isolation: Isolation) -> String {
    let output = place.run(id, ContainerConfig { isolation, ..place.shell(script) }).await.1;
    place.containers.remove(id).await.expect("remove");
    output
}

#[tokio::test]
async fn a_container_joins_the_namespaces_of_another() {
    let place = Place::default();
    let script = "echo kept > /dev/shm/x; echo ready; exec sleep 1000";
    place.begin("a", place.shell(script)).await.expect("start");
    place.until_written("a", "ready").await;
    let Ok(Some(State::Running(started))) = place.containers.state("a") else { panic!("it runs") };
    let script = "cat /dev/shm/x; cat /proc/1/cmdline; echo; echo more > /dev/shm/y";
    let joined = Isolation { pid_of: Some(started.init), ipc_of: Some(started.init), ..Isolation::default() };
    let output = isolated(&place, "b", script, joined.clone()).await;
    assert!(output.starts_with("kept\nsleep"), "{output}");
    let output = isolated(&place, "c", "ls /dev/shm", joined.clone()).await;
    assert_eq!(output, "x\ny", "the memory outlives those that joined");
    place.containers.remove("a").await.expect("remove");
    let started = place.begin("d", ContainerConfig { isolation: joined, ..place.shell("true") }).await;
    assert!(started.unwrap_err().to_string().contains("is no longer running"));
    place.containers.remove("d").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn a_container_has_the_hosts_names_and_no_shared_memory_on_request() {
    let place = Place::default();
    let script = "readlink /proc/self/ns/uts; readlink /proc/self/ns/cgroup; test -e /dev/shm || echo none";
    let isolation =
        Isolation { host_uts: true, host_cgroups: true, no_shared_memory: true, ..Isolation::default() };
    let output = isolated(&place, "a", script, isolation).await;
    let own = ["uts", "cgroup"]
        .map(|name| std::fs::read_link(format!("/proc/self/ns/{name}")).expect("link").display().to_string());
    assert_eq!(output, format!("{}\n{}\nnone", own[0], own[1]));
    let output = isolated(&place, "b", script, Isolation::default()).await;
    assert!(!output.contains(&own[0]) && !output.contains(&own[1]) && !output.contains("none"), "{output}");
}

#[tokio::test]
async fn rules_allow_devices_that_the_container_makes() {
    let place = Place::default();
    let script =
        "mknod /dev/loops c 10 237; : < /dev/loops && echo read; { : > /dev/loops; } 2>&1 && echo write";
    let device_rules = vec!["c 10:* r".to_owned()];
    let output = isolated(&place, "a", script, Isolation { device_rules, ..Isolation::default() }).await;
    assert!(output.contains("read") && !output.contains("\nwrite"), "{output}");
    place.assert_clean();
}

#[tokio::test]
async fn the_control_group_is_below_the_wanted_one() {
    let place = Place::default();
    let cgroup_parent = format!("{}-batch", place.parent);
    let script =
        "test -c /dev/null && echo x > /dev/null && cat /proc/self/cgroup; mknod /dev/l c 10 237; : < /dev/l";
    let isolation =
        Isolation { cgroup_parent: cgroup_parent.clone(), host_cgroups: true, ..Isolation::default() };
    let (_, output) = place.run("a", ContainerConfig { isolation, ..place.shell(script) }).await;
    assert!(output.contains(&format!(":{cgroup_parent}/a")) && output.contains("not permitted"), "{output}");
    place.containers.remove("a").await.expect("remove");
    let controllers = place.containers.controllers();
    assert!(controllers.ids(&cgroup_parent).is_empty(), "its group is gone");
    controllers.remove_parent(&cgroup_parent);
    place.assert_clean();
}

#[tokio::test]
async fn a_profile_of_the_user_refuses_calls() {
    let place = Place::default();
    let seccomp_profile = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28}]}"#;
    let isolation = Isolation { seccomp_profile: seccomp_profile.into(), ..Isolation::default() };
    let output = isolated(&place, "a", "mkdir /x 2>&1; echo end", isolation).await;
    assert!(output.contains("No space left on device") && output.ends_with("end"), "{output}");
}

#[tokio::test]
async fn limits_that_the_kernel_has_are_set() {
    let place = Place::default();
    let limits =
        KernelLimits { swappiness: Some(10), real_time_runtime_us: 20_000, ..KernelLimits::default() };
    let (files, warnings) = place.containers.kernel_limits(&limits).expect("no devices");
    assert_eq!(files.len() + warnings.len(), 2, "each is set or named: {files:?} {warnings:?}");
    let show = |file: &ControlFile| {
        let ControlFile { controller, file, .. } = file;
        format!("cat /sys/fs/cgroup/{controller}/{file} 2> /dev/null || cat /sys/fs/cgroup/{file}")
    };
    let script = files.iter().map(show).collect::<Vec<_>>().join("\n");
    let expected = files.iter().map(|file| file.value.clone()).collect::<Vec<_>>().join("\n");
    let mut config = place.shell(&script);
    config.limits.files = files;
    assert_eq!(place.run("a", config).await.1, expected);
    place.containers.remove("a").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn output_that_is_to_go_nowhere_is_not_kept() {
    let place = Place::default();
    let (exit, output) = place
        .run("c", ContainerConfig { log_target: LogTarget::Nowhere, ..place.shell("echo secret") })
        .await;
    assert_eq!((exit.code, output.as_str()), (0, ""));
}
