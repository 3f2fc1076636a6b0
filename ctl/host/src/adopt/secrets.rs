//! Reads secrets, which Docker's API never returns: a temporary service gets them, and `exec` prints each one.
//!
//! They stay in memory, and the service has no log. Its image has only links to the programs of its host, so it needs no registry.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use swarm_ctl_admin::dockerd::Docker;
use swarm_ctl_admin::dockerd::answer::{Exec, Image, TaskState};
use swarm_ctl_base::docker_api::{self, Frames};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_types::data::{DataKind, DataSpec};
use swarm_types::node::{Availability, NodeState};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep};

use super::objects::put_data;
use super::old::Swarm;
use super::plan::{Plan, PlannedData};
use super::site::Site;

/// Name of the service and of its image.
pub(super) const HELPER: &str = "swarmd-adopt-secrets";
const USER_ID: &str = "65534";
const START_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn copy(swarm: &Swarm, plan: &Plan<'_>, site: &Site<'_>) -> Outcome {
    let secrets: Vec<&PlannedData> = plan.data.iter().filter(|one| one.kind == DataKind::Secret).collect();
    if secrets.is_empty() {
        return Ok(());
    }
    let is_active = |id: &String| {
        let node = swarm.nodes.get(id);
        node.is_some_and(|node| {
            node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
        })
    };
    let Some((node, daemon)) = site.daemons.iter().find(|(id, _)| is_active(id)) else {
        return Err(Failure::Refused(
            "read the secrets: no active node of the Docker swarm is a node of this cluster".into(),
        ));
    };
    output::note(&format!("Copying secrets, with the temporary Docker service {HELPER} on {}", daemon.host));
    remove_helper(site.docker).await?;
    let image = load_image(daemon).await?;
    let spec = helper(&image, node, &secrets);
    let service = site.docker.create(&["services", "create"], &spec).await?;
    let container = await_container(site.docker, &service).await?;
    for secret in secrets {
        let content = daemon.call(read(daemon, &container, &secret.docker_id)).await?;
        put_data(site, DataKind::Secret, &DataSpec { content: content.into(), ..secret.spec.clone() })
            .await?;
    }
    remove_helper(site.docker).await?;
    // Docker removes the container only some seconds after its service, and refuses to remove the image until then.
    let _gone = daemon.remove(daemon.route(&["containers", &container]).when("force", true)).await;
    let _unused = daemon.remove(daemon.route(&["images", HELPER]).when("force", true)).await;
    Ok(())
}

/// Removes the service, also that of a command that was killed.
pub(super) async fn remove_helper(manager: &Docker) -> Outcome {
    manager.remove(manager.route(&["services", HELPER])).await
}

/// Returns the ID of the image, for which Docker contacts no registry.
async fn load_image(daemon: &Docker) -> Outcome<String> {
    if let Some(image) = daemon.image(HELPER).await? {
        return Ok(image.id);
    }
    let archive = links().map_err(|e| Failure::io("create an image", &e))?;
    let route = daemon.route(&["images", "create"]).with("fromSrc", "-").with("repo", HELPER);
    let request =
        docker_api::request(Method::POST, route, docker_api::streamed(futures::stream::iter([archive])));
    daemon.call(async { docker_api::objects(daemon.api.send(request).await?, |_| Ok(())).await }).await?;
    Ok(daemon.get::<Image>(&["images", HELPER, "json"]).await?.id)
}

fn links() -> std::io::Result<Bytes> {
    let mut archive = tar::Builder::new(Vec::new());
    for name in ["bin", "lib", "lib64", "usr"] {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        header.set_mode(0o777);
        archive.append_link(&mut header, name, format!("host/{name}"))?;
    }
    archive.into_inner().map(Bytes::from)
}

fn helper(image: &str, node: &str, secrets: &[&PlannedData]) -> Value {
    let reference = |secret: &&PlannedData| {
        let file = json!({ "Name": secret.docker_id, "UID": USER_ID, "GID": USER_ID, "Mode": 0o400 });
        json!({ "SecretID": secret.docker_id, "SecretName": secret.spec.annotations.name, "File": file })
    };
    json!({
        "Name": HELPER,
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": image,
                // It ends even if this command is killed.
                "Command": ["/bin/sleep", "1800"],
                "User": format!("{USER_ID}:{USER_ID}"),
                "StopSignal": "SIGKILL",
                "CapabilityDrop": ["ALL"],
                "Privileges": { "NoNewPrivileges": true, "SELinuxContext": { "Disable": true } },
                "Mounts": [{ "Type": "bind", "Source": "/", "Target": "/host", "ReadOnly": true }],
                "Secrets": Value::from_iter(secrets.iter().map(reference)),
            },
            "LogDriver": { "Name": "none" },
            "RestartPolicy": { "Condition": "none" },
            "Placement": { "Constraints": [format!("node.id=={node}")] },
        },
    })
}

async fn await_container(manager: &Docker, service: &str) -> Outcome<String> {
    let end = Instant::now() + START_LIMIT;
    loop {
        let task = manager.tasks_of(&[service]).await?.pop();
        if let Some(container) =
            task.as_ref().filter(|task| task.is_running()).and_then(|task| task.container())
        {
            return Ok(container.to_owned());
        }
        let (state, why) =
            task.map_or((TaskState::New, String::new()), |task| (task.status.state, task.status.err));
        if state > TaskState::Running || Instant::now() > end {
            let state = format!("{state:?}").to_lowercase();
            return Err(Failure::Refused(format!(
                "read the secrets: the task of {HELPER} is {state}: {why}"
            )));
        }
        sleep(PAUSE).await;
    }
}

async fn read(daemon: &Docker, container: &str, id: &str) -> Outcome<Vec<u8>> {
    let command = json!({ "Cmd": ["/bin/cat", format!("/run/secrets/{id}")], "AttachStdout": true, "AttachStderr": true });
    let exec = &daemon.create(&["containers", container, "exec"], &command).await?;
    let mut stream = daemon.api.upgrade(daemon.route(&["exec", exec, "start"]), &json!({})).await?;
    let (mut received, mut frames, mut content) = (Vec::new(), Frames::default(), Vec::new());
    stream.read_to_end(&mut received).await.map_err(|e| Failure::io(format!("read secret {id}"), &e))?;
    frames.add(&received);
    let mut framed = 0;
    while let Some((is_error, piece)) = frames.pop() {
        framed += Frames::HEADER + piece.len();
        content.extend(if is_error { Vec::new() } else { piece });
    }
    loop {
        match daemon.get::<Exec>(&["exec", exec, "json"]).await?.exit_code {
            Some(0) if framed == received.len() => return Ok(content),
            Some(code) => {
                return Err(Failure::Refused(format!(
                    "read secret {id}: its output is incomplete (exit code {code})"
                )));
            }
            None => sleep(PAUSE).await,
        }
    }
}
