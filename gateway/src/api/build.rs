//! `docker build` with Docker's classic builder, for clients without BuildKit, and the parameters that both share.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use futures::{StreamExt, stream};
use serde_json::json;
use swarm_gateway_model::filter::image::prune_build_cache;
use swarm_gateway_model::image_reference::is_named;
use swarm_gateway_model::request::standalone::cpu_limit;
use swarm_proto::v1;
use swarm_types::container::HOST_GATEWAY;
use swarm_types::image::name::with_default_tag;
use v1::build_image_request::Message as Input;
use v1::build_image_response::Message as Output;

use super::network::Known;
use super::system::own_images;
use super::transfer::{body, failure, line};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Colour of what a step prints to standard error, and the end of it.
const RED: &str = "\u{1b}[91m";
const PLAIN: &str = "\u{1b}[0m";

pub(crate) async fn build(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let header = header(daemon, call).await?;
    if call.text("version") == "2" {
        let messages = crate::buildkit::http_build(daemon, call, header)?;
        return Ok(reply::stream("application/json", messages.map(|message| Ok(line(&message)))));
    }
    let tags = header.tags.clone();
    let messages = stream::iter([Input::Header(header)]).chain(body(call).map(Input::Chunk));
    let messages = messages.map(|message| v1::BuildImageRequest { message: Some(message) });
    let mut steps = daemon.own_streams().build_image(messages).await?.into_inner();
    let is_quiet = call.is_on("q");
    let lines = async_stream::stream! {
        let mut exit = None;
        // Lines of a quiet build, which are sent only if it fails.
        let mut held = Vec::new();
        loop {
            match steps.message().await {
                Ok(Some(v1::BuildImageResponse { message: Some(Output::ImageId(id)), .. })) if is_quiet => {
                    yield Ok(line(&json!({"aux": {"ID": id}})));
                    yield Ok(line(&json!({"stream": format!("{id}\n")})));
                    return; // the node still removes the files of the build
                }
                Ok(Some(v1::BuildImageResponse { message: Some(Output::Exit(ended)), .. })) => exit = Some(ended),
                Ok(Some(step)) if is_quiet => held.extend(words(&step, &tags)),
                Ok(Some(step)) => {
                    for text in words(&step, &tags) {
                        yield Ok(text);
                    }
                    if matches!(step.message, Some(Output::ImageId(_))) {
                        return;
                    }
                }
                Ok(None) => return,
                Err(e) => {
                    for text in held {
                        yield Ok(text);
                    }
                    yield Ok(exit.as_ref().map_or_else(|| failure(e.message()), exited));
                    return;
                }
            }
        }
    };
    Ok(reply::stream("application/json", lines))
}

/// Returns the error of a step whose program has ended with one, in the words of Docker's classic builder.
fn exited(ended: &v1::BuildExit) -> Bytes {
    let v1::BuildExit { args, code } = ended;
    let text = format!("The command '{}' returned a non-zero code: {code}", args.join(" "));
    line(&json!({"errorDetail": {"code": code, "message": text}, "error": text}))
}

/// Returns the network of the steps: a predefined one, or the id of one of this node.
async fn network(daemon: &Daemon, name: &str) -> Outcome<String> {
    match name {
        "" | "default" | "bridge" => Ok(String::new()),
        "none" | "host" => Ok(name.to_owned()),
        _ => match super::network::find(daemon, name, "").await? {
            Some(Known::OfNode(network)) => Ok(network.id.to_string()),
            Some(Known::OfCluster(..)) => Err(Problem::invalid(format!(
                "networkmode: {name} is a swarm-scoped network: build on a local network (docker network create -d bridge)"
            ))),
            None => Err(super::network::missing(name)),
        },
    }
}

/// True if the client names images for the build cache (`--cache-from`), and this node has none of them. As in Docker, such a
/// build uses no cache.
async fn lacks_cache(daemon: &Daemon, call: &Call) -> Outcome<bool> {
    let names = names(call, "cachefrom")?;
    if names.is_empty() {
        return Ok(false);
    }
    let images = own_images(daemon).await?;
    Ok(!names.iter().any(|name| images.iter().any(|image| is_named(image, name))))
}

