//! The calls with which `adopt` reaches the data and the Docker daemon of a worker.

use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::net::UnixListener;
use std::path::Path;

use swarm_proto::client::{NodeApi, node_api};
use swarm_proto::v1::{ConnectDockerRequest, ImportOwnVolumeRequest, MeasureDirectoriesRequest};
use swarm_tests::hosts::{Hosts, until};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::transport::Endpoint;

#[test]
fn an_admin_imports_a_directory_and_reaches_docker() {
    let h = Hosts::patient(1, 1);
    let node = h.node("m1", "w1").unwrap()["ID"].as_str().unwrap().to_owned();
    let connect = async |suffix: &str| {
        let endpoint =
            Endpoint::try_from(format!("unix://{}{suffix}", h.cluster.socket("m1").display())).unwrap();
        node_api(endpoint.connect().await.unwrap(), Some(node.parse().unwrap()))
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (admin, mut viewer) = (connect("").await, connect(".viewer").await);
        only_a_final_pass_replaces_the_volume(&h, admin.clone()).await;
        the_space_of_a_copy_is_measured(h.scratch(), admin.clone()).await;
        only_the_socket_of_docker_is_reached(h.scratch(), admin).await;
        let measured = viewer.measure_directories(MeasureDirectoriesRequest::default()).await;
        assert_eq!(measured.unwrap_err().code(), Code::PermissionDenied);
        assert_eq!(
            viewer.connect_docker(tokio_stream::empty()).await.unwrap_err().code(),
            Code::PermissionDenied
        );
        assert_eq!(
            viewer.import_own_volume(tokio_stream::empty()).await.unwrap_err().code(),
            Code::PermissionDenied
        );
    });
    h.end();
}

async fn only_a_final_pass_replaces_the_volume(h: &Hosts, mut api: NodeApi) {
    let (source, volumes) = (h.scratch().join("source"), h.cluster.state_dir("w1").join("volumes"));
    std::fs::create_dir(&source).unwrap();
    let mut pages = vec![7; 1 << 20];
    for is_finished in [false, true] {
        std::fs::write(source.join("table"), &pages).unwrap();
        std::fs::write(source.join("lock"), "1").unwrap();
        chown(source.join("table"), Some(999), Some(999)).unwrap();
        let (requests, receiver) = mpsc::channel(1);
        let mut responses = api.import_own_volume(ReceiverStream::new(receiver)).await.unwrap().into_inner();
        let mut pass = async |is_final| {
            let directory = source.display().to_string();
            requests
                .send(ImportOwnVolumeRequest { name: "db".into(), directory, is_final, ..Default::default() })
                .await
                .unwrap();
            loop {
                let response = responses.message().await.unwrap().unwrap();
                if response.done {
                    return response.bytes;
                }
            }
        };
        assert!(pass(false).await > 1 << 20);
        assert!(!volumes.join("db").exists());
        if is_finished {
            pages[500_000] = 8;
            std::fs::write(source.join("table"), &pages).unwrap();
            std::fs::remove_file(source.join("lock")).unwrap();
            assert!(pass(true).await < 20_000, "only the changed block is copied");
        }
    }
    let data = volumes.join("db/_data");
    assert!(std::fs::read(data.join("table")).unwrap() == pages && !data.join("lock").exists());
    assert_eq!(data.join("table").metadata().unwrap().uid(), 999);
    until("the abandoned copy is removed", || {
        !std::fs::read_dir(&volumes)
            .unwrap()
            .any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with(".making"))
    });
}

async fn the_space_of_a_copy_is_measured(scratch: &Path, mut api: NodeApi) {
    let directory = scratch.join("measured");
    std::fs::create_dir(&directory).unwrap();
    std::fs::File::create(directory.join("sparse")).unwrap().set_len(1 << 30).unwrap();
    std::fs::write(directory.join("file"), vec![7; 1 << 20]).unwrap();
    std::fs::hard_link(directory.join("file"), directory.join("link")).unwrap();
    let path = directory.display().to_string();
    let measured =
        api.measure_directories(MeasureDirectoriesRequest { directories: vec![path.clone()] }).await;
    let bytes = measured.unwrap().into_inner().bytes[&path];
    assert!((1 << 20..2 << 20).contains(&bytes), "{bytes}");
}

async fn only_the_socket_of_docker_is_reached(directory: &Path, mut api: NodeApi) {
    let request = |name: &str, data: &'static str| ConnectDockerRequest {
        socket: directory.join(name).display().to_string(),
        data: data.into(),
        only_if_running: false,
    };
    let _other = UnixListener::bind(directory.join("other.sock")).unwrap();
    let refused = api.connect_docker(tokio_stream::iter([request("other.sock", "")])).await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);

    let listener = UnixListener::bind(directory.join("docker.sock")).unwrap();
    let (requests, receiver) = mpsc::channel(2);
    for data in ["", "ping"] {
        requests.send(request("docker.sock", data)).await.unwrap();
    }
    let mut responses = api.connect_docker(ReceiverStream::new(receiver)).await.unwrap().into_inner();
    let (mut connection, mut received) = (listener.accept().unwrap().0, [0; 4]);
    connection.read_exact(&mut received).unwrap();
    connection.write_all(b"pong").unwrap();
    drop(connection);
    let mut returned = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        returned.extend(response.data);
    }
    assert_eq!((&received[..], &returned[..]), (&b"ping"[..], &b"pong"[..]));
}
