//! The container of a task that is `starting`, as Docker's API shows it.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::Value;
use swarm_tests::hosts::{Hosts, until};

fn call(h: &Hosts, line: &str, body: &str) -> Value {
    let mut stream = UnixStream::connect(h.cluster.socket("m1")).unwrap();
    write!(stream, "{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.0 20"), "{line}: {response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap_or_default()
}

#[test]
fn its_first_status_names_a_container_in_which_programs_run() {
    let h = Hosts::patient(1, 1);
    for node in ["m1", "w1"] {
        let health = "--health-cmd 'cat /tmp/ok' --health-interval 100ms --health-retries 1000";
        let flags = format!("--name {node} --constraint node.hostname=={node} --stop-signal KILL {health}");
        h.ok("m1", &format!("service create -d {flags} demo:1 sleep 1d"));
        let filter = format!("GET /tasks?filters=%7B%22service%22:%5B%22{node}%22%5D%7D");
        let mut status = Value::Null;
        until("the task is starting", || {
            // Without a pause: the node reports the container within a second.
            (0..200).any(|_| {
                status = call(&h, &filter, "")[0]["Status"].take();
                status["State"] == "starting"
            })
        });
        let id = status["ContainerStatus"]["ContainerID"].as_str().unwrap_or_else(|| panic!("{status}"));
        let exec = call(&h, &format!("POST /containers/{id}/exec"), r#"{"Cmd": ["touch", "/tmp/ok"]}"#);
        call(&h, &format!("POST /exec/{}/start", exec["Id"].as_str().unwrap()), r#"{"Detach": true}"#);
        h.until_running("m1", node, 1);
    }
    h.end();
}
