//! `container cp`, `diff`, `commit` and `export`: the files of a container.

use std::path::PathBuf;

use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_container::commit::CommitFlags;
use swarm_ctl_container::cp::Cp;
use swarm_ctl_container::subject::Subject;
use swarm_ctl_container::{commit, cp, diff, export};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl container cp cache:/etc/redis.conf .\n  swarmctl container cp page.html web:/srv/"
)]
pub struct CpArgs {
    /// Copy the target of a symbolic link instead of the link
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Make the container's user the owner of files copied into it; by default, ownership is preserved
    #[arg(short, long)]
    archive: bool,
    /// Do not print how much was copied [default: false on a terminal]
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    quiet: Option<bool>,
    /// CONTAINER:PATH, a local path, or - for a tar archive on standard input
    #[arg(value_name = "FROM")]
    from: String,
    /// CONTAINER:PATH, a local path, or - for a tar archive on standard output
    #[arg(value_name = "TO")]
    to: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "A: added, C: changed, D: deleted. Changes in volumes are not listed.")]
pub struct DiffArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "The contents of volumes are not included.")]
pub struct CommitArgs {
    #[command(flatten)]
    flags: CommitFlags,
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Name for the image
    #[arg(value_name = "NAME[:TAG]", default_value = "", hide_default_value = true)]
    name: String,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: swarmctl export tool | gzip > tool.tar.gz\nThe contents of volumes are not included."
)]
pub struct ExportArgs {
    /// Write to this file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

pub(crate) async fn cp(args: CpArgs, api: &DockerApi) -> Outcome {
    let mut copy = Cp::new(&args.from, &args.to)?;
    (copy.follows_link, copy.is_owned_by_user) = (args.follow_link, args.archive);
    copy.is_quiet = args.quiet.unwrap_or(copy.is_quiet);
    cp::cp(&Subject::Container(api, copy.container), &copy).await
}

pub(crate) async fn diff(args: DiffArgs, api: &DockerApi) -> Outcome {
    diff::diff(&Subject::Container(api, &args.container)).await
}

pub(crate) async fn commit(args: CommitArgs, api: &DockerApi) -> Outcome {
    let subject = Subject::Container(api, &args.container);
    output::line(&commit::commit(&subject, &args.name, args.flags).await?);
    Ok(())
}

pub(crate) async fn export(args: ExportArgs, api: &DockerApi) -> Outcome {
    export::export(api, &args.container, args.output.as_deref()).await
}
