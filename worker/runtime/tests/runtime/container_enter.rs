//! Further programs in running containers.

use std::process::Output;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_worker_runtime::container::{ContainerConfig, EnterError};
use swarm_worker_shim::enter::{ExecConfig, Frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{Place, within};

fn shell(script: &str) -> ExecConfig {
    ExecConfig { args: ["sh", "-c", script].map(str::to_owned).to_vec(), ..ExecConfig::default() }
}

async fn running(config: ContainerConfig, place: &Place) {
    place.begin("c", config).await.expect("start");
}

async fn run(place: &Place, program: &ExecConfig) -> (i32, String, String) {
    let child = place.containers.enter("c", program).expect("enter");
    let Output { status, stdout, stderr } = within(child.wait_with_output()).await.expect("output");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("utf-8").trim_end().to_owned();
    (status.code().expect("a code"), text(stdout), text(stderr))
}

#[tokio::test]
async fn it_has_the_oom_score_of_the_container() {
    let place = Place::default();
    running(ContainerConfig { oom_score_adj: 321, ..place.config(&["sleep", "1000"]) }, &place).await;
    assert_eq!(run(&place, &shell("cat /proc/self/oom_score_adj")).await.1, "321");
}

#[tokio::test]
async fn it_is_in_the_container_and_its_end_is_told() {
    let place = Place::default();
    running(
        ContainerConfig { env: vec!["A=1".into()], hostname: "h".into(), ..place.config(&["sleep", "1000"]) },
        &place,
    )
    .await;
    let script = "echo $A $(hostname) $(cat /proc/1/comm); echo oops >&2; exit 7";
    assert_eq!(run(&place, &shell(script)).await, (7, "1 h sleep".into(), "oops".into()));
    let user = ExecConfig {
        user: "web".into(),
        cwd: "/tmp".into(),
        env: vec!["A=2".into()],
        ..shell("id -u; pwd; echo $A $HOME")
    };
    assert_eq!(run(&place, &user).await.1, "33\n/tmp\n2 /srv");
    let (code, _, err) =
        run(&place, &ExecConfig { args: vec!["no-such".into()], ..ExecConfig::default() }).await;
    assert_eq!(code, 127);
    assert!(err.contains("no-such"), "{err}");
    let killed = run(&place, &shell("kill -9 $$")).await.0;
    assert_eq!(killed, 137);
    let limited = run(&place, &shell("ulimit -n; grep Seccomp: /proc/self/status")).await.1;
    assert_eq!(limited, "1024\nSeccomp:\t2");
}

#[tokio::test]
async fn a_program_that_is_dropped_ends() {
    let place = Place::default();
    running(place.config(&["sleep", "1000"]), &place).await;
    let mut child = place.containers.enter("c", &shell("echo up; exec sleep 2000")).expect("enter");
    let mut up = [0; 3];
    within(child.stdout.as_mut().expect("piped").read_exact(&mut up)).await.expect("it runs");
    drop(child);
    within(async {
        while run(&place, &shell("ps | grep '[s]leep 2000'")).await.0 == 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// The container's first process does not wait for orphans: without another parent, they stay zombies.
#[tokio::test]
async fn sigterm_ends_all_that_was_started_where_that_is_wanted() {
    let place = Place::default();
    running(place.config(&["sleep", "1000"]), &place).await;
    let script = "(setsid sleep 2001 &); (sleep 2002; true) & echo up; sleep 2003; true";
    let program = ExecConfig { ends_whole: true, ..shell(script) };
    let mut child = place.containers.enter("c", &program).expect("enter");
    let mut up = [0; 3];
    within(child.stdout.as_mut().expect("piped").read_exact(&mut up)).await.expect("it runs");
    let others = shell("ps -o stat,args | grep -c -e '[s]leep 200' -e '^Z'");
    within(async {
        // The three processes, and the shells that started two of them.
        while run(&place, &others).await.1 != "5" {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let pid = i32::try_from(child.id().expect("it runs")).expect("a pid");
    kill(Pid::from_raw(pid), Signal::SIGTERM).expect("signal");
    assert_eq!(within(child.wait()).await.expect("ended").code(), Some(137));
    assert_eq!(run(&place, &others).await.1, "0");

    let program = ExecConfig { ends_whole: true, ..shell("sleep 2004 >/dev/null 2>&1 & exit 4") };
    assert_eq!(run(&place, &program).await.0, 4);
    assert_eq!(run(&place, &others).await.1, "1", "as in Docker, it goes on");
}

#[tokio::test]
async fn a_terminal_takes_what_is_typed_and_its_size() {
    let place = Place::default();
    running(place.config(&["sleep", "1000"]), &place).await;
    let program = ExecConfig {
        tty: Some((10, 20)),
        ..shell("stty size; read line; stty size; echo got $line; exit 3")
    };
    let mut child = place.containers.enter("c", &program).expect("enter");
    let mut input = child.stdin.take().expect("piped");
    let mut output = child.stdout.take().expect("piped");
    let mut seen = Vec::new();
    while !String::from_utf8_lossy(&seen).contains("10 20") {
        if within(output.read_buf(&mut seen)).await.expect("read") == 0 {
            panic!("{:?}", within(child.wait_with_output()).await);
        }
    }
    let typed = [Frame::Size(30, 40).encode(), Frame::Input(b"hello\n".to_vec()).encode()].concat();
    input.write_all(&typed).await.expect("typed");
    within(output.read_to_end(&mut seen)).await.expect("read");
    let text = String::from_utf8_lossy(&seen).into_owned();
    assert!(text.contains("30 40") && text.contains("got hello"), "{text}");
    assert_eq!(within(child.wait()).await.expect("ended").code(), Some(3));
}

#[tokio::test]
async fn who_does_not_run_cannot_be_entered() {
    let place = Place::default();
    place.run("c", place.shell("exit 0")).await;
    assert!(matches!(place.containers.enter("c", &shell("true")), Err(EnterError::NotRunning(_))));
    assert!(matches!(place.containers.enter("none", &shell("true")), Err(EnterError::NotRunning(_))));
}
