//! `pull`: pulls an image onto the called node. Also prints the progress of other transfers.

use std::io::IsTerminal;

use http::{Method, Response};
use hyper::body::Incoming;
use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route, empty, objects, request};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::registry::with_login;
use swarm_ctl_flags::trust::TrustFlag;
use swarm_types::image::name::{ImageName, with_default_tag};

use super::progress::{Layers, line};
use super::split;

#[derive(Debug, clap::Args)]
#[command(after_help = "`swarmctl image pull` pulls it on all nodes.")]
pub struct Args {
    /// Pull all tags of the repository
    #[arg(short, long)]
    all_tags: bool,
    #[command(flatten)]
    trust: TrustFlag,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Print only the image's name
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "IMAGE")]
    image: String,
}

/// Place for the progress of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shown {
    Output,
    /// For commands whose output is that of a program.
    Errors,
    Nothing,
}

impl Shown {
    pub fn of(is_quiet: bool) -> Shown {
        if is_quiet { Shown::Nothing } else { Shown::Errors }
    }

    fn text(self, text: &str) {
        match self {
            Shown::Output => output::styled(text),
            Shown::Errors => output::error_bytes(text.as_bytes()),
            Shown::Nothing => {}
        }
    }

    fn is_terminal(self) -> bool {
        match self {
            Shown::Output => output::is_terminal(),
            Shown::Errors => std::io::stderr().is_terminal(),
            Shown::Nothing => false,
        }
    }
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    args.trust.check()?;
    let (has_tag, shown) =
        (!split(&args.image).1.is_empty(), if args.quiet { Shown::Nothing } else { Shown::Output });
    if args.all_tags {
        if has_tag {
            return Err(Failure::Usage("tag can't be used with --all-tags/-a".into()));
        }
        pull_as(api, (&args.image, ""), &args.platform, shown).await?;
        output::line(&registry_name(&args.image));
        return Ok(());
    }
    if !has_tag && !args.quiet {
        output::line("Using default tag: latest");
    }
    pull(api, &args.image, &args.platform, shown).await?;
    output::line(&registry_name(&with_default_tag(&args.image)));
    Ok(())
}

/// Returns the description of an image in its registry: digest and platforms.
pub async fn look_up(image: &str, api: &DockerApi) -> Outcome<Value> {
    let name = with_default_tag(image);
    let route = Route::new(&["distribution", &name, "json"]);
    let answer = api.send(with_login(request(Method::GET, route, empty()), &name)).await?;
    let mut found = Value::Null;
    objects(answer, |object| {
        found = object;
        Ok(())
    })
    .await?;
    Ok(found)
}

/// Returns an image's name with its registry, as Docker prints it after a pull.
fn registry_name(name: &str) -> String {
    let parts = ImageName::split(name);
    format!("{}/{}{}", parts.registry(), parts.full_path(), &name[parts.repository.len()..])
}

/// Pulls an image with the user's login for its registry.
pub async fn pull(api: &DockerApi, image: &str, platform: &str, shown: Shown) -> Outcome {
    let name = with_default_tag(image);
    pull_as(api, split(&name), platform, shown).await
}

/// Pulls a tag of a repository, or all of them if the tag is empty.
async fn pull_as(api: &DockerApi, (repository, tag): (&str, &str), platform: &str, shown: Shown) -> Outcome {
    let route = Route::new(&["images", "create"])
        .with("fromImage", repository)
        .with("tag", tag)
        .with("platform", platform);
    let request = with_login(request(Method::POST, route, empty()), repository);
    progress(api.send(request).await?, shown).await
}

/// Prints the messages in an answer. Fails if one of them is an error.
pub(super) async fn progress(answer: Response<Incoming>, shown: Shown) -> Outcome {
    let mut layers = Layers::default();
    let is_redrawn = shown.is_terminal();
    objects(answer, |message| {
        let error = message["error"].as_str().unwrap_or_default();
        if !error.is_empty() {
            return Err(Failure::Daemon { status: 500, message: error.to_owned(), code: 1 });
        }
        let line = line(&message);
        if is_redrawn && !line.is_empty() {
            let size = terminal_size::terminal_size().map(|(w, h)| (w.0.into(), h.0.into()));
            shown.text(&layers.redraw(&message, size.unwrap_or((80, 24))));
        // Other messages only move a progress bar.
        } else if !line.is_empty() && message["progressDetail"]["current"] == Value::Null {
            shown.text(&(line + "\n"));
        }
        Ok(())
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::{registry_name, with_default_tag};

    #[test]
    fn names_have_their_registry() {
        for (given, whole) in [
            ("demo", "docker.io/library/demo:latest"),
            ("team/demo:1", "docker.io/team/demo:1"),
            ("reg:5000/demo", "reg:5000/demo:latest"),
            ("localhost/demo@sha256:0a", "localhost/demo@sha256:0a"),
        ] {
            assert_eq!(registry_name(&with_default_tag(given)), whole);
        }
    }
}
