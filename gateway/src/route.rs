//! Calls the endpoint for the method and path of a request.

use std::sync::Arc;

use http::header::{HeaderValue, SERVER};
use swarm_proto::{docker_route, rights};
use swarm_types::data::DataKind;

use crate::api::{
    archive, build, container, data, event, exec, image, import, log, network, node, registry, search,
    service, standalone, swarm, system, task, transfer, usage, volume,
};
use crate::buildkit;
use crate::call::{Call, NEWEST};
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{Reply, Session};

/// True for requests that change an object. False for uploads and for programs and builds, which end with their client.
pub(crate) fn is_change(call: &Call) -> bool {
    let objects = ["containers", "networks", "volumes", "services", "secrets", "configs", "nodes", "swarm"];
    let of_client = ["attach", "exec", "resize", "wait"];
    matches!(call.method.as_str(), "POST" | "DELETE")
        && call.path.first().is_some_and(|first| objects.contains(&first.as_str()))
        && call.path.last().is_some_and(|last| !of_client.contains(&last.as_str()))
}

/// Answers a request. With a returned session, the connection is no longer HTTP after the answer.
pub(crate) async fn answer(mut call: Call, daemon: &Arc<Daemon>) -> Outcome<(Reply, Option<Session>)> {
    let (method, path) = (call.method.clone(), call.path.clone());
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    check_rights(if method == "HEAD" { "GET" } else { method.as_str() }, &path, daemon)?;
    if let ("POST", ["exec", id, "start"]) = (method.as_str(), path.as_slice()) {
        return exec::start(daemon, call, id).await;
    }
    if let ("POST", ["containers", id, "attach"]) = (method.as_str(), path.as_slice()) {
        return exec::attach(daemon, call, id).await;
    }
    if let ("GET", ["containers", id, "attach", "ws"]) = (method.as_str(), path.as_slice()) {
        return exec::attach(daemon, call, id).await;
    }
    match (method.as_str(), path.as_slice()) {
        ("POST", ["grpc"]) => return buildkit::serve_grpc(daemon, call),
        ("POST", ["session"]) => return buildkit::open_session(daemon, call),
        _ => {}
    }
    let method = if method == "HEAD" { "GET" } else { method.as_str() };
    let first = path.first().copied().unwrap_or_default();
    let reply = match first {
        "containers" | "exec" => Box::pin(containers(method, &path, &mut call, daemon)).await,
        "swarm" | "nodes" | "services" | "tasks" => cluster(method, &path, &mut call, daemon).await,
        "secrets" => objects(method, &path, &mut call, daemon, DataKind::Secret).await,
        "configs" => objects(method, &path, &mut call, daemon, DataKind::Config).await,
        "networks" | "volumes" => resources(method, &path, &mut call, daemon).await,
        "images" | "commit" => images(method, &path, &mut call, daemon).await,
        _ => machine(method, &path, &mut call, daemon).await,
    };
    Ok((reply?, None))
}

/// Refuses a route that the client may not use. One without a row is for admins.
fn check_rights(method: &str, path: &[&str], daemon: &Daemon) -> Outcome<()> {
    if !daemon.rights.is_limited() {
        return Ok(());
    }
    let (_, _, rpc) = docker_route::find(method, path).ok_or_else(|| unknown(method, path))?;
    rights::check(rpc, &daemon.rights).map(drop).map_err(|why| Problem::new(http::StatusCode::FORBIDDEN, why))
}

