//! Properties of Docker's containers on which programs rely.

use std::fs;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use swarm_worker_runtime::container::config::{FileMount, Mount, Network};
use swarm_worker_runtime::container::{ContainerConfig, StartError};

use crate::support::{NetworkNamespace, Place, bind, within};

#[tokio::test]
async fn who_is_not_root_listens_on_port_80_and_pings() {
    let place = Place::default();
    let file = place.path("netns");
    let made = NetworkNamespace::at(&file);
    let script = "httpd -p 80 -h /etc && wget -qO- http://127.0.0.1/plain; \
                  cat /proc/sys/net/ipv4/ping_group_range";
    for (id, network) in [("own", Network::None), ("joined", Network::Namespace(file.clone()))] {
        let config = ContainerConfig { user: "web".into(), network, ..place.shell(script) };
        let (exit, output) = place.run(id, config).await;
        assert_eq!((exit.code, output.as_str()), (0, "not a program\n0\t2147483647"), "{id}");
    }
    drop(made);

    let port = || fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").expect("a setting");
    let before = port();
    place.run("host", ContainerConfig { network: Network::Host, ..place.shell("true") }).await;
    assert_eq!(port(), before, "the host's own settings stay");
}

#[tokio::test]
async fn what_is_made_for_a_mount_can_be_written_by_root_only() {
    let place = Place::default();
    let data = place.path("data");
    fs::write(&data, "").expect("write");
    let mut config = place
        .shell("stat -c '%a %n' / /home /home/git /new /new/dir; test -r /home/git/keys && echo readable");
    config.files = vec![FileMount { source: data, target: "/home/git/keys".into(), read_only: true }];
    config.mounts = vec![bind(&place.path("image"), "/new/dir/below", true)];
    let (_, output) = place.run("c", config).await;
    assert_eq!(output, "755 /\n755 /home\n755 /home/git\n755 /new\n755 /new/dir\nreadable");
}

/// Monitoring programs mount the host's `/sys`, including its control groups.
#[tokio::test]
async fn the_users_mounts_lie_over_the_default_ones() {
    let place = Place::default();
    let data = place.path("data");
    fs::create_dir_all(data.join("fs/cgroup")).expect("mkdir");
    fs::write(data.join("fs/cgroup/mine"), "").expect("write");
    let script = "ls /sys/fs/cgroup; ls /dev/shm";
    for (id, source, target) in [("a", data.clone(), "/sys"), ("b", data.join("fs/cgroup"), "/sys/fs/cgroup")]
    {
        let mounts = vec![bind(&source, target, true), bind(&data.join("fs/cgroup"), "/dev/shm", true)];
        let (_, output) = place.run(id, ContainerConfig { mounts, ..place.shell(script) }).await;
        assert_eq!(output, "mine\nmine", "{target}");
    }
}

#[tokio::test]
async fn it_may_open_as_many_files_as_in_docker() {
    let place = Place::default();
    let (_, output) = place.run("c", place.shell("ulimit -Sn; ulimit -Hn")).await;
    // Without the permission to raise the limit, it stays unchanged.
    let own = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit").1;
    let may_raise = setrlimit(Resource::RLIMIT_NOFILE, own, own + 1).is_ok();
    let hard = if may_raise { 524_288 } else { own.min(524_288) };
    assert_eq!(output, format!("1024\n{hard}"));
}

#[tokio::test]
async fn its_groups_are_the_users_own_and_those_that_list_it() {
    let place = Place::default();
    let script = "grep ^Groups: /proc/self/status";
    for (id, user, groups, expected) in [
        ("a", "web", vec![], "34 40"),
        ("b", "web:logs", vec!["99".to_owned()], "40 99"),
        ("c", "", vec![], "0"),
    ] {
        let config = ContainerConfig { user: user.into(), groups, ..place.shell(script) };
        let (_, output) = place.run(id, config).await;
        assert_eq!(output.split_whitespace().skip(1).collect::<Vec<_>>().join(" "), expected, "{user}");
    }
}

/// Returns an i386 program that calls exit(42).
#[cfg(target_arch = "x86_64")]
fn narrow_program() -> Vec<u8> {
    let words = |words: &[u32]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let (base, entry, size) = (0x0804_8000_u32, 0x0804_8054, 96);
    let mut program = b"\x7fELF\x01\x01\x01".to_vec();
    program.resize(16, 0);
    program.extend([2, 0, 3, 0]); // executable, i386
    program.extend(words(&[1, entry, 52, 0, 0]));
    program.extend([52, 0, 32, 0, 1, 0, 0, 0, 0, 0, 0, 0]);
    program.extend(words(&[1, 0, base, base, size, size, 5, 0x1000])); // all of the file, to be run
    program.extend([0xb8, 1, 0, 0, 0, 0xbb, 42, 0, 0, 0, 0xcd, 0x80]); // eax = exit, ebx = 42, int 0x80
    program
}

