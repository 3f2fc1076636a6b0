//! Layers from node to node: the leader names a source, which opens its port and sends what was offered, and nothing else.
//! The manifest and the layer of a fake runtime are the name of their image.

use futures::StreamExt;
use swarm_proto::v1;
use swarm_tests::harness::{Cluster, service};
use swarm_worker_executor::Executor;
use swarm_worker_executor::layer::{
    FindImageSourceRequest, GetManifestsRequest, ReadLayerRequest, SourceNode,
};
use tokio::net::TcpStream;

use crate::agent::{all_running, create};

async fn load(cluster: &Cluster, host: &str, image: &str) {
    let archive = futures::stream::iter([Ok(image.to_owned().into())]).boxed();
    cluster.host(host).executor.images().load(archive).await.unwrap();
}

/// Returns the source of an image for w2.
async fn source_of(cluster: &Cluster, image: &str) -> Result<Option<SourceNode>, String> {
    let others = cluster.host("w2").executor.other_nodes().unwrap();
    let request = FindImageSourceRequest { image: image.into(), may_pull: true, ..Default::default() };
    others.find_source(request).await.map(|response| response.source).map_err(|e| e.to_string())
}

/// Reads the manifest and the layer of an image as `host`.
async fn read(
    cluster: &Cluster,
    host: &str,
    source: &SourceNode,
    image: &str,
) -> [Result<Vec<u8>, String>; 2] {
    let others = cluster.host(host).executor.other_nodes().unwrap();
    let reader = others.connect(source.clone()).await.unwrap();
    let manifests =
        reader.manifests(GetManifestsRequest { image: image.into(), digest: String::new() }).await;
    let mut chunks = reader.read_layer(ReadLayerRequest { image: image.into(), ..Default::default() });
    let layer = chunks.next().await.unwrap().map(|chunk| chunk.data.to_vec());
    [manifests.map(|documents| documents.concat()), layer].map(|read| read.map_err(|e| e.to_string()))
}

fn is_refused(read: &[Result<Vec<u8>, String>; 2]) -> bool {
    read.iter().all(|read| read.as_ref().is_err_and(|why| why.contains("has not authorized this transfer")))
}

#[tokio::test]
async fn a_node_reads_the_images_of_its_tasks_from_another_node() {
    let cluster = Cluster::start(1, 2).await;
    let (pinned, tagged) = (format!("app:1@sha256:{}", "a".repeat(64)), "own:1".to_owned());
    for image in [&pinned, &tagged] {
        let name = image.split(':').next().unwrap();
        create(&mut cluster.any().control(), service(name, image, 3)).await.unwrap();
        all_running(&cluster, name, 3).await;
    }
    for image in [pinned.as_str(), tagged.as_str(), "secret:1"] {
        load(&cluster, "w1", image).await;
    }
    load(&cluster, "m1", &pinned).await;
    assert_eq!(source_of(&cluster, &tagged).await, Ok(None), "workers do not resolve tags");
    assert!(source_of(&cluster, "secret:1").await.unwrap_err().contains("no task of this node needs"));
    let addr = cluster.host("w1").addr();
    assert!(TcpStream::connect(&addr).await.is_err(), "the port of a worker is closed without an offer");

    let source = source_of(&cluster, &pinned).await.unwrap().unwrap();
    assert_eq!(source.addr, addr, "the leader has it too, and is not chosen");
    let content = Ok(pinned.clone().into_bytes());
    assert_eq!(read(&cluster, "w2", &source, &pinned).await, [content.clone(), content]);
    assert!(is_refused(&read(&cluster, "w2", &source, "secret:1").await), "another image");
    assert!(is_refused(&read(&cluster, "m1", &source, &pinned).await), "another node");
    let others = cluster.host("w2").executor.other_nodes().unwrap();
    let elsewhere = SourceNode { addr: cluster.host("m1").addr(), ..source };
    assert!(others.connect(elsewhere).await.is_err(), "another node answers at this address");

    load(&cluster, "m1", &tagged).await;
    let source = source_of(&cluster, &tagged).await.unwrap().unwrap();
    let [manifest, _] = read(&cluster, "w2", &source, &tagged).await;
    assert_eq!(manifest.unwrap(), tagged.as_bytes());
}

async fn mark_for_building(cluster: &Cluster, name: &str) {
    let mut control = cluster.any().control();
    let entry = control.get_node(v1::GetNodeRequest { reference: name.into() }).await.unwrap();
    let node = entry.into_inner().entry.unwrap().node.unwrap();
    let mut spec = node.spec.unwrap();
    spec.annotations.get_or_insert_default().labels.insert("swarm.builder".into(), "true".into());
    let version = node.meta.unwrap().version;
    control.update_node(v1::UpdateNodeRequest { node_id: node.id, version, spec: Some(spec) }).await.unwrap();
}

#[tokio::test]
async fn steps_of_builds_come_only_from_marked_nodes() {
    let cluster = Cluster::start(1, 2).await;
    create(&mut cluster.any().control(), service("web", "web:1", 3)).await.unwrap();
    all_running(&cluster, "web", 3).await;
    let [step, other_step] = ["a", "b"].map(|digit| format!("sha256:{}", digit.repeat(64)));
    load(&cluster, "w1", &step).await;
    load(&cluster, "w1", &other_step).await;
    let [manager, worker] = ["m1", "w2"].map(|host| cluster.host(host).executor.other_nodes().unwrap());
    let nothing = v1::FindBuildStepResponse::default();
    assert_eq!(manager.find_build_step(step.clone()).await.unwrap(), nothing, "w1 is not marked");
    mark_for_building(&cluster, "w1").await;
    assert_eq!(worker.find_build_step(step.clone()).await.unwrap(), nothing, "w2 is not marked");
    let found = manager.find_build_step(step.clone()).await.unwrap();
    assert_eq!(found.result.unwrap().diff_id, step);
    let source = found.source.unwrap();
    for (others, layer, is_sent) in
        [(&manager, &step, true), (&manager, &other_step, false), (&worker, &step, false)]
    {
        let reader = others.connect(source.clone()).await.unwrap();
        let mut chunks = reader.read_layer(ReadLayerRequest { diff_id: layer.clone(), ..Default::default() });
        let chunk = chunks.next().await.unwrap();
        assert_eq!(chunk.is_ok(), is_sent, "{layer}: {chunk:?}");
    }
}
