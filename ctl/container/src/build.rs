//! `swarmctl image build`: builds an image on a node.

mod context;
mod ignored;
mod limit;
mod progress;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use futures::StreamExt;
use swarm_ctl_base::client::NodeApi;
use swarm_proto::v1::build_image_request::Message;
use swarm_proto::v1::{BuildHeader, BuildImageRequest};
use swarm_types::container::{HOST_GATEWAY, HostName};

use self::context::Context;
pub use self::context::ignore_text;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Target;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::registry::DockerConfig;
use swarm_ctl_base::{docker_name, output};
use swarm_ctl_flags::host;
use swarm_ctl_flags::trust::TrustFlag;

use self::progress::{Mode, Progress};
use crate::image_node::{Nodes, builder};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The build runs on the first manager by name, or on --node. That node keeps the image, and others fetch it from\n\
             there when a task needs it.\n\
             \n\
             Examples:\n\
             \x20 swarmctl image build -t shop:1 .\n\
             \x20 swarmctl image build -t shop:test --target test --build-arg VERSION=1.2 .\n\
             \x20 swarmctl image build -t tiny:1 - < Dockerfile"
)]
pub struct Args {
    /// Name for the image; may be repeated
    #[arg(short, long = "tag", value_name = "NAME[:TAG]")]
    tags: Vec<String>,
    /// Path to the Dockerfile, or `-` for standard input [default: CONTEXT/Dockerfile]
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Set a build argument; without =VALUE, it is taken from the local environment
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    build_args: Vec<String>,
    /// Target stage to build [default: the last one in the Dockerfile]
    #[arg(long, value_name = "STAGE", default_value = "", hide_default_value = true)]
    target: String,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Pull newer versions of base images from their registries
    #[arg(long)]
    pull: bool,
    /// Fail unless the node builds for this platform, e.g. linux/amd64
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Network of the build steps: default, host (the node's own) or none
    #[arg(long, value_name = "NETWORK", default_value = "", hide_default_value = true)]
    network: String,
    /// host: run steps without their own user namespace, e.g. for programs that create device files
    #[arg(long, value_name = "MODE", value_parser = ["host"])]
    userns: Option<String>,
    /// Label for the image
    #[arg(long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// File for RUN --mount=type=secret: id=NAME,src=FILE or id=NAME,env=VARIABLE
    #[arg(long = "secret", value_name = "id=NAME,src=FILE")]
    secrets: Vec<String>,
    /// Add an /etc/hosts entry for the build steps: NAME:IP
    #[arg(long, value_name = "NAME:IP", value_parser = host::parse)]
    add_host: Vec<HostName>,
    /// Image to use as a cache source
    #[arg(long, value_name = "IMAGE")]
    cache_from: Vec<String>,
    #[command(flatten)]
    limits: limit::LimitFlags,
    #[command(flatten)]
    trust: TrustFlag,
    #[command(flatten)]
    ignored: ignored::IgnoredFlags,
    /// Write the image ID to this file
    #[arg(long, value_name = "FILE")]
    iidfile: Option<PathBuf>,
    /// Progress output: auto, plain or quiet
    #[arg(long, value_name = "MODE", default_value = "auto", value_parser = Mode::parse)]
    progress: Mode,
    /// Print only the image ID
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    nodes: Nodes,
    /// Build context directory; `-` reads a Dockerfile or a tar archive from standard input
    // Not `context`, which is the id of the global flag.
    #[arg(id = "build_context", value_name = "CONTEXT")]
    context: String,
    /// True if the image is for another command, so that neither its id nor a next step is printed.
    #[arg(skip)]
    pub is_part: bool,
    /// Content of more secrets, by their ids.
    #[arg(skip)]
    pub secret_contents: BTreeMap<String, bytes::Bytes>,
}

impl Args {
    /// Returns the names that the image gets.
    pub fn tags(&self) -> &[String] {
        &self.tags
    }
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let context = Context::open(&args.context, args.file.as_deref())?;
    let node = builder(client, &args.nodes).await?;
    let node = node.ok_or_else(|| Failure::Refused("no node is available to run the build".into()))?;
    build(args, context, client.node_api(&node.id), &node.name).await
}

/// Builds on the called node, in a cluster or without one.
pub async fn run_here(args: Args, target: &Target) -> Outcome {
    let context = Context::open(&args.context, args.file.as_deref())?;
    let client = Client::to(target).await?;
    if !args.nodes.is_only_self() {
        return run(args, &client).await;
    }
    let api = client.own_node_api().await?;
    build(args, context, api, "this node").await
}

async fn build(args: Args, context: Context, mut api: NodeApi, node: &str) -> Outcome {
    args.trust.check()?;
    output::warnings(&args.ignored.warnings());
    let header = header(&args, &context)?;
    let mut progress = Progress::new(if args.quiet { Mode::Quiet } else { args.progress });
    let first = BuildImageRequest { message: Some(Message::Header(header)) };
    let (pieces, trouble) = context.pieces();
    let pieces = pieces.map(|piece| BuildImageRequest { message: Some(Message::Chunk(piece)) });
    let requests = futures::stream::iter([first]).chain(pieces);
    let told = |failure: Failure| trouble.take().unwrap_or(failure);
    let answer = api.build_image(requests).await;
    let mut events = answer.map_err(|status| told(status.into()))?.into_inner();
    let mut id = None;
    loop {
        match events.message().await {
            Ok(Some(event)) => id = progress.show(event).or(id),
            Ok(None) => break,
            Err(status) => {
                progress.failed();
                return Err(told(status.into()));
            }
        }
    }
    // The node may have built an image even though the context was incomplete.
    if let Some(failure) = trouble.take() {
        return Err(failure);
    }
    let id = id.ok_or_else(|| Failure::Refused(format!("{node} stopped before the build finished")))?;
    if let Some(path) = &args.iidfile {
        std::fs::write(path, &id).map_err(|e| Failure::io(format!("write {}", path.display()), &e))?;
    }
    if args.is_part {
        return Ok(());
    }
    if args.quiet || args.progress == Mode::Quiet {
        output::line(&id);
    } else if let Some(tag) = args.tags.first() {
        let note = format!("{node} has {tag}; run it with `swarmctl service create {tag}`");
        let is_docker = docker_name::is_docker(&Vec::from_iter(std::env::args_os()));
        output::note(&if is_docker { docker_name::renamed(&note) } else { note });
    }
    Ok(())
}

fn header(args: &Args, context: &Context) -> Outcome<BuildHeader> {
    let pair = |text: &String| match text.split_once('=') {
        Some((name, value)) => Ok(Some((name.to_owned(), value.to_owned()))),
        None if text.is_empty() => Err(Failure::Usage("--build-arg needs a name".into())),
        None => Ok(std::env::var(text).ok().map(|value| (text.clone(), value))),
    };
    let build_args = args.build_args.iter().filter_map(|text| pair(text).transpose());
    let label = |text: &String| {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        (key.to_owned(), value.to_owned())
    };
    let mut secrets = args.secrets.iter().map(|text| secret(text)).collect::<Outcome<BTreeMap<_, _>>>()?;
    secrets.extend(args.secret_contents.clone());
    let mut header = BuildHeader {
        dockerfile: context.dockerfile.clone().into(),
        file: context.file.clone(),
        tags: args.tags.clone(),
        args: build_args.collect::<Outcome<_>>()?,
        target: args.target.clone(),
        no_cache: args.no_cache,
        pull: args.pull,
        host_userns: args.userns.is_some(),
        platform: args.platform.clone(),
        network: args.network.clone(),
        labels: args.labels.iter().map(label).collect(),
        secrets,
        logins: DockerConfig::open()?.all(),
        hosts: args.add_host.iter().map(address).collect::<Outcome<_>>()?,
        cache_from: args.cache_from.clone(),
        ..BuildHeader::default()
    };
    args.limits.apply(&mut header);
    Ok(header)
}

fn address(host: &HostName) -> Outcome<(String, String)> {
    match host.ip {
        HOST_GATEWAY => Err(Failure::Usage(format!("--add-host {}: an IP address is required", host.name))),
        ip => Ok((host.name.clone(), ip.to_string())),
    }
}

/// Reads a secret from `id=NAME,src=FILE`, `id=NAME,env=VARIABLE`, or `id=NAME` for the variable of that name.
fn secret(text: &str) -> Outcome<(String, bytes::Bytes)> {
    let (mut id, mut file, mut variable) = (String::new(), None, None);
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("id", value)) => value.clone_into(&mut id),
            Some(("src" | "source", value)) => file = Some(PathBuf::from(value)),
            Some(("env", value)) => variable = Some(value.to_owned()),
            Some(("type", "file" | "env")) => {}
            _ => {
                return Err(Failure::Usage(format!(
                    "--secret {text}: expected id=NAME,src=FILE or id=NAME,env=VARIABLE"
                )));
            }
        }
    }
    if id.is_empty() {
        return Err(Failure::Usage(format!("--secret {text}: id is missing")));
    }
    let content = match (file, variable) {
        (Some(file), _) => {
            std::fs::read(&file).map_err(|e| Failure::io(format!("read {}", file.display()), &e))?
        }
        (None, variable) => {
            let name = variable.unwrap_or_else(|| id.clone());
            let value = std::env::var_os(&name);
            let value = value.ok_or_else(|| {
                Failure::Refused(format!("--secret {text}: the variable {name} is not set"))
            })?;
            std::os::unix::ffi::OsStringExt::into_vec(value)
        }
    };
    Ok((id, content.into()))
}

/// Returns a path, relative to the directory unless it is absolute.
fn within(dir: &Path, path: &Path) -> PathBuf {
    if path.is_absolute() { path.to_path_buf() } else { dir.join(path) }
}
