//! Runs real containers on a machine with AppArmor and only cgroup version 2, as in current distributions (`cargo
//! xtask test kernel`).

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

#[path = "runtime/container.rs"]
mod container;
#[path = "runtime/support/mod.rs"]
mod support;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use support::{Place, archive, within};
use swarm_types::container::health::HealthTest;
use swarm_types::container::user_namespace::Userns;
use swarm_types::task::{Task, TaskSpec};
use swarm_worker_executor::Executor;
use swarm_worker_executor::saved_volume::Repository;
use swarm_worker_shim::enter::ExecConfig;

/// Without these controllers, the tests in `container` would skip all limits.
#[tokio::test]
async fn version_2_alone_has_every_controller() {
    let place = Place::default();
    let controllers = place.containers.controllers();
    assert_eq!(controllers.version(), "2");
    for name in ["cpu", "memory", "pids"] {
        assert!(controllers.has(name), "{name}: {controllers:?}");
    }
}

#[tokio::test]
async fn a_container_in_the_cgroup_namespace_of_the_host_leaves_its_mount_options() {
    let place = Place::default();
    let options = || {
        let mounts = swarm_sys::mount::list().expect("mounts");
        mounts.into_iter().find(|mount| mount.kind == "cgroup2").expect("version 2").options
    };
    let before = options();
    assert!(before.contains("nsdelegate"), "as with systemd: {before}");
    let mut config = place.shell("true");
    config.isolation.host_cgroups = true;
    assert_eq!(place.run("c", config).await.0.code, 0);
    assert_eq!(options(), before);
}

/// In version 2 a group has the files of its limits only if its parent passes the controllers on.
#[tokio::test]
async fn the_process_for_backups_starts_in_a_group_with_limits() {
    let place = Place::default();
    let executor = place.executor();
    let url = place.path("copies").display().to_string();
    let repository = Repository { url, ..Repository::default() };
    let listed = within(executor.volumes().saved().list(repository, false)).await;
    // The executor runs its own program, here that of the tests, which refuses the argument.
    let error = listed.expect_err("this program is no daemon").to_string();
    assert!(error.starts_with("the backup process ended early"), "{error}");
}

/// Prints the profiles of the first process and of the shell, and the result of a mount.
const REPORT: &str = "cat /proc/1/attr/current /proc/self/attr/current; mkdir -p /m; \
                      if mount -t tmpfs m /m 2>/dev/null; then echo mounted; else echo refused; fi";

/// Returns a task that only a profile keeps from mounting.
fn task(id: &str, profile: &str) -> Task {
    let mut spec = TaskSpec::default();
    let container = &mut spec.container;
    container.image = "test:1".into();
    container.args = vec!["sleep".into(), "1000".into()];
    container.init = true;
    container.privileges.cap_add = vec!["CAP_SYS_ADMIN".into()];
    container.privileges.userns = Userns::Host;
    container.privileges.labels.apparmor = profile.into();
    let expected = if profile.is_empty() { "swarmd-default" } else { profile };
    container.health.test = HealthTest::Shell(format!("grep -q {expected} /proc/self/attr/current"));
    container.health.interval = Duration::from_millis(200);
    Task { id: id.into(), slot: 1, spec: Arc::new(spec), ..Task::default() }
}

#[tokio::test]
async fn the_profile_of_apparmor_confines_program_exec_and_health_check() {
    let place = Place::default();
    let executor = place.executor();
    let image = archive(&place.path("image"), "test:1");
    let image = futures::stream::once(async { Ok(image.into()) }).boxed();
    executor.images().load(image).await.expect("load");
    let report =
        ExecConfig { args: ["sh", "-c", REPORT].map(str::to_owned).to_vec(), ..ExecConfig::default() };
    for (id, option, profile, expected) in [
        ("a", "", "swarmd-default", "swarmd-default (enforce)\nswarmd-default (enforce)\nrefused\n"),
        ("b", "unconfined", "unconfined", "unconfined\nunconfined\nmounted\n"),
    ] {
        let task = task(id, option);
        let status = within(executor.start(&task)).await.expect("start");
        assert_ne!(status.pid, 0, "the health check does not have the profile {profile}: {status:?}");
        assert_eq!(status.security.expect("labels").apparmor_profile, profile);
        let child = place.containers.enter(id, &report).expect("enter");
        let output = within(child.wait_with_output()).await.expect("output");
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
        let exit = within(executor.shutdown(task.id)).await.expect("shutdown");
        assert_eq!(exit.code, 143, "SIGTERM reaches the program through the init");
        executor.remove(task.id).await.expect("remove");
    }
    the_default_profile_denies_sockets_of_the_kernels_cryptography();
    let refused = within(executor.start(&task("c", "missing"))).await.expect_err("no such profile");
    assert!(format!("{refused:?}").contains("AppArmor profile missing: it is not loaded"), "{refused:?}");
}

/// Uses a thread, because no program of the image opens such a socket.
fn the_default_profile_denies_sockets_of_the_kernels_cryptography() {
    use nix::errno::Errno;
    use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

    let open = |family, kind| socket(family, kind, SockFlag::empty(), None).err();
    assert_ne!(open(AddressFamily::Alg, SockType::SeqPacket), Some(Errno::EACCES));
    let confined = std::thread::spawn(move || {
        std::fs::write("/proc/thread-self/attr/current", "changeprofile swarmd-default").unwrap();
        [open(AddressFamily::Alg, SockType::SeqPacket), open(AddressFamily::Inet, SockType::Stream)]
    });
    assert_eq!(confined.join().unwrap(), [Some(Errno::EACCES), None]);
}
