//! Keeps the values that the containers of a project have, where 0.5.0 has read its files differently.

use std::collections::BTreeMap;

use http::Method;
use serde::Deserialize;
use swarm_ctl_base::docker_api::{self, Route};
use swarm_ctl_base::error::Outcome;
use swarm_stack::{Kept, Readings, Settings, Source};

use super::body::{self, Request};
use super::node::Node;
use super::project::{Project, warn};

/// Settings that a request and `Config` of a container have in the same form.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Program {
    env: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    labels: Option<BTreeMap<String, String>>,
    healthcheck: Option<Check>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Check {
    test: Option<Vec<String>>,
}

/// Returns the project from which containers are made, and warns of each line that keeps its value.
pub(crate) async fn apply(project: Project, source: &dyn Source, node: &Node<'_>) -> Outcome<Project> {
    let released =
        project.corrections().are_applied().then(|| project.with_kept(&Kept::All, source)).flatten();
    let Some(released) = released else { return Ok(project) };
    let running = running(&released, node).await?;
    let readings =
        Readings { corrected: &of_files(&project), released: &of_files(&released), running: &running };
    let kept =
        released.corrections().in_use(readings, |kept| Some(of_files(&project.with_kept(kept, source)?)));
    let chosen = project.with_kept(&kept, source).unwrap_or(released);
    warn(&chosen.corrections().warnings());
    Ok(chosen)
}

/// A service that is not supported has none. The command reports that if it needs the service.
fn request(project: &Project, name: &str) -> Option<Request> {
    body::request(project, name, project.model.services.get(name)?, 1).ok()
}

fn of_files(project: &Project) -> Settings {
    let of_service = |name: &String| Some(of_request(name, &request(project, name)?));
    project.model.services.keys().filter_map(of_service).flatten().collect()
}

fn of_request(service: &str, request: &Request) -> Settings {
    let mut all = of_program(service, Program::deserialize(request.create.to_json()).unwrap_or_default());
    all.extend(request.files.iter().map(|file| (file_key(service, &file.path), file.text.clone())));
    // Stands for all other settings.
    all.insert(format!("{service} hash"), body::hash(request));
    all
}

fn of_program(service: &str, program: Program) -> Settings {
    let mut all = Settings::new();
    for variable in program.env.unwrap_or_default() {
        let name = variable.split('=').next().unwrap_or_default();
        all.insert(format!("{service} variable {name}"), variable);
    }
    for (key, value) in program.labels.unwrap_or_default() {
        all.insert(format!("{service} label {key}"), value);
    }
    all.extend(program.cmd.map(|words| (format!("{service} command"), words.join(" "))));
    all.extend(program.entrypoint.map(|words| (format!("{service} entrypoint"), words.join(" "))));
    let test = program.healthcheck.and_then(|check| check.test);
    all.extend(test.map(|words| (format!("{service} health check"), words.join(" "))));
    all
}

fn file_key(service: &str, path: &str) -> String {
    format!("{service} file {path}")
}

async fn running(released: &Project, node: &Node<'_>) -> Outcome<Settings> {
    let mut all = Settings::new();
    for found in node.containers().await?.iter().filter(|found| !found.is_one_off) {
        let Some(request) = request(released, &found.service) else { continue };
        if body::hash(&request) == found.hash {
            all.extend(of_request(&found.service, &request));
            continue;
        }
        let container = node.inspect(&found.id).await?;
        all.extend(of_program(
            &found.service,
            Program::deserialize(&container["Config"]).unwrap_or_default(),
        ));
        for file in &request.files {
            let text = read_file(node, &found.id, &file.path).await?;
            all.extend(text.map(|text| (file_key(&found.service, &file.path), text)));
        }
    }
    Ok(all)
}

/// Returns the text of a secret or config that was written into a container; none if the container has no such file.
async fn read_file(node: &Node<'_>, id: &str, path: &str) -> Outcome<Option<String>> {
    let route = Route::new(&["containers", id, "archive"]).with("path", path);
    let answer = match node.api.send(docker_api::request(Method::GET, route, docker_api::empty())).await {
        Err(failure) if failure.is_missing() => return Ok(None),
        answer => answer?,
    };
    let bytes = docker_api::whole(answer).await?;
    let mut archive = tar::Archive::new(&bytes[..]);
    let first = archive.entries().ok().and_then(|mut entries| entries.next()?.ok());
    Ok(first.and_then(|entry| std::io::read_to_string(entry).ok()))
}