async fn machine(method: &str, path: &[&str], call: &mut Call, daemon: &Daemon) -> Outcome<Reply> {
    match (method, path) {
        ("GET", ["_ping"]) => Ok(system::ping(daemon).await),
        ("GET", ["version"]) => system::version(daemon).await,
        ("GET", ["info"]) => system::info(daemon).await,
        ("GET", ["system", "df"]) => system::disk_usage(daemon).await,
        ("GET", ["events"]) => event::stream(daemon, call).await,
        ("POST", ["auth"]) => registry::check(daemon, call).await,
        ("POST", ["build"]) => build::build(daemon, call).await,
        ("POST", ["build", "prune"]) => build::prune(daemon, call).await,
        ("GET", ["distribution", name @ .., "json"]) => registry::look(daemon, call, &name.join("/")).await,
        // `docker inspect NAME` requests every kind of object.
        ("GET", ["plugins", name @ .., "json"]) => {
            Err(Problem::missing(format!("plugin \"{}\" not found", name.join("/"))))
        }
        ("GET", ["plugins"]) => Ok(crate::reply::json(&serde_json::json!([]))),
        _ => Err(unknown(method, path)),
    }
}

async fn images(method: &str, path: &[&str], call: &mut Call, daemon: &Daemon) -> Outcome<Reply> {
    match (method, path) {
        ("POST", ["commit"]) => image::commit(daemon, call).await,
        ("GET", ["images", "json"]) => image::list(daemon, call).await,
        ("GET", ["images", "search"]) => search::search(daemon, call).await,
        ("POST", ["images", "create"]) if call.text("fromImage").is_empty() => {
            import::import(daemon, call).await
        }
        ("POST", ["images", "create"]) => transfer::pull(daemon, call).await,
        ("POST", ["images", "prune"]) => image::prune(daemon, call).await,
        ("POST", ["images", "load"]) => transfer::load(daemon, call).await,
        ("GET", ["images", "get"]) => {
            let names = call.all("names").flat_map(|names| names.split(',')).map(str::to_owned).collect();
            transfer::save(daemon, call, names).await
        }
        ("GET", ["images", name @ .., "json"]) => image::inspect(daemon, call, &name.join("/")).await,
        ("GET", ["images", name @ .., "history"]) => image::history(daemon, call, &name.join("/")).await,
        ("GET", ["images", name @ .., "get"]) => transfer::save(daemon, call, vec![name.join("/")]).await,
        ("POST", ["images", name @ .., "tag"]) => image::tag(daemon, call, &name.join("/")).await,
        ("POST", ["images", name @ .., "push"]) => transfer::push(daemon, call, &name.join("/")).await,
        ("DELETE", ["images", name @ ..]) => image::remove(daemon, call, &name.join("/")).await,
        _ => Err(unknown(method, path)),
    }
}

async fn cluster(method: &str, path: &[&str], call: &mut Call, daemon: &Daemon) -> Outcome<Reply> {
    match (method, path) {
        ("GET", ["swarm"]) => swarm::inspect(daemon).await,
        ("POST", ["swarm", "init"]) => swarm::init(daemon, call).await,
        ("POST", ["swarm", "join"]) => swarm::join(daemon, call).await,
        ("POST", ["swarm", "leave"]) => swarm::leave(daemon, call).await,
        ("POST", ["swarm", "update"]) => swarm::update(daemon, call).await,
        ("GET", ["swarm", "unlockkey"]) => swarm::unlock_key(daemon).await,
        ("POST", ["swarm", "unlock"]) => swarm::unlock(daemon, call).await,
        ("GET", ["nodes"]) => node::list(daemon, call).await,
        ("GET", ["nodes", id]) => node::inspect(daemon, id).await,
        ("DELETE", ["nodes", id]) => node::remove(daemon, call, id).await,
        ("POST", ["nodes", id, "update"]) => node::update(daemon, call, id).await,
        ("GET", ["services"]) => service::list(daemon, call).await,
        ("POST", ["services", "create"]) => service::create(daemon, call).await,
        ("GET", ["services", id]) => service::inspect(daemon, call, id).await,
        ("DELETE", ["services", id]) => service::remove(daemon, id).await,
        ("POST", ["services", id, "update"]) => Box::pin(service::update(daemon, call, id)).await,
        ("GET", ["services", id, "logs"]) => log::of_service(daemon, call, id).await,
        ("GET", ["tasks"]) => task::list(daemon, call).await,
        ("GET", ["tasks", id]) => task::inspect(daemon, id).await,
        ("GET", ["tasks", id, "logs"]) => log::of_task(daemon, call, id).await,
        _ => Err(unknown(method, path)),
    }
}

