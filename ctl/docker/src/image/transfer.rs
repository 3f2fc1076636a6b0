//! `load`, `save`, `import` and `push`: images in archives and registries.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use futures::StreamExt;
use http::Method;
use swarm_ctl_base::docker_api::{Body, DockerApi, Route, empty, request, streamed};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::registry::with_login;
use swarm_ctl_container::{export, terminal};
use swarm_ctl_flags::trust::TrustFlag;
use swarm_gateway_model::platform::fits;
use swarm_gateway_model::summary::ImageSummary;
use tokio_util::io::ReaderStream;

use super::pull::{Shown, progress};
use super::{check_platform, of_platform, split};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: swarmctl load -i demo.tar\n`swarmctl image load` copies the images to all nodes."
)]
pub struct LoadArgs {
    /// Archive file [default: standard input]
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Print only the result
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl save demo:1 | gzip > demo.tar.gz")]
pub struct SaveArgs {
    /// Write to this file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl export tool | swarmctl import --change 'CMD [\"sh\"]' - tool:1")]
pub struct ImportArgs {
    /// Apply a Dockerfile instruction to the image, e.g. 'CMD ["nginx"]'; may be repeated
    #[arg(short, long = "change", value_name = "INSTRUCTION")]
    changes: Vec<String>,
    /// Message for the image's history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    message: String,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    /// Archive written by `export`, or - for standard input
    #[arg(value_name = "FILE|-")]
    file: String,
    /// Name for the image
    #[arg(value_name = "NAME[:TAG]", default_value = "", hide_default_value = true)]
    name: String,
}

#[derive(Debug, clap::Args)]
pub struct PushArgs {
    /// Push all tags of the repository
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

/// Error that ended the reading of a file early, if any.
type Broken = Arc<Mutex<Option<std::io::Error>>>;

/// Returns a body with the content of a file, or of standard input without one.
async fn content(path: Option<&Path>) -> Outcome<(Body, Broken)> {
    let file = match path {
        Some(path) => tokio::fs::File::open(path)
            .await
            .map_err(|e| Failure::io(format!("open {}", path.display()), &e))?,
        None => {
            let own = std::io::stdin().as_fd().try_clone_to_owned();
            tokio::fs::File::from_std(own.map_err(|e| Failure::io("read standard input", &e))?.into())
        }
    };
    let broken = Broken::default();
    let noted = Arc::clone(&broken);
    let pieces = ReaderStream::with_capacity(file, swarm_proto::CHUNK_BYTES).scan(noted, |noted, piece| {
        let piece = piece.map_err(|e| *noted.lock().unwrap_or_else(PoisonError::into_inner) = Some(e));
        std::future::ready(piece.ok())
    });
    Ok((streamed(pieces), broken))
}

fn check(broken: &Broken) -> Outcome {
    match broken.lock().unwrap_or_else(PoisonError::into_inner).take() {
        Some(e) => Err(Failure::io("read the archive", &e)),
        None => Ok(()),
    }
}

pub(crate) async fn load(args: LoadArgs, api: &DockerApi) -> Outcome {
    if !args.platform.is_empty() {
        let node = api.get_raw(Route::new(&["version"])).await?;
        let arch = node["Arch"].as_str().unwrap_or_default();
        if !fits(&args.platform, "linux", arch, "") {
            return Err(Failure::Refused(format!(
                "platform {}: a node can only load images for its own platform, linux/{arch}",
                args.platform
            )));
        }
    }
    if args.input.is_none() && terminal::is_there() {
        return Err(Failure::Refused("requested load from stdin, but stdin is empty".into()));
    }
    let (body, broken) = content(args.input.as_deref()).await?;
    let route = of_platform(Route::new(&["images", "load"]).when("quiet", args.quiet), &args.platform);
    let loaded = api.send(request(Method::POST, route, body)).await;
    check(&broken)?;
    progress(loaded?, Shown::Output).await?;
    check(&broken)
}

pub(crate) async fn save(args: SaveArgs, api: &DockerApi) -> Outcome {
    let mut route = of_platform(Route::new(&["images", "get"]), &args.platform);
    for image in &args.images {
        check_platform(api, image, &args.platform).await?;
        route = route.with("names", image);
    }
    export::save(api, route, args.output.as_deref()).await
}

pub async fn import(args: ImportArgs, api: &DockerApi) -> Outcome {
    if args.file.contains("://") {
        return Err(Failure::Refused(format!("{}: download it first, and import the file", args.file)));
    }
    let path = Some(Path::new(&args.file)).filter(|path| *path != Path::new("-"));
    let (body, broken) = content(path).await?;
    let (repository, tag) = split(&args.name);
    let mut route = Route::new(&["images", "create"])
        .with("fromSrc", "-")
        .with("repo", repository)
        .with("tag", tag)
        .with("message", &args.message)
        .with("platform", &args.platform);
    for change in &args.changes {
        route = route.with("changes", change);
    }
    let imported = api.send(request(Method::POST, route, body)).await;
    check(&broken)?;
    progress(imported?, Shown::Output).await
}

pub(crate) async fn push(args: PushArgs, api: &DockerApi) -> Outcome {
    args.trust.check()?;
    let PushArgs { image, platform, all_tags, quiet, .. } = args;
    push_image(api, Push { image: &image, platform: &platform, all_tags, quiet }).await
}

/// An image for its registry, with the options of `push`.
#[derive(Debug, Default)]
pub struct Push<'a> {
    pub image: &'a str,
    pub platform: &'a str,
    pub all_tags: bool,
    pub quiet: bool,
}

/// Pushes an image, and prints the progress.
pub async fn push_image(api: &DockerApi, args: Push<'_>) -> Outcome {
    let (repository, tag) = split(args.image);
    let tags = match (args.all_tags, tag) {
        (true, "") => tags(api, repository).await?,
        (true, _) => {
            return Err(Failure::Usage("tag can't be used with --all-tags/-a".into()));
        }
        (false, "") => vec!["latest".to_owned()],
        (false, tag) => vec![tag.to_owned()],
    };
    let shown = if args.quiet { Shown::Nothing } else { Shown::Output };
    if !args.quiet && !args.all_tags && tag.is_empty() {
        output::line("Using default tag: latest");
    }
    for tag in tags {
        check_platform(api, &format!("{repository}:{tag}"), args.platform).await?;
        push_tag(api, (repository, &tag), args.platform, shown).await?;
        if args.quiet {
            output::line(&format!("{repository}:{tag}"));
        }
    }
    Ok(())
}

/// Pushes an image with the user's login for its registry.
pub(crate) async fn push_tag(
    api: &DockerApi,
    (repository, tag): (&str, &str),
    platform: &str,
    shown: Shown,
) -> Outcome {
    let route = of_platform(Route::new(&["images", repository, "push"]).with("tag", tag), platform);
    let request = with_login(request(Method::POST, route, empty()), repository);
    progress(api.send(request).await?, shown).await
}

/// Returns the tags that the node has of a repository.
async fn tags(api: &DockerApi, repository: &str) -> Outcome<Vec<String>> {
    let filter = [format!("reference={repository}")];
    let route = Route::new(&["images", "json"]).filtered(&filter)?;
    let images: Vec<ImageSummary> = api.list(route).await?;
    let names = images.iter().flat_map(|image| &image.repo_tags);
    let tags: Vec<String> = names.map(|name| split(name).1.to_owned()).collect();
    match tags.is_empty() {
        true => Err(Failure::Refused(format!("An image does not exist locally with the tag: {repository}"))),
        false => Ok(tags),
    }
}
