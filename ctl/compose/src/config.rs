//! `config`: prints the project with all files merged and all names complete.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_docker::image::pull::look_up;
use swarm_stack::model::{self, Service};
use swarm_stack::{Unresolved, Variable};
use swarm_types::image::name::with_default_tag;

use super::node::Node;
use super::project::{FileFlags, Project};
use super::{body, mount};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl compose config --quiet && echo valid")]
pub(crate) struct Args {
    /// Print the environment used for interpolation
    #[arg(long, group = "part")]
    environment: bool,
    /// yaml or json
    #[arg(long, value_name = "FORMAT", default_value = "yaml", value_parser = ["yaml", "json"])]
    format: String,
    /// Print only service names and their configuration hashes; `*` for all services
    #[arg(long, value_name = "SERVICE", group = "part")]
    hash: Option<String>,
    /// Print only image names
    #[arg(long, group = "part")]
    images: bool,
    /// Print an override file that pins service images to their registry digests
    #[arg(long, group = "part")]
    lock_image_digests: bool,
    /// Print only the models
    #[arg(long, group = "part")]
    models: bool,
    /// Print only network names
    #[arg(long, group = "part")]
    networks: bool,
    /// Do not check the project for consistency
    #[arg(long)]
    no_consistency: bool,
    /// Do not read the files in `env_file`
    #[arg(long)]
    no_env_resolution: bool,
    /// Do not interpolate variables
    #[arg(long, group = "part")]
    no_interpolate: bool,
    /// Do not add defaults or expand names
    #[arg(long)]
    no_normalize: bool,
    /// Do not resolve relative paths
    #[arg(long)]
    no_path_resolution: bool,
    /// Write to this file
    #[arg(short, long, value_name = "FILE")]
    output: Option<std::path::PathBuf>,
    /// Print only profile names
    #[arg(long, group = "part")]
    pub(crate) profiles: bool,
    /// Only validate the files
    #[arg(short, long)]
    quiet: bool,
    /// Pin image tags to their registry digests
    #[arg(long)]
    resolve_image_digests: bool,
    /// Print only service names
    #[arg(long, group = "part")]
    services: bool,
    /// Print the variables used in the files, with their defaults
    #[arg(long, group = "part")]
    variables: bool,
    /// Print only volume names
    #[arg(long, group = "part")]
    volumes: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) names: Vec<String>,
}

impl Args {
    /// True if the variables of the files are not replaced.
    pub(crate) fn has_variables(&self) -> bool {
        self.no_interpolate || self.variables
    }

    /// Returns the parts of the files that stay as they are written.
    pub(crate) fn unresolved(&self) -> Unresolved {
        Unresolved {
            env_files: self.no_env_resolution,
            paths: self.no_path_resolution,
            contradictions: self.no_consistency,
        }
    }

    fn print(&self, text: &str) -> Outcome {
        match &self.output {
            Some(path) => {
                std::fs::write(path, text).map_err(|e| Failure::io(format!("write {}", path.display()), &e))
            }
            None => {
                output::text(text);
                Ok(())
            }
        }
    }
}

pub(crate) async fn run(args: &Args, project: &Project, node: &Node<'_>) -> Outcome {
    let chosen = project.chosen(&args.names, true)?;
    let mut model = if args.no_normalize { named(project) } else { complete(project) };
    model.services.retain(|name, _| chosen.contains(name));
    if args.quiet {
        return Ok(());
    }
    if !project.has_unused {
        remove_unused(&mut model);
    }
    if args.resolve_image_digests || args.lock_image_digests {
        add_digests(&mut model, node).await?;
    }
    if args.lock_image_digests {
        model = images_of(&model);
    }
    let text = match args.lines(project, &model)? {
        Some(lines) => lines.iter().map(|line| format!("{line}\n")).collect(),
        None if args.format == "json" => swarm_stack::json(&model),
        None => swarm_stack::yaml(&model),
    };
    args.print(&text)
}

impl Args {
    /// Returns the lines for a flag that selects a part of the project.
    fn lines(&self, project: &Project, model: &model::Project) -> Outcome<Option<BTreeSet<String>>> {
        let services = || model.services.iter();
        Ok(Some(if self.environment {
            project.variables().iter().map(|(name, value)| format!("{name}={value}")).collect()
        } else if self.services {
            model.services.keys().cloned().collect()
        } else if self.volumes {
            model.volumes.keys().cloned().collect()
        } else if self.networks {
            model.networks.keys().cloned().collect()
        } else if self.models {
            model.models.values().filter_map(|one| one.model.clone()).collect()
        } else if self.images {
            services().map(|(name, service)| project.image(name, service)).collect()
        } else if self.profiles {
            services().flat_map(|(_, service)| service.profiles.clone()).collect()
        } else if let Some(wanted) = &self.hash {
            let is_wanted = |name: &String| wanted == "*" || wanted.split(',').any(|own| own == name);
            let line = |(name, _): (&String, _)| {
                let request = body::request(project, name, &project.model.services[name], 1);
                request.map(|request| format!("{name} {}", body::hash(&request))).map_err(Failure::Refused)
            };
            services().filter(|(name, _)| is_wanted(name)).map(line).collect::<Outcome<_>>()?
        } else {
            return Ok(None);
        }))
    }
}