async fn objects(
    method: &str,
    path: &[&str],
    call: &mut Call,
    daemon: &Daemon,
    kind: DataKind,
) -> Outcome<Reply> {
    match (method, path) {
        ("GET", [_]) => data::list(daemon, call, kind).await,
        ("POST", [_, "create"]) => data::create(daemon, call, kind).await,
        ("GET", [_, id]) => data::inspect(daemon, kind, id).await,
        ("DELETE", [_, id]) => data::remove(daemon, kind, id).await,
        ("POST", [_, id, "update"]) => data::update(daemon, call, kind, id).await,
        _ => Err(unknown(method, path)),
    }
}

async fn resources(method: &str, path: &[&str], call: &mut Call, daemon: &Daemon) -> Outcome<Reply> {
    match (method, path) {
        ("GET", ["networks"]) => network::list(daemon, call).await,
        ("POST", ["networks", "create"]) => network::create(daemon, call).await,
        ("POST", ["networks", "prune"]) => network::prune(daemon, call).await,
        ("POST", ["networks", id, "connect"]) => standalone::connect(daemon, call, id).await,
        ("POST", ["networks", id, "disconnect"]) => standalone::disconnect(daemon, call, id).await,
        ("GET", ["networks", id]) => network::inspect(daemon, call, id).await,
        ("DELETE", ["networks", id]) => network::remove(daemon, id).await,
        ("GET", ["volumes"]) => volume::list(daemon, call).await,
        ("POST", ["volumes", "create"]) => volume::create(daemon, call).await,
        ("POST", ["volumes", "prune"]) => volume::prune(daemon, call).await,
        ("GET", ["volumes", name]) => volume::inspect(daemon, name).await,
        ("DELETE", ["volumes", name]) => volume::remove(daemon, call, name).await,
        _ => Err(unknown(method, path)),
    }
}

async fn containers(method: &str, path: &[&str], call: &mut Call, daemon: &Arc<Daemon>) -> Outcome<Reply> {
    match (method, path) {
        ("GET", ["containers", "json"]) => container::list(daemon, call).await,
        ("GET", ["containers", id, "json"]) => container::inspect(daemon, call, id).await,
        ("GET", ["containers", id, "logs"]) => log::of_container(daemon, call, id).await,
        ("GET", ["containers", id, "top"]) => usage::processes(daemon, call, id).await,
        ("GET", ["containers", id, "stats"]) => usage::stats(daemon, call, id).await,
        ("GET", ["containers", id, "archive"]) => archive::read(daemon, call, id).await,
        ("PUT", ["containers", id, "archive"]) => archive::write(daemon, call, id).await,
        ("GET", ["containers", id, "changes"]) => archive::changes(daemon, id).await,
        ("GET", ["containers", id, "export"]) => archive::export(daemon, id).await,
        ("POST", ["containers", id, "exec"]) => exec::create(daemon, call, id).await,
        ("POST", ["containers", id, "resize"]) => exec::resize_container(daemon, call, id).await,
        ("POST", ["containers", id, "wait"]) => standalone::wait(daemon, call, id).await,
        ("POST" | "DELETE", ["containers", ..]) => standalone(method, path, call, daemon).await,
        ("GET", ["exec", id, "json"]) => exec::inspect(daemon, id),
        ("POST", ["exec", id, "resize"]) => exec::resize(daemon, call, id).await,
        _ => Err(unknown(method, path)),
    }
}

