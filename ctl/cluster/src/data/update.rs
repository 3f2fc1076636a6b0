//! `swarmctl secret update` and `swarmctl config update`: create the next version, or change labels.

use std::path::PathBuf;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_ctl_flags::label;
use swarm_proto::v1::{self, UpdateDataRequest};
use swarm_types::data::DataKind;

use super::source;
use crate::dry_run;
use crate::progress::{self, Wait, WaitFlags};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Services that use it are updated, each with its own --update-* settings. Older versions are kept while a service\n\
             uses them; `service rollback` returns to the previous one.\n\
             \n\
             Example: swarmctl secret update db-password new-password.txt"
)]
pub struct Args {
    /// Add or change a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    #[command(flatten)]
    wait: WaitFlags,
    /// Only check the change, and show the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    name: String,
    /// File with the new version, or - for standard input. Without a file, only the labels change
    #[arg(required_unless_present_any = ["label_add", "label_rm"])]
    file: Option<PathBuf>,
}

pub(crate) async fn run(kind: DataKind, args: Args, client: &Client) -> Outcome {
    let content = match &args.file {
        Some(file) => Some(source::read(kind, file)?.0.to_vec().into()),
        None => None,
    };
    let request = UpdateDataRequest {
        kind: v1::DataKind::from(kind).into(),
        reference: args.name.clone(),
        content,
        put_labels: args.label_add.into_iter().collect(),
        remove_labels: args.label_rm,
    };
    if args.dry_run {
        let change = v1::cluster_change::Change::UpdateData(request);
        return super::preview(client, '~', kind, &args.name, change, &args.format).await;
    }
    let answer = send(client, request).await?;
    output::line(&answer.id);
    let mut several = Several::new();
    for service in answer.services {
        if !args.wait.quiet {
            output::note(&format!("{service} gets version {} of {}", answer.revision, args.name));
        }
        several.note(progress::follow(client, &service, &args.wait, Wait::default()).await);
    }
    several.finish()
}

/// Updates a secret or config, and warns about the domains that admit more clients then: a config holds the settings of a removed Traefik.
pub async fn send(client: &Client, request: UpdateDataRequest) -> Outcome<v1::UpdateDataResponse> {
    let mut warnings = Vec::new();
    // The response to an update has no warnings, so they come from a dry run.
    if request.kind() == v1::DataKind::Config {
        let change = Some(v1::cluster_change::Change::UpdateData(request.clone()));
        let dry_run = v1::ApplyRequest {
            changes: vec![v1::ClusterChange { change }],
            dry_run: true,
            ..Default::default()
        };
        // The update itself reports any error.
        if let Ok(response) = client.control().apply(dry_run).await {
            warnings = response.into_inner().access_warnings;
        }
    }
    let response = client.control().update_data(request).await.map_err(Failure::from)?.into_inner();
    output::warnings(&warnings);
    Ok(response)
}
