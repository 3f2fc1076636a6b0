//! `swarmctl stack export`: prints a stack file of the services that run now.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_stack::NAMESPACE_LABEL;
use swarm_stack::export::{self, Export};
use swarm_stack::plan::Cluster;
use swarm_types::service::Service;

use super::cluster::{self, nothing_found};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A deploy of the file changes nothing, unless a warning says so. The file has the values of environment variables,\n\
             and none of secrets.\n\
             \n\
             Examples:\n\
             \x20 swarmctl stack export -o compose.yaml shop\n\
             \x20 swarmctl stack export --no-stack"
)]
pub struct Args {
    /// Export all services that are in no stack
    #[arg(long, conflicts_with = "name")]
    no_stack: bool,
    /// Write to this file; only you can read a new one
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// yaml, or json for an object with File, Warnings, and the Version for `stack deploy --if-version`
    #[arg(long, value_name = "FORMAT", value_parser = ["yaml", "json"], default_value = "yaml", hide_default_value = true)]
    format: String,
    /// Stack, or a service that is in no stack
    #[arg(value_name = "NAME", required_unless_present = "no_stack")]
    name: Option<String>,
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let mut cluster = match &args.name {
        Some(stack) => cluster::read_stack(stack, client).await?,
        None => cluster::read(client).await?,
    };
    cluster.is_limited = client.is_limited();
    let Export { text, warnings } = export(args.name.as_deref(), &cluster, client.is_viewer())?;
    let text = match args.format.as_str() {
        "json" => {
            let version = args.name.as_ref().map(|name| export::version(name, &cluster));
            format!("{}\n", json!({ "File": text, "Warnings": warnings, "Version": version }))
        }
        _ => text,
    };
    match args.output.as_ref().filter(|path| path.as_os_str() != "-") {
        Some(path) => write(path, &text).map_err(|e| Failure::io(format!("write {}", path.display()), &e))?,
        None => output::text(&text),
    }
    output::warnings(&warnings);
    Ok(())
}

/// Variables are often passwords, so a new file is private.
fn write(path: &Path, text: &str) -> std::io::Result<()> {
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?
        .write_all(text.as_bytes())
}

pub fn export(name: Option<&str>, cluster: &Cluster, is_viewer: bool) -> Outcome<Export> {
    if let Some(export) = name.and_then(|name| export::stack(name, cluster, is_viewer)) {
        return Ok(export);
    }
    let stack_of = |service: &Service| service.spec.annotations.labels.get(NAMESPACE_LABEL).cloned();
    // The web interface works only under its own name.
    let named = cluster.services.iter().filter(|one| match name {
        Some(name) => one.spec.annotations.name == name,
        None => !one.spec.task.container.is_web_interface(),
    });
    let (others, members): (Vec<_>, Vec<_>) = named.partition(|service| stack_of(service).is_none());
    export::services(&others, cluster, is_viewer).ok_or_else(|| {
        match (name, members.first().and_then(|service| stack_of(service))) {
            (Some(name), Some(stack)) => Failure::Refused(format!(
                "service {name} is part of stack {stack}: use `swarmctl stack export {stack}`"
            )),
            (Some(name), None) => nothing_found(name),
            (None, _) => Failure::NotFound("there is no service outside of a stack".into()),
        }
    })
}