async fn standalone(method: &str, path: &[&str], call: &mut Call, daemon: &Daemon) -> Outcome<Reply> {
    match (method, path) {
        ("POST", [_, "create"]) => Box::pin(standalone::create(daemon, call)).await,
        ("POST", [_, "prune"]) => standalone::prune(daemon, call).await,
        ("POST", [_, id, "start"]) => standalone::start(daemon, id).await,
        ("POST", [_, id, "stop"]) => standalone::stop(daemon, call, id).await,
        ("POST", [_, id, "restart"]) => standalone::restart(daemon, call, id).await,
        ("POST", [_, id, "kill"]) => standalone::kill(daemon, call, id).await,
        ("POST", [_, id, "pause"]) => standalone::pause(daemon, id, true).await,
        ("POST", [_, id, "unpause"]) => standalone::pause(daemon, id, false).await,
        ("POST", [_, id, "rename"]) => standalone::rename(daemon, call, id).await,
        ("POST", [_, id, "update"]) => standalone::update(daemon, call, id).await,
        ("DELETE", [_, id]) if call.is_on("link") => Err(Problem::new(
            http::StatusCode::CONFLICT,
            format!("cannot remove the default link name of the container: specify {id}/LINK"),
        )),
        ("DELETE", [_, id]) => standalone::remove(daemon, call, id).await,
        ("DELETE", [_, id, alias]) if call.is_on("link") => standalone::unlink(daemon, id, alias).await,
        _ => Err(unknown(method, path)),
    }
}

/// First parts of paths that Docker has, and of which parts are missing here.
const PARTLY_MISSING: [&str; 3] = ["plugins", "grpc", "session"];

fn unknown(method: &str, path: &[&str]) -> Problem {
    if !path.first().is_some_and(|first| PARTLY_MISSING.contains(first)) {
        return Problem::missing("page not found");
    }
    let path = path.join("/");
    Problem::unsupported(format!(
        "{method} /{path}: this Docker API endpoint is not supported (docs/docker-api.md)"
    ))
}

/// Adds the headers with the version of the daemon, which every answer has.
pub(crate) fn mark(mut reply: Reply) -> Reply {
    let headers = reply.headers_mut();
    let version = format!("{}.{}", NEWEST.0, NEWEST.1);
    headers.insert("api-version", HeaderValue::try_from(version).expect("digits and a dot"));
    headers.insert("docker-experimental", HeaderValue::from_static("false"));
    headers.insert("ostype", HeaderValue::from_static("linux"));
    headers
        .insert(SERVER, HeaderValue::from_static(concat!("swarmd/", env!("CARGO_PKG_VERSION"), " (linux)")));
    reply
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the method and a path for the pattern in a line of this file. `object`: the first part, if it is left open.
    fn request<'a>(line: &'a str, object: &'a str) -> Option<(&'a str, Vec<&'a str>)> {
        let (before, after) = line.split_once("\", [")?;
        let (_, method) = before.rsplit_once("(\"")?;
        let parts = after.split_once(']')?.0.split(", ");
        let path = parts.map(|part| if part == "_" { object } else { part.trim_matches('"') }).collect();
        // An arm with several methods only leads to other arms.
        (!method.contains('|')).then_some((method, path))
    }

    #[test]
    fn routes_and_rows_of_rights_are_the_same() {
        let (code, _) = include_str!("route.rs").split_once("#[cfg(test)]").unwrap();
        let mut found = BTreeSet::new();
        for function in code.split("async fn ") {
            let objects = if function.starts_with("objects(") {
                vec!["secrets", "configs"]
            } else {
                vec!["containers"]
            };
            for object in objects {
                for (method, path) in function.lines().filter_map(|line| request(line, object)) {
                    let row = docker_route::find(method, &path);
                    found.insert(row.unwrap_or_else(|| panic!("{method} {path:?} is not in ROUTES")));
                }
            }
        }
        let unused: Vec<_> = docker_route::ROUTES.iter().filter(|row| !found.contains(row)).collect();
        assert!(unused.is_empty(), "rows without a route: {unused:?}");
    }
}
