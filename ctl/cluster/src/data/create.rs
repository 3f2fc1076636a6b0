//! `swarmctl secret create` and `swarmctl config create`: create a secret or config from a file.

use std::path::PathBuf;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::label;
use swarm_proto::v1::{self, CreateDataRequest, cluster_change::Change};
use swarm_types::data::{DataKind, DataSpec};
use swarm_types::meta::Annotations;

use super::source;
use crate::dry_run;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: printf %s \"$PASSWORD\" | swarmctl secret create db-password -")]
pub struct Args {
    /// Set a label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    /// golang: render the content for each task as a template, with {{.Task.Slot}}, {{secret "NAME"}} and others
    #[arg(long, value_name = "DRIVER", value_parser = ["golang"])]
    template_driver: Option<String>,
    /// External secret driver: not supported
    #[arg(short, long, value_name = "DRIVER", hide_short_help = true)]
    driver: Option<String>,
    /// Only check the change, and show the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    name: String,
    /// File to read the content from, or - for standard input
    #[arg(required_unless_present = "driver")]
    file: Option<PathBuf>,
}

pub(crate) async fn run(kind: DataKind, args: Args, client: &Client) -> Outcome {
    if args.driver.is_some() {
        return Err(Failure::Refused(
            "drivers are not supported: the managers store the content encrypted and send it only to tasks"
                .into(),
        ));
    }
    swarm_types::valid::data_name(kind, &args.name)?;
    let spec = DataSpec {
        annotations: Annotations { name: args.name, labels: args.label.into_iter().collect() },
        content: source::read(kind, &args.file.unwrap_or_default())?,
        is_template: args.template_driver.is_some(),
    };
    let request = CreateDataRequest { kind: v1::DataKind::from(kind).into(), spec: Some((&spec).into()) };
    if args.dry_run {
        return super::preview(
            client,
            '+',
            kind,
            &spec.annotations.name,
            Change::CreateData(request),
            &args.format,
        )
        .await;
    }
    output::line(&client.control().create_data(request).await?.into_inner().id);
    Ok(())
}
