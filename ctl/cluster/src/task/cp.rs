//! `swarmctl cp`: copies files between a task and this machine.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_container::cp::{Cp, cp};
use swarm_ctl_container::subject::Subject;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl cp web.3:/etc/nginx ./nginx\n  swarmctl cp page.html web.3:/srv/\n  \
                        swarmctl cp web.3:/var/log - | tar t"
)]
pub struct Args {
    /// Copy the target of a symbolic link instead of the link
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Accepted for compatibility with Docker: ownership is always preserved where permissions allow
    #[arg(short, long, hide = true)]
    archive: bool,
    /// Accepted for compatibility with Docker: the command is always quiet
    #[arg(short, long, hide = true)]
    quiet: bool,
    /// TASK:PATH, a local path, or - for a tar archive on standard input
    #[arg(value_name = "FROM")]
    from: String,
    /// TASK:PATH, a local path, or - for a tar archive on standard output
    #[arg(value_name = "TO")]
    to: String,
}

impl Args {
    /// Returns the name of the task, if exactly one side has one.
    pub(super) fn names(&self) -> Vec<&str> {
        Cp::new(&self.from, &self.to).map(|copy| copy.container).into_iter().collect()
    }
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let copy = Cp { follows_link: args.follow_link, is_quiet: true, ..Cp::new(&args.from, &args.to)? };
    cp(&Subject::task(client, copy.container).await?, &copy).await
}
