//! Commands about the images of the called node.

mod ls;
mod progress;
pub mod pull;
mod transfer;
mod tree;

pub(crate) use transfer::push_tag;
pub use transfer::{ImportArgs, Push, import, push_image};

use clap::Subcommand;
use serde_json::Value;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::build;
use swarm_ctl_container::image_row::{age, from_seconds, short_id};
use swarm_gateway_model::platform::{fits, to_json};
use swarm_gateway_model::summary::{HistoryStep, SearchResult};
use swarm_types::image::name::{ImageName, without_digest};
use swarm_types::time::Timestamp;

use super::inspect;
use super::state::reclaimed;

/// Commands about images without a word before them.
#[derive(Debug, Subcommand)]
pub enum ImageShort {
    /// Build an image from a Dockerfile on this node
    Build(Box<build::Args>),
    /// Show the build history of an image on this node
    History(HistoryArgs),
    /// List the images on this node
    Images(ls::Args),
    /// Create an image from a file system archive
    Import(ImportArgs),
    /// Load images from an archive onto this node
    Load(transfer::LoadArgs),
    /// Pull an image from its registry onto this node
    Pull(pull::Args),
    /// Push an image from this node to its registry
    Push(transfer::PushArgs),
    /// Remove images from this node
    Rmi(RmArgs),
    /// Save images on this node to an archive
    Save(transfer::SaveArgs),
    /// Search for images on Docker Hub
    Search(SearchArgs),
    /// Tag an image on this node
    Tag(TagArgs),
}

/// Commands below `image` with Docker's meaning.
#[derive(Debug, Subcommand)]
pub enum ImageCommand {
    /// Build an image from a Dockerfile on this node
    Build(Box<build::Args>),
    /// Show the build history of an image
    History(HistoryArgs),
    /// Create an image from a file system archive
    Import(ImportArgs),
    /// Show the details of images
    Inspect(inspect::ImageArgs),
    /// Load images from an archive
    Load(transfer::LoadArgs),
    /// List images
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Remove unused images
    Prune(PruneArgs),
    /// Pull an image from its registry
    Pull(pull::Args),
    /// Push an image to its registry
    Push(transfer::PushArgs),
    /// Remove images
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Save images to an archive
    Save(transfer::SaveArgs),
    /// Tag an image
    Tag(TagArgs),
}

pub async fn run(command: ImageCommand, api: &DockerApi) -> Outcome {
    match command {
        ImageCommand::Build(args) => build::run_here(*args, api.target()).await,
        ImageCommand::History(args) => history(args, api).await,
        ImageCommand::Import(args) => import(args, api).await,
        ImageCommand::Inspect(args) => inspect::images(args, api).await,
        ImageCommand::Load(args) => transfer::load(args, api).await,
        ImageCommand::Ls(args) => ls::run(args, api).await,
        ImageCommand::Prune(args) => prune(args, api).await,
        ImageCommand::Pull(args) => pull::run(args, api).await,
        ImageCommand::Push(args) => transfer::push(args, api).await,
        ImageCommand::Rm(args) => rm(args, api).await,
        ImageCommand::Save(args) => transfer::save(args, api).await,
        ImageCommand::Tag(args) => tag(args, api).await,
    }
}

pub async fn run_short(command: ImageShort, api: &DockerApi) -> Outcome {
    let command = match command {
        ImageShort::Search(args) => return search(args, api).await,
        ImageShort::Build(args) => ImageCommand::Build(args),
        ImageShort::History(args) => ImageCommand::History(args),
        ImageShort::Images(args) => ImageCommand::Ls(args),
        ImageShort::Import(args) => ImageCommand::Import(args),
        ImageShort::Load(args) => ImageCommand::Load(args),
        ImageShort::Pull(args) => ImageCommand::Pull(args),
        ImageShort::Push(args) => ImageCommand::Push(args),
        ImageShort::Rmi(args) => ImageCommand::Rm(args),
        ImageShort::Save(args) => ImageCommand::Save(args),
        ImageShort::Tag(args) => ImageCommand::Tag(args),
    };
    run(command, api).await
}

