//! Recovery after the daemon or a supervisor was killed; nothing may be left behind.

use std::fs;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_types::time::Clock;
use swarm_worker_runtime::container::{ContainerConfig, LogOptions, State};
use swarm_worker_shim::record::Process;

use crate::support::{DEADLINE, Place, SystemClock, bind, open, within};

fn kill_process(pid: i32) {
    kill(Pid::from_raw(pid), Signal::SIGKILL).expect("kill");
}

async fn until_gone(processes: &[Process]) {
    let deadline = Instant::now() + DEADLINE;
    while let Some(left) = processes.iter().find(|process| process.is_present()) {
        assert!(Instant::now() < deadline, "{left:?} lives on");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn started(place: &Place, id: &str) -> swarm_worker_runtime::container::Started {
    match place.containers.state(id).expect("state") {
        Some(State::Running(started)) => started,
        other => panic!("{id} is {other:?}"),
    }
}

#[tokio::test]
async fn a_new_daemon_finds_what_runs_and_what_has_ended() {
    let mut place = Place::default();
    place
        .begin("runs", place.shell("echo before; until [ -e /go ]; do sleep 0.01; done; echo after; exit 9"))
        .await
        .expect("start");
    place.run("ended", place.shell("exit 3")).await;
    place.containers.create("made", place.shell("true")).await.expect("create");
    let before = started(&place, "runs").await;
    place.reopen();
    let found = place.containers.recover().await.expect("recover");
    let states: Vec<_> = found.iter().map(|f| (f.id.as_str(), &f.state)).collect();
    assert_eq!(states.len(), 3);
    assert!(matches!(states[0], ("ended", State::Exited(exit)) if exit.code == 3));
    assert_eq!(states[1], ("made", &State::Created));
    assert_eq!(states[2], ("runs", &State::Running(before)));
    fs::write(place.path("containers/runs/upper/go"), "").expect("write");
    // The overlay may not show changes made directly in its upper directory: kill the container if it did not end.
    let exit = tokio::time::timeout(Duration::from_secs(2), place.containers.wait("runs")).await;
    let code = match exit {
        Ok(exit) => exit.expect("wait").code,
        Err(_) => within(place.containers.kill("runs")).await.expect("kill").code,
    };
    assert!(code == 9 || code == 137);
    assert!(place.output("runs").await.contains("before"));
    for id in ["runs", "ended", "made"] {
        place.containers.remove(id).await.expect("remove");
    }
    place.assert_clean();
}

#[tokio::test]
async fn a_killed_supervisor_takes_its_container_with_it() {
    let place = Place::default();
    place.begin("c", place.shell("trap '' TERM HUP; sleep 1000 & sleep 1000 & wait")).await.expect("start");
    let processes = started(&place, "c").await;
    let wait = within(place.containers.wait("c"));
    kill_process(processes.supervisor.pid);
    let exit = wait.await.expect("wait");
    assert_eq!((exit.code, exit.error.as_deref()), (255, Some("supervisor lost")));
    until_gone(&[processes.init]).await;
    place.containers.remove("c").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn a_killed_container_is_told_as_killed() {
    let place = Place::default();
    place.begin("c", place.shell("sleep 1000")).await.expect("start");
    kill_process(started(&place, "c").await.init.pid);
    let exit = within(place.containers.wait("c")).await.expect("wait");
    assert_eq!((exit.code, exit.signal, exit.oom_killed), (137, Some(9), false));
}

#[tokio::test]
async fn power_loss_is_settled_at_the_next_start() {
    let mut place = Place::default();
    place.begin("c", place.shell("echo before; sleep 1000")).await.expect("start");
    place.until_written("c", "before").await;
    let processes = started(&place, "c").await;
    kill_process(processes.supervisor.pid);
    kill_process(processes.init.pid);
    // `kill` returns before the processes have ended, but after a loss of power none would be left
    until_gone(&[processes.supervisor, processes.init]).await;
    fs::create_dir(place.path("containers/.creating-x")).expect("mkdir");
    fs::create_dir(place.path("containers/.removing-y")).expect("mkdir");
    fs::create_dir(place.path("containers/empty")).expect("mkdir");
    place.reopen();
    let found = place.containers.recover().await.expect("recover");
    assert_eq!(found.len(), 1);
    let State::Exited(exit) = &found[0].state else { panic!("{found:?}") };
    assert_eq!(exit.error.as_deref(), Some("node stopped"));
    assert!(exit.finished_at_ms <= SystemClock.now().as_millis());
    assert_eq!(place.output("c").await, "before", "the log is still there");
    assert_eq!(fs::read_dir(place.path("containers")).expect("read").count(), 1);
    place.containers.remove("c").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn only_groups_of_lost_containers_are_swept_away() {
    let place = Place::default();
    let Some(hierarchy) = place.containers.controllers().hierarchies.first().cloned() else {
        swarm_sys::testing::skip("this machine has no cgroups");
        return;
    };
    let own = hierarchy.mount.join(place.parent.trim_start_matches('/')).join("host");
    let stray = hierarchy.mount.join(place.containers.cgroup_parent().trim_start_matches('/')).join("stray");
    fs::create_dir(&own).expect("mkdir");
    fs::create_dir_all(stray.join("below")).expect("mkdir");
    let mut lost = Command::new("sleep").arg("1000").spawn().expect("sleep");
    fs::write(stray.join("below/cgroup.procs"), lost.id().to_string()).expect("join");
    place.begin("c", place.shell("sleep 1000")).await.expect("start");
    let reaper = tokio::task::spawn_blocking(move || lost.wait());
    let found = place.containers.recover().await.expect("recover");
    assert!(matches!(found[0].state, State::Running(_)), "{found:?}");
    assert!(!stray.exists() && own.exists());
    assert!(!reaper.await.expect("reaper").expect("wait").success(), "killed");
    fs::remove_dir(own).expect("rmdir");
    place.containers.remove("c").await.expect("remove");
    place.assert_clean();
}

#[tokio::test]
async fn a_hundred_lives_leave_nothing() {
    let place = Place::default();
    let count = |what: &str| fs::read_dir(what).expect("read").count();
    let before = count("/proc/self/fd");
    for n in 0..100 {
        let id = format!("c{n}");
        if n % 2 == 0 {
            let (exit, output) = place.run(&id, place.shell("echo hi; exit 1")).await;
            assert_eq!((exit.code, output.as_str()), (1, "hi"));
        } else {
            place.begin(&id, place.shell("sleep 1000 & sleep 1000")).await.expect("start");
        }
        place.containers.remove(&id).await.expect("remove");
    }
    place.assert_clean();
    assert_eq!(count(place.path("containers").to_str().expect("utf-8")), 0);
    // Other tests in this process open and close files, too; a leak here would be at least a hundred.
    assert!(count("/proc/self/fd") < before + 80, "descriptors left");
}

/// Only run by `killed_daemons_leave_nothing`, which kills this daemon.
#[tokio::test]
#[ignore = "a process of the test below"]
async fn daemon_to_be_killed() {
    let (Ok(dir), Ok(parent)) = (std::env::var("SWARM_TEST_DIR"), std::env::var("SWARM_TEST_PARENT")) else {
        return;
    };
    let containers = open(dir.as_ref(), &parent);
    containers.recover().await.expect("recover");
    let args = ["sh", "-c", "sleep 0.003; echo done"].map(str::to_owned).to_vec();
    let image = std::path::Path::new(&dir).join("image");
    for n in 0..=u32::MAX {
        let id = format!("c{}", n % 3);
        let config =
            ContainerConfig { layers: vec![image.clone()], args: args.clone(), ..ContainerConfig::default() };
        containers.remove(&id).await.expect("remove");
        containers.create(&id, config).await.expect("create");
        if n % 4 != 3 {
            containers.start(&id).await.expect("start");
        }
        if n % 2 == 0 && n % 4 != 3 {
            containers.wait(&id).await.expect("wait");
        }
    }
}

#[tokio::test]
async fn killed_daemons_leave_nothing() {
    let mut place = Place::default();
    let mut seen = [0u32; 3]; // created, running, exited
    // On a busy machine, a daemon gets less done in the same time, so there are more and longer rounds.
    for round in 0u64..600 {
        if round >= 60 && round % 10 == 0 && seen.iter().all(|n| *n > 0) {
            return;
        }
        let mut daemon = Command::new(std::env::current_exe().expect("own path"))
            .args(["--exact", "container_recover::daemon_to_be_killed", "--ignored", "--nocapture"])
            .env("SWARM_TEST_DIR", place.dir.path())
            .env("SWARM_TEST_PARENT", &place.parent)
            .env("SWARM_TEST_SHIM", crate::support::shim())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("run");
        // Each round kills the daemon at another moment.
        tokio::time::sleep(Duration::from_micros(15_000 + round * 1_237 % (40_000 + 200 * round))).await;
        daemon.kill().expect("kill");
        daemon.wait().expect("reap");
        place.reopen();
        let found = place.containers.recover().await.expect("recover");
        for f in &found {
            match &f.state {
                State::Created => seen[0] += 1,
                State::Running(_) => seen[1] += 1,
                State::Exited(exit) => {
                    seen[2] += 1;
                    // 137: killed by a removal that was interrupted.
                    let lost = matches!(exit.error.as_deref(), Some("supervisor lost" | "node stopped"));
                    let fine = exit.code == 0 || exit.code == 137 || lost;
                    assert!(fine, "round {round}: {exit:?}");
                }
                other => panic!("round {round}: {other:?} lasts"),
            }
        }
        if round % 10 == 9 {
            for f in found {
                if matches!(f.state, State::Running(_)) {
                    let code = within(place.containers.wait(&f.id)).await.expect("wait").code;
                    // 137: as above, but the end was not yet recorded.
                    assert!(code == 0 || code == 137, "round {round}: {} ended with {code}", f.id);
                    if code == 0 {
                        let lines = place.lines(&f.id, LogOptions::default()).await;
                        assert_eq!(&lines.last().expect("a line").content[..], b"done");
                    }
                }
                place.containers.remove(&f.id).await.expect("remove");
            }
            place.assert_clean();
            let left = fs::read_dir(place.path("containers")).expect("read").count();
            assert_eq!(left, 0);
        }
    }
    panic!("not every state was met: {seen:?}");
}

/// True if a program in the container can connect to the socket.
fn reaches(pid: i32, target: &str) -> bool {
    UnixStream::connect(format!("/proc/{pid}/root{target}")).is_ok()
}

#[tokio::test]
async fn containers_get_a_socket_that_was_made_anew() {
    let place = Place::default();
    let socket = place.path("api.sock");
    let before = UnixListener::bind(&socket).expect("bind");
    let mut config = place.config(&["sleep", "1000"]);
    config.mounts = vec![bind(&socket, "/run/a.sock", false), bind(&socket, "/run/b.sock", true)];
    place.begin("c", config).await.expect("start");
    let pid = started(&place, "c").await.init.pid;
    assert!(reaches(pid, "/run/a.sock") && reaches(pid, "/run/b.sock"));

    drop(before);
    fs::remove_file(&socket).expect("remove");
    let _after = UnixListener::bind(&socket).expect("bind again");
    assert!(!reaches(pid, "/run/a.sock"));
    place.containers.remount(&socket).await;
    assert!(reaches(pid, "/run/a.sock") && reaches(pid, "/run/b.sock"));
    let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo")).expect("mounts");
    let access = |target| {
        let line: Vec<&str> = mounts.lines().filter(|line| line.contains(target)).collect();
        line.iter().map(|line| line.split(' ').nth(5).unwrap()[..2].to_owned()).collect::<Vec<_>>()
    };
    assert_eq!((access("/run/a.sock"), access("/run/b.sock")), (vec!["rw".into()], vec!["ro".into()]));
    within(place.containers.kill("c")).await.expect("kill");
    place.containers.remove("c").await.expect("remove");
    place.assert_clean();
}
