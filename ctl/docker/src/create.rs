//! `create`, and the first steps of `run`: creates a container, and pulls its image if the node lacks it.

use std::io::Write;
use std::path::{Path, PathBuf};

use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, text_file};
use swarm_ctl_flags::standalone::{Attached, Files, StandaloneFlags};
use swarm_ctl_flags::trust::TrustFlag;
use swarm_types::image::name::with_default_tag;

use super::image::pull;

/// Flags and arguments that `create` and `run` share.
#[derive(Debug, clap::Args)]
pub(crate) struct CreateFlags {
    /// Name of the container [default: generated]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// When to pull the image: always, missing (only if the node lacks it) or never
    #[arg(long, value_enum, value_name = "WHEN", default_value_t = Pull::Missing)]
    pull: Pull,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Do not print the progress of a pull
    #[arg(short, long)]
    quiet: bool,
    /// Write the container ID to this file, which must not exist
    #[arg(long, value_name = "FILE")]
    cidfile: Option<PathBuf>,
    /// Attach to stdin, stdout or stderr [default: as needed]
    #[arg(short, long, value_name = "STREAM", value_parser = ["stdin", "stdout", "stderr", "STDIN", "STDOUT", "STDERR"])]
    pub(crate) attach: Vec<String>,
    #[command(flatten)]
    trust: TrustFlag,
    #[command(flatten)]
    pub(crate) settings: StandaloneFlags,
    /// Image to run, and arguments that override the image's command. Everything after the image is passed to the container
    // A single list, because with two of them clap would still parse flags in between.
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_name = "IMAGE")]
    program: Vec<String>,
    /// Print help
    #[arg(long, action = clap::ArgAction::Help)]
    help: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Pull {
    Always,
    Missing,
    Never,
}

#[derive(Debug, clap::Args)]
#[command(
    disable_help_flag = true,
    override_usage = "swarmctl create [OPTIONS] IMAGE [ARG]...",
    after_help = "Example: swarmctl create --name db -v data:/var/lib/postgresql/data postgres:17 && swarmctl start db"
)]
pub struct Args {
    #[command(flatten)]
    flags: CreateFlags,
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    let attached = args.flags.attached(false);
    let id = create(args.flags, attached, api).await?;
    output::line(&id);
    Ok(())
}

impl CreateFlags {
    /// Returns the streams to which the client is connected: those of `--attach`, or all unless `is_detached`.
    pub(crate) fn attached(&self, is_detached: bool) -> Attached {
        let has = |name: &str| self.attach.iter().any(|given| given.eq_ignore_ascii_case(name));
        match self.attach.is_empty() {
            true if is_detached => Attached::default(),
            true => Attached { stdin: self.settings.interactive, stdout: true, stderr: true },
            false => Attached { stdin: has("stdin"), stdout: has("stdout"), stderr: has("stderr") },
        }
    }
}

/// Creates a container and returns its id.
pub(crate) async fn create(mut flags: CreateFlags, attached: Attached, api: &DockerApi) -> Outcome<String> {
    flags.trust.check()?;
    let read = |path: &PathBuf| Ok::<_, Failure>((path.display().to_string(), text_file::read(path)?));
    let files = Files {
        env: flags.settings.env_file.iter().map(read).collect::<Outcome<_>>()?,
        labels: flags.settings.label_file.iter().map(read).collect::<Outcome<_>>()?,
    };
    flags.settings.isolation.read_profiles(text_file::read)?;
    let (image, command) = flags.program.split_first().expect("clap requires an image");
    let own = |name: &str| std::env::var(name).ok();
    let body = flags.settings.body(image, command, &files, &own, attached).map_err(Failure::Usage)?;
    let id_file = flags.cidfile.as_deref().map(id_file).transpose()?;
    let route =
        Route::new(&["containers", "create"]).with("name", &flags.name).with("platform", &flags.platform);
    if flags.pull == Pull::Always {
        pull::pull(api, image, &flags.platform, pull::Shown::of(flags.quiet)).await?;
    }
    let created = match api.post(route.clone(), &body).await {
        Err(failure) if failure.is_missing() && flags.pull == Pull::Missing => {
            output::note(&format!("Unable to find image '{}' locally", with_default_tag(image)));
            pull::pull(api, image, &flags.platform, pull::Shown::of(flags.quiet)).await?;
            api.post(route, &body).await?
        }
        other => other?,
    };
    let warnings = created["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    warnings.for_each(|warning| output::note(&format!("WARNING: {warning}")));
    let id = created["Id"].as_str().unwrap_or_default().to_owned();
    if let Some((mut file, path)) = id_file.zip(flags.cidfile) {
        file.write_all(id.as_bytes()).map_err(|e| Failure::io(format!("write {}", path.display()), &e))?;
    }
    Ok(id)
}

/// Makes the file for the id before the container, so that no container is left without it.
fn id_file(path: &Path) -> Outcome<std::fs::File> {
    std::fs::File::create_new(path).map_err(|e| match e.kind() {
        std::io::ErrorKind::AlreadyExists => Failure::Refused(format!(
            "container ID file found, make sure the other container isn't running or delete {}",
            path.display()
        )),
        _ => Failure::io(format!("create the file {}", path.display()), &e),
    })
}