async fn header(daemon: &Daemon, call: &Call) -> Outcome<v1::BuildHeader> {
    Ok(v1::BuildHeader {
        tags: call.all("t").filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
        args: pairs(call, "buildargs")?.into_iter().collect(),
        target: call.text("target").to_owned(),
        no_cache: call.is_on("nocache") || lacks_cache(daemon, call).await?,
        pull: call.is_on("pull"),
        platform: call.text("platform").to_owned(),
        network: network(daemon, call.text("networkmode")).await?,
        lists_settings: true,
        labels: pairs(call, "labels")?.into_iter().collect(),
        logins: super::registry::logins(call)?.into_iter().collect(),
        file: call.text("dockerfile").to_owned(),
        hosts: hosts(call)?,
        ulimits: ulimits(call.text("ulimits"))?,
        shm_bytes: bytes(call, "shmsize")?,
        memory_bytes: bytes(call, "memory")?,
        nano_cpus: nano_cpus(call)?,
        step_settings: step_settings(call)?,
        cache_from: names(call, "cachefrom")?,
        context_url: call.text("remote").to_owned(),
        ..v1::BuildHeader::default()
    })
}

/// Parses a number of bytes; 0 if there is none.
fn bytes(call: &Call, key: &str) -> Outcome<u64> {
    match call.text(key) {
        "" => Ok(0),
        text => {
            text.parse().map_err(|_| Problem::invalid(format!("{key}: {text} is not a valid size in bytes")))
        }
    }
}

/// Parses a number; 0 if there is none.
fn number<T: Default + std::str::FromStr>(call: &Call, key: &str) -> Outcome<T> {
    match call.text(key) {
        "" => Ok(T::default()),
        text => text.parse().map_err(|_| Problem::invalid(format!("{key}: {text} is not a valid number"))),
    }
}

/// Returns the limit of processor time in billionths of a processor.
fn nano_cpus(call: &Call) -> Outcome<u64> {
    let (period, quota): (u64, i64) = (number(call, "cpuperiod")?, number(call, "cpuquota")?);
    Ok(cpu_limit(period, u64::try_from(quota).unwrap_or(0)))
}

fn step_settings(call: &Call) -> Outcome<Option<v1::StandaloneSettings>> {
    let parent = call.text("cgroupparent");
    let settings = v1::StandaloneSettings {
        cpu_shares: number(call, "cpushares")?,
        cpus: call.text("cpusetcpus").to_owned(),
        memory_nodes: call.text("cpusetmems").to_owned(),
        memory_and_swap_bytes: number(call, "memswap")?,
        isolation: (!parent.is_empty())
            .then(|| v1::Isolation { cgroup_parent: parent.to_owned(), ..v1::Isolation::default() }),
        ..v1::StandaloneSettings::default()
    };
    Ok(Some(settings).filter(|settings| *settings != v1::StandaloneSettings::default()))
}

/// Parses a parameter that contains a JSON list of names.
fn names(call: &Call, key: &str) -> Outcome<Vec<String>> {
    let names: Option<Vec<String>> = match call.text(key) {
        "" => None,
        text => serde_json::from_str(text).map_err(|e| Problem::invalid(format!("{key}: {e}")))?,
    };
    Ok(names.unwrap_or_default())
}

/// Parses the additional entries for `/etc/hosts`, such as `db:10.0.0.1`.
fn hosts(call: &Call) -> Outcome<BTreeMap<String, String>> {
    let host = |text: &str| {
        let (name, address) = text.split_once([':', '='])?;
        let address = match address.trim_start_matches('[').trim_end_matches(']') {
            "host-gateway" => HOST_GATEWAY,
            address => address.parse().ok()?,
        };
        Some((name.to_owned(), address.to_string()))
    };
    let all = call.all("extrahosts").flat_map(|all| all.split(',')).filter(|text| !text.is_empty());
    let invalid = |text: &str| {
        Problem::invalid(format!("invalid --add-host {text}: expected a value such as db:10.0.0.1"))
    };
    all.map(|text| host(text).ok_or_else(|| invalid(text))).collect()
}

