//! `build`: builds the images of services.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{arguments, output};
use swarm_ctl_container::build;
use swarm_stack::model::{Build, BuildSecret, Service};

use super::node::Node;
use super::project::Project;
use super::resource::VERSION;
use super::{bake, image, label};

#[derive(Debug, Default, clap::Args)]
pub(crate) struct BuildArgs {
    /// Set a build argument for all services
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    pub(crate) build_args: Vec<String>,
    /// Accepted for compatibility with Docker: only default, the node's builder
    #[arg(long, value_name = "NAME", value_parser = ["default"], hide_short_help = true)]
    builder: Option<String>,
    /// Memory limit of each step, e.g. 512m
    #[arg(short, long, value_name = "BYTES")]
    memory: Option<String>,
    /// Do not use the build cache
    #[arg(long)]
    pub(crate) no_cache: bool,
    /// Print a `docker buildx bake` file instead of building
    #[arg(long)]
    print: bool,
    /// Accepted for compatibility with Docker: only false, because attestations are not supported
    #[arg(long, value_name = "BOOL", value_parser = ["false"], hide_short_help = true)]
    provenance: Option<String>,
    /// Accepted for compatibility with Docker: only false, because attestations are not supported
    #[arg(long, value_name = "BOOL", value_parser = ["false"], hide_short_help = true)]
    sbom: Option<String>,
    /// Pull newer versions of base images
    #[arg(long)]
    pub(crate) pull: bool,
    /// Push the images to their registries
    #[arg(long)]
    pub(crate) push: bool,
    /// Print only errors
    #[arg(short, long)]
    quiet: bool,
    /// Also build dependencies
    #[arg(long)]
    with_dependencies: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

impl BuildArgs {
    /// Returns the flags for a build before the start of a service.
    pub(crate) fn of_service(quiet: bool) -> BuildArgs {
        BuildArgs { quiet, ..BuildArgs::default() }
    }
}

pub(crate) async fn run(args: BuildArgs, project: &Project, node: &Node<'_>) -> Outcome {
    let chosen = project.chosen(&args.services, args.with_dependencies)?;
    if args.print {
        output::line(&format!("{:#}", bake::file(project, &chosen, &args)));
        return Ok(());
    }
    let mut is_done = false;
    for (name, service) in project.model.services.iter().filter(|(name, _)| chosen.contains(*name)) {
        let Some(build) = &service.build else { continue };
        build_one(node, project, name, service, build, &args).await?;
        if args.push {
            image::push_one(node, &project.image(name, service), args.quiet).await?;
        }
        is_done = true;
    }
    if !is_done {
        output::note("No services to build");
    }
    Ok(())
}

/// Builds the image of a service with the arguments of `image build`.
pub(crate) async fn build_one(
    node: &Node<'_>,
    project: &Project,
    name: &str,
    service: &Service,
    build: &Build,
    args: &BuildArgs,
) -> Outcome {
    let unsupported = [
        ("additional_contexts", !build.additional_contexts.0.is_empty()),
        ("ssh", !build.ssh.0.is_empty()),
        ("cache_to", !build.cache_to.is_empty()),
        ("no_cache_filter", !build.no_cache_filter.0.is_empty()),
        ("privileged", build.privileged),
        ("entitlements", !build.entitlements.is_empty()),
        ("platforms", build.platforms.len() > 1),
    ];
    if let Some((key, _)) = unsupported.iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::Refused(format!(
            "service {name}: `build.{key}` is not supported: remove it, or install Docker's Compose plugin, which is then used instead"
        )));
    }
    let mut inline = None;
    if let Some(text) = &build.dockerfile_inline {
        let file =
            tempfile::NamedTempFile::new().and_then(|file| std::fs::write(file.path(), text).map(|()| file));
        inline = Some(file.map_err(|e| Failure::io("write the Dockerfile to a temporary file", &e))?);
    }
    let dockerfile = inline.as_ref().map(|file| file.path().to_string_lossy().into_owned());
    let words = words(project, name, service, build, dockerfile, args);
    if !args.quiet {
        output::note(&format!(" Service {name}  Building"));
    }
    let mut args: build::Args =
        arguments::parse_flags(words).map_err(|said| Failure::Refused(said.to_string()))?;
    args.is_part = true;
    args.secret_contents = secrets(project, name, build)?;
    Box::pin(build::run_here(args, node.api.target())).await
}

/// Returns the labels by which Compose finds the image of a service.
pub(crate) fn own_labels<'a>(
    project: &'a Project,
    service: &'a str,
) -> impl Iterator<Item = (&'static str, &'a str)> {
    [(label::PROJECT, project.name.as_str()), (label::SERVICE, service), (label::VERSION, VERSION)]
        .into_iter()
}

