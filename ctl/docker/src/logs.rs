//! `container logs`: prints the output of a container.

use futures::StreamExt;
use http::Method;
use http::header::CONTENT_TYPE;
use swarm_ctl_base::docker_api::{DockerApi, Frames, Route, empty, pieces, request};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system};
use swarm_ctl_container::subject::task_instead;
use swarm_ctl_flags::since;

/// Flags for the lines to show.
#[derive(Debug, clap::Args)]
pub struct LineFlags {
    /// Follow the log output
    #[arg(short, long)]
    follow: bool,
    /// Only lines after this time: 10m (ago), 2026-01-02T13:23:37Z, or a Unix timestamp
    #[arg(long, value_name = "TIME", default_value = "", hide_default_value = true)]
    since: String,
    /// Only lines before this time
    #[arg(long, value_name = "TIME", default_value = "", hide_default_value = true)]
    until: String,
    /// Only the last N lines, or `all`
    #[arg(short = 'n', long, value_name = "N", default_value = "all")]
    tail: String,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
}

impl LineFlags {
    /// Returns the route for the output of a container.
    pub fn route(&self, container: &str) -> Outcome<Route> {
        Ok(route(container, self.follow, &self.tail)
            .when("timestamps", self.timestamps)
            .with("since", seconds("--since", &self.since)?)
            .with("until", seconds("--until", &self.until)?))
    }
}

/// Returns the route for the last lines of a container's output, and for new ones if `follows`.
pub fn route(container: &str, follows: bool, tail: &str) -> Route {
    Route::new(&["containers", container, "logs"])
        .with("stdout", 1)
        .with("stderr", 1)
        .when("follow", follows)
        .with("tail", tail)
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl container logs -f --since 10m cache")]
pub struct Args {
    /// Prefix each line with the node, service and task IDs
    #[arg(long)]
    details: bool,
    #[command(flatten)]
    lines: LineFlags,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

/// Returns a time in the API's format, seconds since 1970; empty for an empty text.
pub fn seconds(flag: &str, text: &str) -> Outcome<String> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let time = since::parse(text, system::now());
    let time = time.map_err(|why| Failure::Usage(format!("{flag} {text}: {why}")))?.as_millis();
    Ok(format!("{}.{:03}", time / 1000, time % 1000))
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    let route =
        |container: &str| args.lines.route(container).map(|route| route.when("details", args.details));
    let mut print = |is_error: bool, bytes: &[u8]| {
        if is_error { output::error_bytes(bytes) } else { output::bytes(bytes) }
    };
    let Err(failure) = read(api, route(&args.container)?, &mut print).await else { return Ok(()) };
    let id = task_instead(api, &args.container, failure).await?;
    read(api, route(&id)?, &mut print).await
}

/// Passes the output of a container to `each` until it ends, with true for standard error.
pub async fn read(api: &DockerApi, route: Route, each: &mut dyn FnMut(bool, &[u8])) -> Outcome {
    let answer = api.send(request(Method::GET, route, empty())).await?;
    let kind = answer.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    // The output of a terminal has no frames.
    let is_raw = kind.contains("raw-stream");
    let (mut pieces, mut frames) = (pieces(answer), Frames::default());
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        if is_raw {
            each(false, &piece);
            continue;
        }
        frames.add(&piece);
        while let Some((is_error, bytes)) = frames.pop() {
            each(is_error, &bytes);
        }
    }
    Ok(())
}