/// A resource limit as Docker's clients send it.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UlimitField {
    name: String,
    soft: i64,
    hard: i64,
}

fn ulimits(json: &str) -> Outcome<Vec<v1::Ulimit>> {
    let limits: Option<Vec<UlimitField>> = match json {
        "" => None,
        json => serde_json::from_str(json).map_err(|e| Problem::invalid(format!("ulimits: {e}")))?,
    };
    // -1 stands for no limit.
    let value = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    let limit = |limit: UlimitField| v1::Ulimit {
        name: limit.name,
        soft: value(limit.soft),
        hard: value(limit.hard),
    };
    Ok(limits.into_iter().flatten().map(limit).collect())
}

/// Parses a parameter that contains a JSON map. Skips build arguments without a value.
fn pairs(call: &Call, key: &str) -> Outcome<HashMap<String, String>> {
    let text = call.text(key);
    if text.is_empty() {
        return Ok(HashMap::new());
    }
    let all: Option<HashMap<String, Option<String>>> =
        serde_json::from_str(text).map_err(|e| Problem::invalid(format!("{key}: {e}")))?;
    Ok(all.into_iter().flatten().filter_map(|(key, value)| Some((key, value?))).collect())
}

/// Returns the progress messages that Docker's classic builder sends for a step.
fn words(step: &v1::BuildImageResponse, tags: &[String]) -> Vec<Bytes> {
    let said = |text: String| line(&json!({"stream": text}));
    match &step.message {
        Some(Output::Step(begun)) => {
            title(&begun.text).map(|title| said(format!("{title}\n"))).into_iter().collect()
        }
        Some(Output::Output(text)) => {
            let text = String::from_utf8_lossy(text);
            vec![said(if step.is_stderr { format!("{RED}{text}{PLAIN}") } else { text.into_owned() })]
        }
        Some(Output::StepDone(done)) if done.cached => vec![said(" ---> Using cache\n".into())],
        Some(Output::Warning(text)) => vec![said(format!("[Warning] {text}\n"))],
        Some(Output::ImageId(id)) => {
            let short: String = id.trim_start_matches("sha256:").chars().take(12).collect();
            let mut lines =
                vec![line(&json!({"aux": {"ID": id}})), said(format!("Successfully built {short}\n"))];
            lines.extend(
                tags.iter().map(|tag| said(format!("Successfully tagged {}\n", with_default_tag(tag)))),
            );
            lines
        }
        // The others only come to clients that request them.
        Some(_) | None => Vec::new(),
    }
}

/// Returns the title of a step in the format of Docker's classic builder, or `None` for one that it does not list. `text`: in
/// that of `BuildKit`, such as `[build 2/4] RUN make`.
fn title(text: &str) -> Option<String> {
    let (place, instruction) = text.strip_prefix('[')?.split_once("] ")?;
    let number = place.rsplit(' ').next().filter(|number| number.contains('/'))?;
    Some(format!("Step {number} : {instruction}"))
}

/// `docker builder prune`, also called by `docker system prune`.
pub(crate) async fn prune(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filters = call.filters()?;
    if !matches!(call.text("min-free-space"), "" | "0") {
        let text = "min-free-space: not supported: specify how much cache to keep (--keep-storage 10GB), or prune by age \
                    (--filter until=24h)";
        return Err(Problem::unsupported(text));
    }
    // The newer names of the same limit. With several, the builder keeps as much as one of them allows.
    let limits = ["keep-storage", "reserved-space", "max-used-space"].map(|limit| bytes(call, limit));
    let keep_cache_bytes = limits.into_iter().collect::<Outcome<Vec<u64>>>()?.into_iter().max().unwrap_or(0);
    let mut reclaimed = 0;
    if let Some(request) = prune_build_cache(&filters, daemon.now())? {
        let request = v1::PruneImagesRequest { keep_cache_bytes, ..request };
        reclaimed = daemon.own_node().prune_images(request).await?.into_inner().reclaimed_bytes;
    }
    super::event::pruned(daemon, "builder", reclaimed);
    Ok(reply::json(&json!({"CachesDeleted": [], "SpaceReclaimed": reclaimed})))
}
