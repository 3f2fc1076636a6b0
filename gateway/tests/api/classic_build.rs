//! Tests of builds with Docker's classic builder (`DOCKER_BUILDKIT=0`), as the SDK for Python uses it.

use serde_json::json;
use swarm_proto::v1;
use swarm_types::network::Network;
use tonic::Status;
use v1::build_image_response::Message as Built;

use crate::manager;
use crate::mock::{Services, World};

fn event(message: Built) -> v1::BuildImageResponse {
    v1::BuildImageResponse { number: 1, message: Some(message), ..Default::default() }
}

fn header(world: &World) -> v1::BuildHeader {
    let asked: v1::BuildImageRequest = world.services.asked("BuildImage");
    let Some(v1::build_image_request::Message::Header(header)) = asked.message else { panic!("{asked:?}") };
    header
}

#[tokio::test]
async fn steps_are_printed_as_docker_prints_them() {
    let title = |text: &str| event(Built::Step(v1::BuildStep { text: text.into() }));
    let steps = vec![
        title("[internal] load build context"),
        title("[build 2/3] RUN make"),
        v1::BuildImageResponse { is_stderr: true, ..event(Built::Output("slow\n".into())) },
        event(Built::StepDone(v1::BuildStepDone { cached: true, duration_ms: 0 })),
    ];
    let world = World::new(Services::default().stream("NodeApi/BuildImage", steps));
    let reply = world.post("/v1.45/build?t=app", "").await;
    let lines: Vec<serde_json::Value> =
        reply.body.lines().filter(|l| l.starts_with('{')).map(|l| serde_json::from_str(l).unwrap()).collect();
    let text = ["Step 2/3 : RUN make\n", "\u{1b}[91mslow\n\u{1b}[0m", " ---> Using cache\n"];
    assert_eq!(lines, text.map(|text| json!({"stream": text})));
}

#[tokio::test]
async fn hosts_a_network_and_images_for_the_cache_have_an_effect() {
    let images = v1::ListOwnImagesResponse {
        images: vec![v1::ImageInfo {
            id: "sha256:0a".into(),
            tags: vec!["app:1".into()],
            ..Default::default()
        }],
        ..Default::default()
    };
    let get = |asked: v1::GetNetworkRequest| match asked.reference.as_str() {
        "front" => {
            let network = Network { id: "net1".into(), ..Network::default() };
            Ok(v1::GetNetworkResponse { network: Some((&network).into()), ..Default::default() })
        }
        _ => Err(Status::not_found("no such network")),
    };
    let services = manager()
        .try_reply("Control/GetNetwork", get)
        .answer("LocalNode/ListOwnImages", images)
        .answer("NodeApi/BuildImage", event(Built::ImageId("sha256:0a".into())));
    let world = World::new(services);
    for (image, no_cache) in [("app:1", false), ("other", true)] {
        let cache = format!("%5B%22{image}%22%5D"); // ["image"]
        let path = format!("/build?extrahosts=db:10.0.0.7&networkmode=none&cachefrom={cache}");
        assert_eq!(world.post(&path, "").await.status, 200);
        let header = header(&world);
        assert_eq!((header.no_cache, header.network.as_str()), (no_cache, "none"));
        assert_eq!(header.hosts["db"], "10.0.0.7");
    }
    assert_eq!(world.post("/build?networkmode=nope", "").await.status, 404);
    let reply = world.post("/build?networkmode=front", "").await;
    assert!(reply.status == 400 && reply.body.contains("swarm-scoped network"), "{}", reply.body);
}

#[tokio::test]
async fn limits_hold_for_the_steps() {
    let services =
        Services::default().answer("NodeApi/BuildImage", event(Built::ImageId("sha256:0a".into())));
    let world = World::new(services);
    let limits = "memory=2048&memswap=4096&cpushares=512&cpuperiod=1000&cpuquota=500&cpusetcpus=0&cpusetmems=1&cgroupparent=/batch";
    world.post(&format!("/v1.45/build?{limits}"), "").await;
    let header = header(&world);
    assert_eq!((header.memory_bytes, header.nano_cpus), (2048, 500_000_000));
    let expected = v1::StandaloneSettings {
        cpu_shares: 512,
        cpus: "0".into(),
        memory_nodes: "1".into(),
        memory_and_swap_bytes: 4096,
        isolation: Some(v1::Isolation { cgroup_parent: "/batch".into(), ..Default::default() }),
        ..Default::default()
    };
    assert_eq!(header.step_settings, Some(expected));
    assert!(world.post("/v1.45/build?cpushares=many", "").await.body.contains("cpushares: many"));
}
