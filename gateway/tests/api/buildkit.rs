//! Tests builds of clients with BuildKit (buildx, Docker Compose 2) over their real protocol; the node is a mock.

use std::io::Read;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bollard_buildkit_proto as proto;
use prost::Message;
use proto::google::rpc;
use proto::moby::buildkit::v1 as api;
use serde_json::{Value, json};
use swarm_proto::v1;
use tonic::{Code, Status};
use v1::build_image_request::Message as Input;
use v1::build_image_response::Message as Output;

use crate::buildkit_client::{Client, Folders, MODIFIED_NS, upgraded};
use crate::info;
use crate::mock::{Services, World};

const IMAGE: &str = "sha256:0123456789012345678901234567890123456789012345678901234567890123";
const DOCKERFILE: &str = "# syntax=docker/dockerfile:1\nFROM scratch\nCOPY . /\n";

fn event(number: u32, message: Output) -> v1::BuildImageResponse {
    v1::BuildImageResponse { number, message: Some(message), ..Default::default() }
}

/// Received by the node: the request, the context, and the answers to its questions.
#[derive(Default)]
struct Received {
    header: v1::BuildHeader,
    context: Vec<u8>,
    answers: Vec<v1::BuildAnswer>,
}

impl Received {
    /// Returns the names in the archive, each with its content or the target of the link.
    fn files(&self) -> Vec<(String, String)> {
        let mut archive = tar::Archive::new(&self.context[..]);
        let entries = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let (name, mut text) = (entry.path().unwrap().display().to_string(), String::new());
            entry.read_to_string(&mut text).unwrap();
            let link = entry.link_name().unwrap().map(|link| format!("-> {}", link.display()));
            (name, link.unwrap_or(text))
        });
        entries.collect()
    }
}

/// Content of a file that is large enough to be kept.
const LARGE: &str = match std::str::from_utf8(&[b'x'; 100_000]) {
    Ok(text) => text,
    Err(_) => panic!("it is ASCII"),
};

/// A node that has kept `large` and `small` of a context with the same key, requests a secret, and then ends the build with `end`.
fn node(
    end: impl Fn() -> Result<Vec<v1::BuildImageResponse>, Status> + Send + Sync + 'static,
) -> (Services, Arc<Mutex<Received>>) {
    let received = Arc::new(Mutex::new(Received::default()));
    let seen = Arc::clone(&received);
    let talk = move |request: v1::BuildImageRequest| {
        let mut seen = seen.lock().unwrap();
        Ok(Some(match request.message.unwrap() {
            Input::Header(header) => {
                seen.header = header;
                let file = |(name, size_bytes)| v1::BuildContextFile {
                    path: format!("context/{name}"),
                    mode: 0o644,
                    size_bytes,
                    modified_ns: MODIFIED_NS,
                };
                let files = [("large", LARGE.len() as u64), ("small", 5)].map(file).into();
                vec![event(0, Output::ContextFiles(v1::BuildContextFiles { files, last: true }))]
            }
            Input::Chunk(bytes) => {
                seen.context.extend(bytes);
                Vec::new()
            }
            Input::ContextEnd(_) => {
                let about = Some(v1::build_question::About::Secret("key".into()));
                vec![
                    event(2, Output::Step(v1::BuildStep { text: "[2/2] COPY . /".into() })),
                    event(0, Output::Question(v1::BuildQuestion { number: 1, about })),
                ]
            }
            Input::Answer(answer) => {
                seen.answers.push(answer);
                end()?
            }
        }))
    };
    let image = v1::ImageInfo { id: IMAGE.into(), ..v1::ImageInfo::default() };
    let found = v1::GetImageResponse { image: Some(image), config: "{}".into(), ..Default::default() };
    let services = Services::default()
        .answer("LocalNode/Info", info("active", true))
        .answer("NodeApi/GetImage", found)
        .answer("NodeApi/TagImage", v1::TagImageResponse {})
        .talk("NodeApi/BuildImage", talk);
    (services, received)
}

fn folders() -> Folders {
    let context =
        vec![(".dockerignore", "left-out\n"), ("large", LARGE), ("left-out", "x"), ("small", "hello")];
    [("dockerfile", vec![("Dockerfile", DOCKERFILE)]), ("context", context)].into()
}