/// Returns the arguments of `image build` for a service.
fn words(
    project: &Project,
    name: &str,
    service: &Service,
    build: &Build,
    dockerfile: Option<String>,
    args: &BuildArgs,
) -> Vec<String> {
    let mut words = Vec::new();
    let mut add = |flag: &str, value: String| words.push(format!("--{flag}={value}"));
    add("tag", project.image(name, service));
    build.tags.iter().for_each(|tag| add("tag", tag.clone()));
    let context = build.context.clone().unwrap_or_else(|| project.folder.clone());
    let file = dockerfile.or_else(|| {
        build.dockerfile.as_ref().map(|file| Path::new(&context).join(file).to_string_lossy().into_owned())
    });
    file.into_iter().for_each(|file| add("file", file));
    let variable = |(name, value): (&String, &Option<String>)| match value {
        Some(value) => format!("{name}={value}"),
        None => name.clone(),
    };
    build.args.0.iter().map(variable).chain(args.build_args.clone()).for_each(|pair| add("build-arg", pair));
    own_labels(project, name).for_each(|(key, value)| add("label", format!("{key}={value}")));
    build.labels.0.iter().for_each(|(key, value)| add("label", format!("{key}={value}")));
    build.cache_from.iter().for_each(|image| add("cache-from", image.clone()));
    for (flag, value) in [("target", &build.target), ("network", &build.network)] {
        value.iter().for_each(|value| add(flag, value.clone()));
    }
    let platform = build.platforms.first().or(service.platform.as_ref());
    platform.into_iter().for_each(|platform| add("platform", platform.clone()));
    args.memory.iter().for_each(|memory| add("memory", memory.clone()));
    build.shm_size.iter().for_each(|size| add("shm-size", size.0.to_string()));
    for (name, limit) in &build.ulimits {
        let (soft, hard) = (limit.soft.or(limit.hard), limit.hard.or(limit.soft));
        add("ulimit", format!("{name}={}:{}", soft.unwrap_or_default(), hard.unwrap_or_default()));
    }
    for (name, addresses) in &build.extra_hosts.0 {
        addresses.iter().for_each(|address| add("add-host", format!("{name}:{address}")));
    }
    let flags = [
        ("--no-cache", build.no_cache || args.no_cache),
        ("--pull", build.pull || args.pull),
        ("--quiet", args.quiet),
    ];
    words.extend(flags.iter().filter(|(_, is_on)| *is_on).map(|(flag, _)| (*flag).to_owned()));
    words.push(context);
    words
}

/// Returns the content of the secrets of a build. Variables may be set in `.env`.
fn secrets(project: &Project, name: &str, build: &Build) -> Outcome<BTreeMap<String, Bytes>> {
    let refuse = |why: String| Failure::Refused(format!("service {name}: build.secrets: {why}"));
    let one = |secret: &BuildSecret| {
        let source = secret.source.clone().unwrap_or_default();
        let known = project.model.secrets.get(&source);
        let content = match known.map(|known| (&known.file, &known.environment)) {
            Some((Some(file), _)) => {
                std::fs::read(&file.0).map_err(|e| Failure::io(format!("read {}", file.0), &e))?.into()
            }
            Some((None, Some(variable))) => {
                let text = project.content(variable).ok_or_else(|| {
                    refuse(format!("{source} requires the environment variable {variable}, which is not set"))
                })?;
                Bytes::copy_from_slice(text.as_bytes())
            }
            _ => return Err(refuse(format!("{source} has neither `file` nor `environment`"))),
        };
        Ok((secret.target.clone().unwrap_or(source), content))
    };
    build.secrets.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_arguments_without_a_value_have_that_of_the_project() {
        let project = Project::of("services: {web: {build: {context: ., args: [TOKEN, OTHER]}}}");
        let service = &project.model.services["web"];
        let build = service.build.as_ref().unwrap();
        let words = words(&project, "web", service, build, None, &BuildArgs::default());
        let args: Vec<&str> = words.iter().filter_map(|word| word.strip_prefix("--build-arg=")).collect();
        assert_eq!(args, ["OTHER", "TOKEN=t0"]);
    }

    #[test]
    fn a_secret_may_be_in_a_variable_of_the_project() {
        let project = Project::of(
            "
services: {web: {build: {context: ., secrets: [key, {source: key, target: other}]}}}
secrets: {key: {environment: TOKEN}}
",
        );
        let build = project.model.services["web"].build.as_ref().unwrap();
        let expected = ["key", "other"].map(|id| (id.to_owned(), Bytes::from("t0")));
        assert_eq!(secrets(&project, "web", build).unwrap(), BTreeMap::from(expected));
    }
}