/// Prints the files with their variables, or only these.
pub(crate) fn print_written(args: &Args, files: &FileFlags) -> Outcome {
    let written = files.written()?;
    let is_json = args.format == "json";
    args.print(&match (args.variables, is_json) {
        (true, true) => {
            let object = |(name, one): (&String, &Variable)| {
                let value = json!({
                    "Name": name, "DefaultValue": one.default, "PresenceValue": one.alternative, "Required": one.is_required,
                });
                (name.clone(), value)
            };
            format!("{:#}\n", Value::from_iter(written.variables().iter().map(object)))
        }
        (true, false) => {
            let row = |(name, one): (String, Variable)| {
                vec![name, one.is_required.to_string(), one.default, one.alternative]
            };
            let header = ["NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE"].map(str::to_owned).to_vec();
            let rows = std::iter::once(header).chain(written.variables().into_iter().map(row));
            output::table::render(&rows.collect::<Vec<_>>())
        }
        (false, true) => written.json(),
        (false, false) => written.yaml(),
    })
}

/// Removes the networks, volumes, secrets and configs that no service uses.
fn remove_unused(model: &mut model::Project) {
    let (mut networks, mut volumes) = (BTreeSet::new(), BTreeSet::new());
    let (mut secrets, mut configs) = (BTreeSet::new(), BTreeSet::new());
    for service in model.services.values() {
        networks.extend(service.networks.0.keys().cloned());
        volumes.extend(mount::volumes(service).map(str::to_owned));
        secrets.extend(service.secrets.iter().map(|secret| secret.source.clone()));
        let of_build = service.build.iter().flat_map(|build| &build.secrets);
        secrets.extend(of_build.filter_map(|secret| secret.source.clone()));
        configs.extend(service.configs.iter().map(|config| config.source.clone()));
    }
    model.networks.retain(|key, _| networks.contains(key));
    model.volumes.retain(|key, _| volumes.contains(key));
    model.secrets.retain(|key, _| secrets.contains(key));
    model.configs.retain(|key, _| configs.contains(key));
}

/// Adds their current digests to the names of images that are not built.
async fn add_digests(model: &mut model::Project, node: &Node<'_>) -> Outcome {
    for service in model.services.values_mut().filter(|service| service.build.is_none()) {
        let Some(image) = service.image.as_mut().filter(|image| !image.contains('@')) else { continue };
        let found = look_up(image, node.api).await?;
        let digest = found["Descriptor"]["digest"].as_str().unwrap_or_default();
        *image = format!("{}@{digest}", with_default_tag(image));
    }
    Ok(())
}

/// Returns a project that has only the images of services.
fn images_of(model: &model::Project) -> model::Project {
    let image = |service: &Service| Service { image: service.image.clone(), ..Service::default() };
    let services = model.services.iter().map(|(name, service)| (name.clone(), image(service)));
    model::Project { services: services.collect(), ..model::Project::default() }
}

/// Returns the project with its name.
fn named(project: &Project) -> model::Project {
    model::Project { name: Some(project.name.clone()), version: None, ..project.model.clone() }
}

/// Returns the project with the names that its objects have on the node.
fn complete(project: &Project) -> model::Project {
    let mut model = named(project);
    for service in model.services.values_mut() {
        let has_mode = service.network_mode.as_deref().is_some_and(|mode| !mode.is_empty());
        if service.networks.0.is_empty() && !has_mode {
            service.networks.0.insert("default".into(), model::ServiceNetwork::default());
        }
        for dependency in service.depends_on.0.values_mut() {
            dependency.condition.get_or_insert(model::Condition::Started);
        }
        for port in &mut service.ports {
            port.protocol.get_or_insert_default();
            port.mode.get_or_insert_default();
        }
        for secret in &mut service.secrets {
            let source = &secret.source;
            secret.target.get_or_insert_with(|| format!("/run/secrets/{source}"));
        }
        if let Some(build) = service.build.as_mut().filter(|build| build.dockerfile_inline.is_none()) {
            build.dockerfile.get_or_insert_with(|| "Dockerfile".into());
        }
        for key in service.networks.0.keys() {
            model.networks.entry(key.clone()).or_default();
        }
    }
    model.networks.iter_mut().for_each(|(key, network)| network.name = Some(project.network_name(key)));
    model.volumes.iter_mut().for_each(|(key, volume)| volume.name = Some(project.volume_name(key)));
    let name = |name: &mut Option<String>, key: &str, is_external: bool| {
        name.get_or_insert_with(
            || if is_external { key.to_owned() } else { format!("{}_{key}", project.name) },
        );
    };
    model.secrets.iter_mut().for_each(|(key, secret)| name(&mut secret.name, key, secret.external));
    model.configs.iter_mut().for_each(|(key, config)| name(&mut config.name, key, config.external));
    model
}

/// Returns the version for scripts that compare it.
pub(crate) fn version(is_short: bool, format: &str) -> String {
    let version = super::resource::VERSION;
    match format {
        "json" => Value::from_iter([("version", version)]).to_string(),
        _ if is_short => version.to_owned(),
        _ => format!("Docker Compose version {version}"),
    }
}
