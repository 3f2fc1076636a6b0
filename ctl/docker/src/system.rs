//! `info`, `version`, `events`, `system df` and `system prune` with Docker's meaning.

use clap::Subcommand;
use http::Method;
use serde_json::{Value, json};
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route, empty, objects, request};
use swarm_ctl_base::docker_name;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::template::Template;
use swarm_ctl_base::output::{self, human};
use swarm_gateway_model::summary::DiskUsage;
use swarm_types::task::placement::go_architecture;
use swarm_types::time::Timestamp;

use super::logs::seconds;
use super::state::reclaimed;

#[derive(Debug, Subcommand)]
pub enum SystemCommand {
    /// Show the disk usage of images, containers, volumes and the build cache
    Df(DfArgs),
    /// Show node and cluster events
    Events(EventsArgs),
    /// Show the state of the node
    Info(InfoArgs),
    /// Remove stopped containers, and unused networks, images and build cache
    Prune(PruneArgs),
}

#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// json, or a Go template of fields, e.g. {{.ServerVersion}}
    #[arg(short, long, value_name = "FORMAT", default_value = "", hide_default_value = true)]
    format: String,
}

#[derive(Debug, clap::Args)]
pub struct DfArgs {
    /// table, json, a Go template of fields ({{.Type}}), or `table TEMPLATE`
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// List each image, container and volume
    #[arg(short, long)]
    verbose: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: docker events --since 10m --filter type=container --filter event=die")]
pub struct EventsArgs {
    /// Only events that match: type, event, container, image, label, network, node, scope, secret, service, volume,
    /// config
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// json, or a Go template of fields: {{.Type}} {{.Action}} {{.Actor.ID}}
    #[arg(long, value_name = "FORMAT", default_value = "", hide_default_value = true)]
    format: String,
    #[command(flatten)]
    times: EventTimes,
}

#[derive(Debug, clap::Args)]
pub struct EventTimes {
    /// Also print events since this time: 10m (ago), 2026-01-02T15:04:05Z or a Unix timestamp
    #[arg(long, value_name = "TIME", default_value = "", hide_default_value = true)]
    since: String,
    /// Only print events until this time
    #[arg(long, value_name = "TIME", default_value = "", hide_default_value = true)]
    until: String,
}

#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Remove all unused images, not just dangling ones
    #[arg(short, long)]
    all: bool,
    /// Only objects that match: label, label! (without this label), until (created before; 24h: ago)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Also remove unused anonymous volumes
    #[arg(long)]
    volumes: bool,
}

pub async fn run(command: SystemCommand, api: &DockerApi) -> Outcome {
    match command {
        SystemCommand::Df(args) => df(args, api).await,
        SystemCommand::Events(args) => events(args, api).await,
        SystemCommand::Info(args) => info(args, api).await,
        SystemCommand::Prune(args) => prune(args, api).await,
    }
}

/// Prints an object as JSON or with a template. Returns false without a format.
fn formatted(format: &str, object: &Value) -> Outcome<bool> {
    match format {
        "" => return Ok(false),
        "json" => output::line(&object.to_string()),
        text => output::line(&Template::parse(text)?.render(object, "")?),
    }
    Ok(true)
}

/// Version of Docker's API that the commands use.
const API: &str = "1.50";

/// Lines of `info`: their names, and the places of the values.
const FIELDS: &[(&str, &str)] = &[
    ("Containers", "/Containers"),
    (" Running", "/ContainersRunning"),
    (" Paused", "/ContainersPaused"),
    (" Stopped", "/ContainersStopped"),
    ("Images", "/Images"),
    ("Server Version", "/ServerVersion"),
    ("Storage Driver", "/Driver"),
    ("Logging Driver", "/LoggingDriver"),
    ("Cgroup Driver", "/CgroupDriver"),
    ("Cgroup Version", "/CgroupVersion"),
    ("Swarm", "/Swarm/LocalNodeState"),
    (" NodeID", "/Swarm/NodeID"),
    (" Is Manager", "/Swarm/ControlAvailable"),
    (" Managers", "/Swarm/Managers"),
    (" Nodes", "/Swarm/Nodes"),
    (" Node Address", "/Swarm/NodeAddr"),
    ("Kernel Version", "/KernelVersion"),
    ("Operating System", "/OperatingSystem"),
    ("Architecture", "/Architecture"),
    ("CPUs", "/NCPU"),
    ("Name", "/Name"),
    ("Docker Root Dir", "/DockerRootDir"),
];