fn image(name: &str) -> Vec<api::Exporter> {
    vec![api::Exporter { r#type: "moby".into(), attrs: [("name".to_owned(), name.to_owned())].into() }]
}

#[tokio::test]
async fn an_image_is_built_from_the_files_of_the_session() {
    let done = || {
        let cached = v1::BuildStepDone { cached: true, duration_ms: 1 };
        Ok(vec![event(2, Output::StepDone(cached)), event(0, Output::ImageId(IMAGE.into()))])
    };
    let (services, received) = node(done);
    let world = World::new(services);
    let mut client = Client::connect(&world.docker).await;
    let workers =
        client.control().list_workers(api::ListWorkersRequest::default()).await.unwrap().into_inner();
    assert_eq!(workers.record[0].platforms[0].os, "linux");

    client.open_session("s1", folders()).await;
    let attributes = [("filename", "Dockerfile"), ("build-arg:A", "1"), ("target", "")];
    let done = client.build("b1", "s1", &attributes, image("shop")).await;
    let response = done.response.unwrap();
    assert_eq!(response["containerimage.digest"], IMAGE, "Compose compares it with the id of the image");
    assert_eq!(response["image.name"], "docker.io/library/shop:latest");
    let tagged: v1::TagImageRequest = world.services.asked("TagImage");
    assert_eq!((tagged.image.as_str(), tagged.name.as_str()), (IMAGE, "docker.io/library/shop:latest"));

    let received = received.lock().unwrap();
    assert_eq!(
        (&received.header.dockerfile[..], received.header.args["A"].as_str()),
        (DOCKERFILE.as_bytes(), "1")
    );
    assert_eq!(received.header.tags, ["docker.io/library/shop:latest"], "the image gets its digest there");
    let files = [
        ("context", ""),
        ("context/.dockerignore", "left-out\n"),
        ("context/large", "-> previous/context/large"),
        ("context/small", "hello"),
    ];
    assert_eq!(received.files(), files.map(|(name, text)| (name.to_owned(), text.to_owned())));
    assert_eq!(received.answers[0].secret.as_deref(), Some(&b"hunter2"[..]));

    let vertexes: Vec<_> = done.progress.iter().flat_map(|message| &message.vertexes).collect();
    let copied = vertexes.iter().find(|v| v.name == "[2/2] COPY . /" && v.completed.is_some()).unwrap();
    assert!(copied.cached && copied.started.is_some());
    assert!(vertexes.iter().any(|v| v.name == "[internal] load build definition from Dockerfile"));
}

#[tokio::test]
async fn a_failed_step_is_shown_with_its_lines() {
    let why = "process \"/bin/sh -c false\" did not complete successfully: exit code: 1";
    let sent = Arc::new(Mutex::new(false));
    let failed = move || {
        if std::mem::replace(&mut *sent.lock().unwrap(), true) {
            return Err(Status::internal(format!("Dockerfile:3: COPY: {why}")));
        }
        let about = Some(v1::build_question::About::Secret("none".into()));
        Ok(vec![
            event(2, Output::StepError(why.into())),
            event(0, Output::FailedLine(3)),
            event(0, Output::Question(v1::BuildQuestion { number: 2, about })),
        ])
    };
    let (services, received) = node(failed);
    let world = World::new(services);
    let mut client = Client::connect(&world.docker).await;
    client.open_session("s1", folders()).await;
    let done = client.build("b1", "s1", &[], image("shop")).await;
    let error = done.response.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, why));
    let details = rpc::Status::decode(error.details()).unwrap().details;
    let source: Value = serde_json::from_slice(&details[0].value).unwrap();
    assert_eq!(
        (&source["ranges"][0]["start"]["line"], &source["info"]["filename"]),
        (&json!(3), &json!("Dockerfile"))
    );
    let mut vertexes = done.progress.iter().flat_map(|message| &message.vertexes);
    assert!(vertexes.any(|vertex| vertex.error == why));
    assert_eq!(received.lock().unwrap().answers[1].secret, None, "the client has no such secret");
    assert_eq!(world.services.tried::<v1::TagImageRequest>("TagImage"), None);
}

