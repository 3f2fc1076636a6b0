//! Stacks with many services or tasks.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::*;

/// Passes a client's connection on, and counts its calls: each begins with a HEADERS frame of HTTP/2.
async fn relay(mut client: UnixStream, socket: &Path, calls: &AtomicUsize) -> std::io::Result<()> {
    const PREFACE_BYTES: usize = 24;
    const HEADERS: u8 = 1;
    let mut server = UnixStream::connect(socket).await?;
    let ((mut requests, mut to_client), (mut answers, mut to_server)) = (client.split(), server.split());
    let count = async {
        let mut content = vec![0; PREFACE_BYTES];
        loop {
            requests.read_exact(&mut content).await?;
            to_server.write_all(&content).await?;
            let mut head = [0; 9];
            requests.read_exact(&mut head).await?;
            calls.fetch_add(usize::from(head[3] == HEADERS), Ordering::Relaxed);
            to_server.write_all(&head).await?;
            content.resize(usize::from_be_bytes([0, 0, 0, 0, 0, head[0], head[1], head[2]]), 0);
        }
    };
    tokio::select! {
        ended = count => ended,
        ended = tokio::io::copy(&mut answers, &mut to_client) => ended.map(drop),
    }
}

async fn calls_of_unchanged_deploy(cluster: &Cluster, services: usize) -> usize {
    let service = |n| {
        format!(
            "  s{n}: {{image: 'web:1', deploy: {{restart_policy: {{max_attempts: 3}}, update_config: {{monitor: 1ms}}}}}}\n"
        )
    };
    let file = format!("services:\n{}", (0..services).map(service).collect::<String>());
    let mut stack = Stack::new(cluster, format!("with{services}"));
    stack.deploy(&file, "--quiet").await.unwrap();
    let socket = std::mem::replace(&mut stack.socket, stack.dir.path().join("relay.sock"));
    let (listener, calls) = (UnixListener::bind(&stack.socket).unwrap(), AtomicUsize::new(0));
    let clients = futures::stream::repeat(()).then(|()| listener.accept());
    // A client ends by closing its connection.
    let relays =
        clients.for_each_concurrent(None, |client| relay(client.unwrap().0, &socket, &calls).map(drop));
    tokio::select! {
        () = relays => unreachable!("the listener has no end"),
        output = stack.deploy(&file, "--prune") => assert!(output.unwrap().contains("is up to date")),
    }
    calls.into_inner()
}

#[tokio::test]
async fn a_deploy_without_a_change_makes_the_same_calls_for_any_number_of_services() {
    let cluster = cluster().await;
    let few = calls_of_unchanged_deploy(&cluster, 1).await;
    assert!(few > 0);
    assert_eq!(calls_of_unchanged_deploy(&cluster, 12).await, few);
}

#[tokio::test]
async fn a_network_that_is_too_small_stops_a_deploy_and_is_a_warning_for_a_service() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    let file = |replicas| {
        format!(
            "networks: {{default: {{ipam: {{config: [{{subnet: 10.7.0.0/29}}]}}}}}}\n\
             services: {{web: {{image: 'web:1', deploy: {{replicas: {replicas}, update_config: {{monitor: 1ms}}}}}}}}"
        )
    };
    let shortage = "network shop_default (10.7.0.0/29) has 5 addresses, and its services need 6";
    assert!(stack.deploy(&file(5), "--quiet").await.unwrap_err().contains(shortage), "{}", stack.log);
    stack.expect(stack.stored().await.is_empty() && stack.objects().await.is_empty(), "nothing is created");
    stack.deploy(&file(4), "--quiet").await.unwrap();
    assert!(stack.run("service scale -d shop_web=5").await.unwrap().contains(shortage), "{}", stack.log);
}