#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    #[command(flatten)]
    format: Format,
    /// Daemon address. Replaces the global flag, because its short form means --human here, as in Docker
    #[arg(id = "host", long = "host", value_name = "URL", hide = true)]
    _host: Option<String>,
    /// Print human-readable sizes and times; use =false for raw numbers
    #[arg(short = 'H', long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    human: bool,
    /// Do not truncate IDs and instructions
    #[arg(long)]
    no_trunc: bool,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    #[arg(value_name = "IMAGE")]
    image: String,
}

#[derive(Debug, clap::Args)]
pub struct RmArgs {
    /// Also remove images that have multiple tags or are used by stopped containers
    #[arg(short, long)]
    force: bool,
    /// Do not remove untagged parent images
    #[arg(long)]
    no_prune: bool,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct TagArgs {
    #[arg(value_name = "IMAGE")]
    image: String,
    #[arg(value_name = "NAME[:TAG]")]
    name: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl search --limit 5 --filter is-official=true redis")]
pub struct SearchArgs {
    /// Only images that match: is-official, is-automated (true or false), stars (at least)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// table, json, a Go template of fields ({{.Name}}), or `table TEMPLATE`
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Maximum number of results, up to 100 [default: 25]
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Do not truncate descriptions
    #[arg(long)]
    no_trunc: bool,
    /// Search term; prefix it with HOST/ to search another registry
    #[arg(value_name = "TERM")]
    term: String,
}

#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Remove all unused images, not just dangling ones
    #[arg(short, long)]
    all: bool,
    /// Only images that match: dangling (true: untagged), label, label! (without this label), until (created before;
    /// 24h: ago)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
}

/// Adds `--platform` to a request.
pub(crate) fn of_platform(route: Route, platform: &str) -> Route {
    route.with("platform", to_json(platform))
}

/// Fails unless the node's image has the platform of `--platform`. Nodes only have images of their own platform. Daemons
/// of older versions do not check the platform of a request.
pub(crate) async fn check_platform(api: &DockerApi, image: &str, platform: &str) -> Outcome {
    if platform.is_empty() {
        return Ok(());
    }
    let about = api.get_raw(Route::new(&["images", image, "json"])).await?;
    let text = |field: &str| about[field].as_str().unwrap_or_default();
    match fits(platform, text("Os"), text("Architecture"), text("Variant")) {
        true => Ok(()),
        false => Err(Failure::Refused(format!(
            "image with reference {image} was found but does not provide the specified platform ({platform})"
        ))),
    }
}

/// Splits a name into the repository and its tag or digest, which is empty if missing.
pub fn split(name: &str) -> (&str, &str) {
    let parts = ImageName::split(name);
    parts
        .digest
        .map_or((parts.repository, parts.tag.unwrap_or_default()), |digest| (without_digest(name), digest))
}

async fn history(args: HistoryArgs, api: &DockerApi) -> Outcome {
    check_platform(api, &args.image, &args.platform).await?;
    let steps =
        api.list(of_platform(Route::new(&["images", &args.image, "history"]), &args.platform)).await?;
    history_listing(&steps, args.no_trunc, args.human, system::now()).print(&args.format)?;
    Ok(())
}

fn history_listing(steps: &[HistoryStep], is_whole: bool, is_human: bool, now: Timestamp) -> Listing {
    let time =
        |at: Timestamp| if at.is_zero() { String::new() } else { at.to_string().replace(".000Z", "Z") };
    Listing::of(steps)
        .column("ID", "IMAGE", |step| short_id(&step.id, is_whole))
        .column("CreatedSince", if is_human { "CREATED" } else { "" }, |step| {
            age(from_seconds(step.created), now)
        })
        .column("CreatedAt", if is_human { "" } else { "CREATED AT" }, |step| {
            time(from_seconds(step.created))
        })
        .column("CreatedBy", "CREATED BY", |step| {
            if is_whole { step.created_by.clone() } else { human::cut(&step.created_by, 45) }
        })
        .column("Size", "SIZE", |step| if is_human { human::size(step.size) } else { step.size.to_string() })
        .column("Comment", "COMMENT", |step| &step.comment)
        .finish()
}

async fn rm(args: RmArgs, api: &DockerApi) -> Outcome {
    let mut several = Several::new();
    for image in &args.images {
        let route = Route::new(&["images", image]).when("force", args.force).when("noprune", args.no_prune);
        // The only request that accepts several platforms.
        let route = route.with("platforms", to_json(&args.platform));
        let removed = match check_platform(api, image, &args.platform).await {
            Ok(()) => api.delete(route).await,
            Err(failure) => Err(failure),
        };
        match removed {
            // As in Docker, a missing image is no failure with --force.
            Err(failure) if args.force && failure.is_missing() => failure.print(),
            removed => print_removed(&several.note(removed).unwrap_or_default()),
        }
    }
    several.finish()
}

/// Prints the names and ids that were removed, one in a line.
fn print_removed(removed: &Value) {
    for entry in removed.as_array().into_iter().flatten() {
        for (what, which) in entry.as_object().into_iter().flatten() {
            output::line(&format!("{what}: {}", which.as_str().unwrap_or_default()));
        }
    }
}

async fn tag(args: TagArgs, api: &DockerApi) -> Outcome {
    let (repository, tag) = split(&args.name);
    if args.name.contains('@') {
        return Err(Failure::Refused("refusing to create a tag with a digest reference".into()));
    }
    let route = Route::new(&["images", &args.image, "tag"]).with("repo", repository).with("tag", tag);
    api.post(route, &Value::Null).await.map(drop)
}

async fn search(args: SearchArgs, api: &DockerApi) -> Outcome {
    let limit = args.limit.map(|limit| limit.to_string()).unwrap_or_default();
    let route = Route::new(&["images", "search"]).with("term", &args.term).with("limit", limit);
    let found: Vec<SearchResult> = api.list(route.filtered(&args.filter)?).await?;
    Listing::of(&found)
        .column("Name", "NAME", |image| &image.name)
        .column("Description", "DESCRIPTION", |image| {
            let about = image.description.replace('\n', " ");
            if args.no_trunc { about } else { human::cut(&about, 45) }
        })
        .column("StarCount", "STARS", |image| image.star_count)
        .column("IsOfficial", "OFFICIAL", |image| if image.is_official { "[OK]" } else { "" })
        .print(&Format { format: args.format, quiet: false })?;
    Ok(())
}

async fn prune(args: PruneArgs, api: &DockerApi) -> Outcome {
    let mut filter = args.filter;
    if args.all {
        filter.push("dangling=false".into());
    }
    let route = Route::new(&["images", "prune"]).filtered(&filter)?;
    let what =
        if args.all { "images without at least one container associated to them" } else { "dangling images" };
    if !args.force && !confirmed(&format!("WARNING! This will remove all {what}."))? {
        return Ok(());
    }
    let pruned = api.post(route, &Value::Null).await?;
    print_removed(&pruned["ImagesDeleted"]);
    reclaimed(&pruned);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_ctl_base::output::listing::Format;
    use swarm_types::time::Timestamp;

    use super::{history_listing, split};

    #[test]
    fn steps_are_for_people_or_for_programs() {
        let step = json!({"Id": "<missing>", "Created": 60, "CreatedBy": "RUN make", "Size": 2_426_880, "Comment": ""});
        let steps = [serde_json::from_value(step).unwrap()];
        let show = |is_human| {
            history_listing(&steps, false, is_human, Timestamp(240_000)).render(&Format::default()).unwrap()
        };
        assert!(show(true).contains("3 minutes ago   RUN make     2.43MB"), "{}", show(true));
        assert!(show(false).contains("1970-01-01T00:01:00Z   RUN make     2426880"), "{}", show(false));
    }

    #[test]
    fn names_have_a_tag_or_a_digest() {
        for (name, parts) in [
            ("demo", ("demo", "")),
            ("demo:1", ("demo", "1")),
            ("reg:5000/demo", ("reg:5000/demo", "")),
            ("reg:5000/demo:1", ("reg:5000/demo", "1")),
            ("demo@sha256:0a", ("demo", "sha256:0a")),
        ] {
            assert_eq!(split(name), parts, "{name}");
        }
    }
}