#[tokio::test]
async fn what_cannot_be_built_is_refused_before_the_node_builds() {
    let world = World::new(node(|| Ok(Vec::new())).0);
    let mut client = Client::connect(&world.docker).await;
    let foreign = [("dockerfile", vec![("Dockerfile", "# syntax=example/front:1\nFROM a\n")])].into();
    client.open_session("s1", foreign).await;
    for (number, (attributes, why)) in [
        (&[][..], "example/front:1"),
        (&[("filename", "Other")], "open Other: no such file"),
        (&[("requestid", "frontend.other")], "no report frontend.other"),
        (&[("context:x", "oci-layout://x")], "the target of another build"),
    ]
    .into_iter()
    .enumerate()
    {
        let error =
            client.build(&format!("b{number}"), "s1", attributes, image("x")).await.response.unwrap_err();
        assert!(error.message().contains(why), "{error}");
    }
    // Their patterns would match nothing, and the files that they exclude would get into the image.
    for (folder, name) in [("context", ".dockerignore"), ("dockerfile", "Dockerfile.dockerignore")] {
        let mut folders = folders();
        let files = folders.get_mut(folder).unwrap();
        files.retain(|(other, _)| *other != name);
        files.push((name, "*\0.\0p\0e\0m\0"));
        files.sort_unstable();
        client.open_session(name, folders).await;
        let error = client.build(name, name, &[], image("x")).await.response.unwrap_err();
        assert!(error.message().contains(&format!("{name}:1: a NUL byte, as in UTF-16")), "{error}");
    }
    assert_eq!(world.get("/grpc").await.status, 501);
    // Clients look for the endpoint with a connection that they close at once.
    drop(upgraded(&world.docker, "/grpc").await);
    assert_eq!(world.get("/_ping").await.status, 200);
}

/// Sends `POST /build?version=2`. Returns the steps in the progress, and the last message.
async fn over_http(world: &World, query: &str, body: &str) -> (Vec<api::Vertex>, Value) {
    let reply = world.post(&format!("/v1.45/build?version=2&{query}"), body).await;
    let lines = reply.body.lines().filter(|line| line.starts_with('{'));
    let mut messages: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    let last = messages.pop().unwrap();
    let steps = messages.iter().flat_map(|message| {
        assert_eq!(message["id"], "moby.buildkit.trace");
        let bytes = STANDARD.decode(message["aux"].as_str().unwrap()).unwrap();
        api::StatusResponse::decode(&bytes[..]).unwrap().vertexes
    });
    (steps.collect(), last)
}

/// The request of Tilt.
#[tokio::test]
async fn a_request_over_http_builds_the_folders_of_its_session() {
    let (services, received) = node(|| Ok(vec![event(0, Output::ImageId(IMAGE.into()))]));
    let world = World::new(services);
    let mut client = Client::connect(&world.docker).await;
    client.open_session("s1", folders()).await;
    let (steps, last) = over_http(&world, "remote=client-session&session=s1&t=shop&target=web", "").await;
    assert_eq!(last, json!({"id": "moby.image.id", "aux": {"ID": IMAGE}}));
    assert!(steps.iter().any(|step| step.name == "[2/2] COPY . /"), "{steps:?}");
    let tagged: v1::TagImageRequest = world.services.asked("TagImage");
    assert_eq!(tagged.name, "docker.io/library/shop:latest");
    let received = received.lock().unwrap();
    assert_eq!((received.header.target.as_str(), received.header.context_url.as_str()), ("web", ""));
    assert!(received.files().contains(&("context/small".to_owned(), "hello".to_owned())));
    assert_eq!(received.answers[0].secret.as_deref(), Some(&b"hunter2"[..]));
}

#[tokio::test]
async fn a_request_without_a_session_builds_its_body_and_gets_the_error() {
    let (services, received) = node(|| Err(Status::internal("the secret key is missing")));
    let world = World::new(services);
    for query in ["remote=client-session", "remote=upload-request"] {
        let (_, refused) = over_http(&world, query, "").await;
        assert!(refused["message"].as_str().unwrap().starts_with(query), "{refused}");
    }
    let (_, last) = over_http(&world, "dockerfile=ci/Dockerfile", "an archive").await;
    assert_eq!(last["errorDetail"]["message"], "the secret key is missing");
    let received = received.lock().unwrap();
    assert_eq!((&received.context[..], received.header.file.as_str()), (&b"an archive"[..], "ci/Dockerfile"));
    assert_eq!(received.answers[0].secret, None);
}