pub async fn info(args: InfoArgs, api: &DockerApi) -> Outcome {
    let info = api.get_raw(Route::new(&["info"])).await?;
    if formatted(&args.format, &info)? {
        return Ok(());
    }
    output::text(&format!("Client:\n Version:    {}\n Debug Mode: false\n\nServer:\n", docker_name::VERSION));
    for (name, place) in FIELDS {
        let text = match info.pointer(place) {
            None | Some(Value::Null) => continue,
            Some(Value::String(text)) if text.is_empty() => continue,
            Some(Value::String(text)) => text.clone(),
            Some(other) => other.to_string(),
        };
        output::line(&format!(" {name}: {text}"));
    }
    let memory = info["MemTotal"].as_u64().unwrap_or_default();
    output::line(&format!(" Total Memory: {}", human::binary(memory)));
    let warnings = info["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    warnings.for_each(output::note);
    Ok(())
}

pub async fn version(args: InfoArgs, api: &DockerApi) -> Outcome {
    let version = docker_name::VERSION;
    let arch = go_architecture(std::env::consts::ARCH);
    let client = json!({
        "Version": version, "ApiVersion": API, "DefaultAPIVersion": API, "GitCommit": "", "GoVersion": "", "Os": "linux",
        "Arch": arch, "BuildTime": "", "Context": "default",
    });
    let server = api.get_raw(Route::new(&["version"])).await;
    if args.format.is_empty() {
        // Printed even if no daemon is reachable.
        output::text(&format!(
            "Client: swarmctl {}\n Version:           {version}\n API version:       {API}\n OS/Arch:           linux/{arch}\n",
            env!("CARGO_PKG_VERSION")
        ));
    }
    let server = server?;
    if formatted(&args.format, &json!({"Client": client, "Server": server}))? {
        return Ok(());
    }
    let text = |place: &str| server.pointer(place).and_then(Value::as_str).unwrap_or_default();
    output::line(&format!(
        "\nServer: {}\n Engine:\n  Version:          {}\n  API version:      {} (minimum version {})\n  OS/Arch:          {}/{}",
        text("/Platform/Name"),
        text("/Version"),
        text("/ApiVersion"),
        text("/MinAPIVersion"),
        text("/Os"),
        text("/Arch"),
    ));
    Ok(())
}

pub async fn events(args: EventsArgs, api: &DockerApi) -> Outcome {
    let printed = read_events(api, &args.filter, &args.times, |event| {
        if !formatted(&args.format, &event)? {
            output::line(&line(&event));
        }
        Ok(())
    });
    tokio::select! {
        printed = printed => printed,
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

/// Passes the events that match a filter to `each`, until the time of `--until`.
pub async fn read_events(
    api: &DockerApi,
    filter: &[String],
    times: &EventTimes,
    each: impl FnMut(Value) -> Outcome,
) -> Outcome {
    let route = Route::new(&["events"])
        .with("since", seconds("--since", &times.since)?)
        .with("until", seconds("--until", &times.until)?)
        .filtered(filter)?;
    objects(api.send(request(Method::GET, route, empty())).await?, each).await
}

/// Returns an event as Docker prints it.
fn line(event: &Value) -> String {
    let text = |place: &str| event.pointer(place).and_then(Value::as_str).unwrap_or_default();
    let at = Timestamp(event["timeNano"].as_u64().unwrap_or_default() / 1_000_000);
    let all = event.pointer("/Actor/Attributes").and_then(Value::as_object).into_iter().flatten();
    let all: Vec<String> =
        all.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    let all = if all.is_empty() { String::new() } else { format!(" ({})", all.join(", ")) };
    format!("{at} {} {} {}{all}", text("/Type"), text("/Action"), text("/Actor/ID"))
}

/// An object that takes disk space.
struct Entry {
    kind: &'static str,
    name: String,
    bytes: u64,
    is_used: bool,
}

const KINDS: [&str; 4] = ["Images", "Containers", "Local Volumes", "Build Cache"];

fn entries(usage: &DiskUsage) -> Vec<Entry> {
    let [images, containers, volumes, cache] = KINDS;
    let images = usage.images.iter().map(|image| Entry {
        kind: images,
        name: image.repo_tags.first().unwrap_or(&image.id).clone(),
        bytes: image.size,
        is_used: image.containers > 0,
    });
    let containers = usage.containers.iter().map(|container| Entry {
        kind: containers,
        name: container.name().to_owned(),
        bytes: container.size_rw.and_then(|size| u64::try_from(size).ok()).unwrap_or_default(),
        is_used: container.state == "running",
    });
    let volumes = usage.volumes.iter().map(|volume| Entry {
        kind: volumes,
        name: volume.name.clone(),
        bytes: volume.size().unwrap_or_default(),
        is_used: volume.usage_data.is_some_and(|usage| usage.ref_count > 0),
    });
    let cache = usage.build_cache.iter().map(|part| Entry {
        kind: cache,
        name: part.id.clone(),
        bytes: part.size,
        is_used: part.in_use,
    });
    images.chain(containers).chain(volumes).chain(cache).collect()
}

async fn df(args: DfArgs, api: &DockerApi) -> Outcome {
    let all = entries(&api.get(Route::new(&["system", "df"])).await?);
    let listing = if args.verbose { details(&all) } else { totals(&all) };
    Ok(listing.print(&Format { format: args.format, quiet: false })?)
}

fn details(all: &[Entry]) -> Listing {
    Listing::of(all)
        .column("Type", "TYPE", |entry| entry.kind)
        .column("Name", "NAME", |entry| &entry.name)
        .column("Size", "SIZE", |entry| human::size(entry.bytes))
        .column("Used", "IN USE", |entry| if entry.is_used { "yes" } else { "no" })
        .finish()
}

fn totals(all: &[Entry]) -> Listing {
    let of = |kind: &'static str| all.iter().filter(move |entry| entry.kind == kind);
    let total = |kind| of(kind).map(|entry| entry.bytes).sum::<u64>();
    Listing::of(&KINDS)
        .column("Type", "TYPE", |kind| kind)
        .column("TotalCount", "TOTAL", |kind| of(kind).count().to_string())
        .column("Active", "ACTIVE", |kind| of(kind).filter(|entry| entry.is_used).count().to_string())
        .column("Size", "SIZE", |kind| human::total(total(kind)))
        .column("Reclaimable", "RECLAIMABLE", |kind| {
            let free: u64 = of(kind).filter(|entry| !entry.is_used).map(|entry| entry.bytes).sum();
            let share = (free * 100).checked_div(total(kind)).map(|share| format!(" ({share}%)"));
            human::total(free) + &share.unwrap_or_default()
        })
        .finish()
}

pub async fn prune(args: PruneArgs, api: &DockerApi) -> Outcome {
    let images = if args.all { "all images without a container" } else { "all dangling images" };
    let volumes = if args.volumes { "\n  - all anonymous volumes not used by a container" } else { "" };
    let question = format!(
        "WARNING! This will remove:\n  - all stopped containers\n  - all networks not used by a container{volumes}\n  - {images}\n  \
         - unused build cache\n"
    );
    if !args.force && !confirmed(&question)? {
        return Ok(());
    }
    let mut bytes = 0;
    for kind in ["containers", "networks", "volumes", "images", "build"] {
        if kind == "volumes" && !args.volumes {
            continue;
        }
        let mut filter = args.filter.clone();
        if kind == "images" && args.all {
            filter.push("dangling=false".into());
        }
        let pruned = api.post(Route::new(&[kind, "prune"]).filtered(&filter)?, &Value::Null).await?;
        bytes += pruned["SpaceReclaimed"].as_u64().unwrap_or_default();
        for (name, removed) in pruned.as_object().into_iter().flatten().filter(|(_, value)| value.is_array())
        {
            let removed = removed.as_array().into_iter().flatten();
            let removed: Vec<String> = removed.map(removed_name).collect();
            if !removed.is_empty() {
                output::text(&format!(
                    "{}:\n{}\n\n",
                    name.replace("Deleted", " deleted"),
                    removed.join("\n")
                ));
            }
        }
    }
    reclaimed(&json!({"SpaceReclaimed": bytes}));
    Ok(())
}

/// Returns a removed object's name, or what happened to an image: `untagged: demo:1`.
fn removed_name(entry: &Value) -> String {
    match entry {
        Value::String(name) => name.clone(),
        Value::Object(fields) => {
            let one =
                |(what, which): (&String, &Value)| format!("{what}: {}", which.as_str().unwrap_or_default());
            fields.iter().map(one).collect::<Vec<_>>().join(", ")
        }
        other => other.to_string(),
    }
}
