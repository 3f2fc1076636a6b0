//! Containers that end with their node: the signals that they get, and the report of the next daemon.

use swarm_worker_executor::{Executor, FoundState};
use swarm_worker_runtime::container::{ContainerConfig, State};
use swarm_worker_runtime::executor::RuntimeExecutor;

use crate::support::{Place, within};

const NODE_STOPPED: &str = "node m1 lost power or rebooted while this task ran";

/// Returns the exit codes and reasons that a new daemon finds.
async fn ends(executor: &RuntimeExecutor) -> Vec<(i32, Option<String>)> {
    let found = executor.recover().await.expect("recover").into_iter();
    let exit = |state| match state {
        FoundState::Exited(exit) => (exit.code, exit.interrupted),
        other => panic!("{other:?}"),
    };
    found.map(|(_, found)| exit(found.state)).collect()
}

#[tokio::test]
async fn all_get_their_stop_signal_and_their_grace_period() {
    let place = Place::default();
    let polite = place.shell("trap 'echo bye; exit 0' INT; echo up; while :; do sleep 0.01; done");
    let polite = ContainerConfig { stop_signal: libc::SIGINT, ..polite };
    let deaf = ContainerConfig { stop_grace_ms: 50, ..place.config(&["sleep", "1000"]) };
    // Older daemons kept the period in a label.
    let mut old = place.config(&["sleep", "1000"]);
    old.labels.insert("swarmd.stop-grace-ms".into(), "50".into());
    place.begin("a", polite).await.expect("start");
    place.begin("b", deaf).await.expect("start");
    place.run("c", place.shell("exit 3")).await;
    place.begin("d", old).await.expect("start");
    place.until_written("a", "up").await;

    let before = place.executor();
    within(before.shutdown_all()).await;
    drop(before);
    for id in ["a", "b", "d"] {
        assert!(matches!(place.containers.state(id).expect("state"), Some(State::Exited(_))), "{id}");
    }
    assert_eq!(place.output("a").await, "up\nbye");
    let stopped = Some("node m1 was shut down".to_owned());
    let killed = (137, stopped.clone());
    assert_eq!(ends(&place.executor()).await, [(0, stopped), killed.clone(), (3, None), killed]);
}

#[tokio::test]
async fn a_loss_of_power_is_told_from_the_loss_of_one_supervisor() {
    let place = Place::default();
    place.begin("a", place.config(&["sleep", "1000"])).await.expect("start");
    place.begin("b", place.config(&["sleep", "1000"])).await.expect("start");
    let kill = |id: &str| match place.containers.state(id).expect("state") {
        Some(State::Running(started)) => {
            let supervisor = nix::unistd::Pid::from_raw(started.supervisor.pid);
            nix::sys::signal::kill(supervisor, nix::sys::signal::Signal::SIGKILL).expect("kill");
        }
        other => panic!("{id} is {other:?}"),
    };
    let daemon = place.executor();
    kill("a");
    let exit = within(daemon.wait("a".into())).await.expect("wait");
    let why = "swarmd-shim, the parent of this task's program, was killed on node m1";
    assert_eq!((exit.code, exit.interrupted.as_deref()), (255, Some(why)));

    drop(daemon);
    kill("b");
    within(async {
        while !matches!(place.containers.state("b"), Ok(Some(State::Lost))) {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    })
    .await;
    assert_eq!(
        ends(&place.executor()).await,
        [(255, Some(why.to_owned())), (255, Some(NODE_STOPPED.to_owned()))]
    );
}