#[cfg(target_arch = "x86_64")]
#[tokio::test]
async fn programs_of_32_bits_run() {
    let place = Place::default();
    let file = place.path("image/bin/narrow");
    fs::write(&file, narrow_program()).expect("write");
    fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("chmod");
    if std::process::Command::new(&file).status().is_err() {
        return swarm_sys::testing::skip("this kernel runs no 32-bit programs");
    }
    let (exit, _) = place.run("c", place.config(&["narrow"])).await;
    assert_eq!((exit.code, exit.signal), (42, None));
}

#[tokio::test]
async fn an_init_passes_signals_on_and_collects_orphans() {
    let place = Place::default();
    let with_init = |config| ContainerConfig { init: true, user: "web".into(), ..config };
    // With an init, `sleep` is not the first process, so a signal that it does not handle ends it.
    place.begin("a", with_init(place.config(&["sleep", "1000"]))).await.expect("start");
    let exit =
        within(place.containers.stop("a", libc::SIGTERM, Duration::from_secs(50))).await.expect("stop");
    assert_eq!(exit.code, 143);

    // The parent of the first `sleep` has ended before it.
    let script = "cat /proc/1/comm; grep CapEff /proc/1/status; orphan=$(sleep 0.01 > /dev/null & echo $!); \
                  while [ -e /proc/$orphan ]; do sleep 0.01; done; exit 7";
    let (exit, output) = place.run("b", with_init(place.shell(script))).await;
    assert_eq!((exit.code, output.as_str()), (7, "init\nCapEff:\t0000000000000000"));

    match place.begin("c", with_init(place.config(&["garbage"]))).await {
        Err(StartError::Failed { code, message, .. }) => {
            assert_eq!(
                (code, message.as_str()),
                (
                    126,
                    "exec /bin/garbage: exec format error: it is neither a program nor a script that begins with `#!` and its interpreter"
                )
            );
        }
        other => panic!("{other:?}"),
    }
    for id in ["a", "b", "c"] {
        place.containers.remove(id).await.expect("remove");
    }
    place.assert_clean();
}

#[tokio::test]
async fn kernel_settings_of_its_own_namespaces() {
    let place = Place::default();
    let set =
        |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let names = ["net/core/somaxconn", "kernel/shmmni", "net/ipv4/ip_unprivileged_port_start"];
    let script = names.map(|name| format!("cat /proc/sys/{name}")).join(";");
    let sysctls = set(&[
        ("net.core.somaxconn", "1234"),
        ("kernel.shmmni", "77"),
        ("net.ipv4.ip_unprivileged_port_start", "500"),
    ]);
    let (_, output) = place.run("a", ContainerConfig { sysctls, ..place.shell(&script) }).await;
    assert_eq!(output, "1234\n77\n500");

    for (id, name, why) in [
        ("b", "kernel.panic", "it is a setting of the whole host, not of the container"),
        ("c", "net.no.such", "no such file or directory"),
    ] {
        let config = ContainerConfig { sysctls: set(&[(name, "1")]), ..place.shell("true") };
        let error = place.begin(id, config).await.expect_err("refused");
        assert_eq!(error.to_string(), format!("set sysctl {name}: {why}"));
    }
}

#[tokio::test]
async fn shared_memory_and_the_order_of_killing_are_as_asked() {
    let place = Place::default();
    let script = "df -k /dev/shm | tail -1; cat /proc/self/oom_score_adj";
    let config = ContainerConfig { shm_bytes: 8 << 20, oom_score_adj: 321, ..place.shell(script) };
    let (_, output) = place.run("c", config).await;
    let fields: Vec<&str> = output.split_whitespace().collect();
    assert_eq!((fields[1], fields.last()), ("8192", Some(&"321")), "{output}");
}

#[tokio::test]
async fn memory_that_only_it_sees_is_gone_with_it() {
    let place = Place::default();
    let tmpfs = Mount::Tmpfs {
        target: "/run/secret".into(),
        size_bytes: 4096,
        mode: 0o700,
        options: vec!["exec".into(), "uid=7".into()],
    };
    let config = ContainerConfig {
        mounts: vec![tmpfs],
        ..place.shell(
            "printf '#!/bin/sh\necho executed' > /run/secret/x; chmod 700 /run/secret/x
             stat -c '%a %u' /run /run/secret; /run/secret/x",
        )
    };
    let (_, output) = place.run("c", config).await;
    assert_eq!(output, "755 0\n700 7\nexecuted");
    assert!(!place.path("containers/c/upper/run/secret/x").exists());
}
