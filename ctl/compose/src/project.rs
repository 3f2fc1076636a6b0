//! Finds and reads the Compose files of a project.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::stack_source::Machine;
use swarm_stack::model::{self, Service};
use swarm_stack::{Choice, Loaded, Message, Source, Unresolved, Written};

use super::order::{self, Needs};
use super::plan::Found;

/// Names of the file in a folder, and of the file that is merged over it, in the order in which Compose looks for them.
const FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct FileFlags {
    /// Compose file, `-` for standard input; later files are merged over earlier ones (also COMPOSE_FILE) [default:
    /// compose.yaml in this or a parent directory]
    #[arg(short, long = "file", value_name = "FILE")]
    pub(crate) files: Vec<String>,
    /// Project name (also COMPOSE_PROJECT_NAME) [default: the directory name]
    #[arg(short, long, value_name = "NAME")]
    pub(crate) project_name: Option<String>,
    /// Include the services of this profile, `*` for all (also COMPOSE_PROFILES)
    #[arg(long, value_name = "NAME")]
    pub(crate) profile: Vec<String>,
    /// Environment file to use instead of .env
    #[arg(long, value_name = "FILE")]
    pub(crate) env_file: Vec<String>,
    /// Base directory for relative paths [default: the directory of the first file]
    #[arg(long, alias = "workdir", value_name = "DIR")]
    pub(crate) project_directory: Option<String>,
    /// In `config`, also show networks, volumes, secrets and configs that no service uses
    #[arg(long)]
    pub(crate) all_resources: bool,
    /// See `config`.
    #[arg(skip)]
    pub(crate) unresolved: Unresolved,
}

/// A project as its files describe it.
#[derive(Debug)]
pub(crate) struct Project {
    pub(crate) name: String,
    /// Absolute path.
    pub(crate) folder: String,
    /// Absolute paths.
    pub(crate) files: Vec<String>,
    pub(crate) model: model::Project,
    /// Services that are no part of the project, because their profiles are not chosen.
    pub(crate) left_out: BTreeSet<String>,
    /// True if `config` shows objects that no service uses.
    pub(crate) has_unused: bool,
    loaded: Loaded,
}

impl FileFlags {
    /// Reads the project. `services`: those that the command names, whose profiles are chosen too.
    pub(crate) fn project(&self, services: &[String]) -> Outcome<Project> {
        let machine = Machine::default();
        let mut project = Project::read(&self.choice(services, &machine)?, &machine)?;
        project.has_unused = self.all_resources;
        Ok(project)
    }

    /// Merges the files without replacing variables. Prints errors.
    pub(crate) fn written(&self) -> Outcome<Written> {
        let machine = Machine::default();
        swarm_stack::load_written(&self.choice(&[], &machine)?, &machine).map_err(|errors| invalid(&errors))
    }

    fn choice(&self, services: &[String], machine: &Machine) -> Outcome<Choice> {
        let here = PathBuf::from(machine.folder());
        let base = self.project_directory.as_ref().map_or_else(|| here.clone(), |folder| here.join(folder));
        for file in &self.env_file {
            if !machine.is_file(&here.join(file).to_string_lossy()) {
                return Err(Failure::Refused(format!("couldn't find env file: {file}")));
            }
        }
        let files = self.chosen_files(&base, machine)?;
        let folder = files.first().filter(|first| *first != "-").map(|first| here.join(first));
        let folder =
            folder.and_then(|path| path.parent().map(Path::to_path_buf)).unwrap_or_else(|| here.clone());
        let folder = if self.project_directory.is_some() { base } else { folder };
        let mut env_files = self.env_file.clone();
        // The `.env` of this folder may have named the files, and takes precedence over the project's own.
        if env_files.is_empty() && self.files.is_empty() && self.project_directory.is_none() && folder != here
        {
            let both = [&folder, &here].map(|folder| folder.join(".env").to_string_lossy().into_owned());
            env_files.extend(both.into_iter().filter(|file| machine.is_file(file)));
        }
        let folder = folder.to_string_lossy().into_owned();
        Ok(Choice {
            name: self.project_name.clone(),
            files,
            profiles: self.profile.clone(),
            folder: Some(folder),
            env_files,
            services: services.to_vec(),
            is_local: true,
            unresolved: self.unresolved,
            ..Choice::default()
        })
    }

    /// Returns the name of the project, and the project if there are files. A name alone is enough for commands about existing
    /// containers.
    pub(crate) fn name(&self, services: &[String]) -> Outcome<(String, Option<Project>)> {
        let own = self.project_name.clone().or_else(|| variable("COMPOSE_PROJECT_NAME"));
        match own.filter(|_| self.files.is_empty()) {
            Some(name) if self.project_name.is_some() => Ok((name, None)),
            Some(name) => {
                Ok(self.project(services).map_or((name, None), |found| (found.name.clone(), Some(found))))
            }
            None => self.project(services).map(|project| (project.name.clone(), Some(project))),
        }
    }

    /// Returns the files of the flags, of COMPOSE_FILE, or of the folder and those above it.
    fn chosen_files(&self, base: &Path, machine: &Machine) -> Outcome<Vec<String>> {
        if !self.files.is_empty() {
            return Ok(self.files.clone());
        }
        let default = [base.join(".env").to_string_lossy().into_owned()];
        let env_files = if self.env_file.is_empty() { default.as_slice() } else { self.env_file.as_slice() };
        let env: BTreeMap<String, String> = env_files
            .iter()
            .flat_map(|file| swarm_stack::variables_in(file, machine).unwrap_or_default())
            .collect();
        let setting = |name| variable(name).or_else(|| env.get(name).cloned());
        if let Some(files) = setting("COMPOSE_FILE").filter(|files| !files.is_empty()) {
            let separator = setting("COMPOSE_PATH_SEPARATOR").unwrap_or_else(|| ":".to_owned());
            return Ok(files.split(separator.as_str()).map(str::to_owned).collect());
        }
        let is_file = |path: &Path| machine.is_file(&path.to_string_lossy());
        let first = |folder: &Path, names: &[&str]| {
            names.iter().map(|name| folder.join(name)).find(|path| is_file(path))
        };
        for folder in base.ancestors() {
            let Some(file) = first(folder, &FILES) else { continue };
            let files = std::iter::once(file).chain(first(folder, &OVERRIDES));
            return Ok(files.map(|path| path.to_string_lossy().into_owned()).collect());
        }
        Err(Failure::Refused(format!(
            "no configuration file provided: not found: create {} in this directory, or specify a file with -f",
            FILES[0]
        )))
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub(crate) fn warn(warnings: &[Message]) {
    output::warnings(&warnings.iter().map(ToString::to_string).collect::<Vec<_>>());
}

/// Prints errors, and returns the one of the command.
fn invalid(errors: &[Message]) -> Failure {
    errors.iter().for_each(|error| output::note(&error.to_string()));
    let plural = if errors.len() == 1 { "" } else { "s" };
    Failure::Refused(format!("the project is not valid: {} error{plural}", errors.len()))
}

/// Returns the name of a project in the form that Compose gives it. A name that the user has given has to have this form.
fn project_name(name: &str, is_given: bool) -> Result<String, String> {
    let normal: String = name
        .to_lowercase()
        .chars()
        .filter(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(*c))
        .collect();
    let normal = normal.trim_start_matches(['-', '_']);
    match normal {
        "" => Err("project name must not be empty: choose one with -p NAME".into()),
        _ if is_given && normal != name => Err(format!(
            "invalid project name \"{name}\": must consist only of lowercase alphanumeric characters, hyphens, and underscores as \
             well as start with a letter or number"
        )),
        _ => Ok(normal.to_owned()),
    }
}

impl Project {
    /// Reads the files of a choice that has a folder. Prints warnings and errors.
    fn read(choice: &Choice, source: &dyn Source) -> Outcome<Project> {
        let mut loaded = swarm_stack::load(choice, source);
        warn(&loaded.warnings);
        let Some(model) = loaded.project.take() else {
            return Err(invalid(&loaded.errors));
        };
        let name = project_name(&loaded.name, choice.name.is_some()).map_err(Failure::Refused)?;
        let here = PathBuf::from(source.folder());
        let absolute = |file: &String| match file.as_str() {
            "-" => file.clone(),
            _ => here.join(file).to_string_lossy().into_owned(),
        };
        let (files, left_out) = (choice.files.iter().map(absolute).collect(), loaded.left_out.clone());
        let folder = choice.folder.clone().unwrap_or_default();
        Ok(Project { name, folder, files, model, left_out, has_unused: false, loaded })
    }

    /// Reads a project from a text.
    #[cfg(test)]
    pub(crate) fn of(text: &str) -> Project {
        struct Text<'a>(&'a str);
        impl Source for Text<'_> {
            fn read(&self, path: &str, _most: usize) -> std::io::Result<Vec<u8>> {
                match path {
                    "/srv/shop/compose.yaml" => Ok(self.0.as_bytes().to_vec()),
                    _ => Err(std::io::ErrorKind::NotFound.into()),
                }
            }
            fn variable(&self, name: &str) -> Option<String> {
                (name == "TOKEN").then(|| "t0".to_owned())
            }
            fn folder(&self) -> String {
                "/srv/shop".to_owned()
            }
            fn is_file(&self, path: &str) -> bool {
                path == "/srv/shop/compose.yaml"
            }
        }
        let files = vec!["compose.yaml".to_owned()];
        let choice = Choice { files, folder: Some("/srv/shop".into()), is_local: true, ..Choice::default() };
        Project::read(&choice, &Text(text)).unwrap()
    }

    /// Returns the image of a service. One without `image` gets a name when it is built.
    pub(crate) fn image(&self, name: &str, service: &Service) -> String {
        let own = service.image.clone().filter(|image| !image.is_empty());
        own.unwrap_or_else(|| format!("{}-{name}", self.name))
    }

    /// Returns services with their names. Those with `build` come first, because others may use their images.
    pub(crate) fn built_first(&self, names: &BTreeSet<String>) -> Vec<(&String, &Service)> {
        let mut services: Vec<_> =
            self.model.services.iter().filter(|(name, _)| names.contains(*name)).collect();
        services.sort_by_key(|(_, service)| service.build.is_none());
        services
    }

    pub(crate) fn container_name(&self, name: &str, service: &Service, number: u64) -> String {
        service.container_name.clone().unwrap_or_else(|| format!("{}-{name}-{number}", self.name))
    }

    /// Returns the name of the network with this key.
    pub(crate) fn network_name(&self, key: &str) -> String {
        let network = self.model.networks.get(key);
        let own = network.and_then(|network| network.name.clone());
        let is_external = network.is_some_and(|network| network.external);
        own.unwrap_or_else(|| if is_external { key.to_owned() } else { format!("{}_{key}", self.name) })
    }

    /// Returns the name of the volume with this key.
    pub(crate) fn volume_name(&self, key: &str) -> String {
        let volume = self.model.volumes.get(key);
        let own = volume.and_then(|volume| volume.name.clone());
        let is_external = volume.is_some_and(|volume| volume.external);
        own.unwrap_or_else(|| if is_external { key.to_owned() } else { format!("{}_{key}", self.name) })
    }

    /// Returns the content of a config or secret that is in a variable.
    pub(crate) fn content(&self, variable: &str) -> Option<&str> {
        self.loaded.content(variable)
    }

    /// Returns the variables that the files can refer to.
    pub(crate) fn variables(&self) -> BTreeMap<String, String> {
        let mut variables = self.loaded.variables.clone();
        for (name, value) in std::env::vars_os() {
            if let (Ok(name), Ok(value)) = (name.into_string(), value.into_string()) {
                variables.insert(name, value);
            }
        }
        variables.insert("COMPOSE_PROJECT_NAME".into(), self.name.clone());
        variables
    }

    /// Returns the services that each service needs: those of `depends_on`, and those whose containers it uses.
    pub(crate) fn needs(&self) -> Needs {
        let of = |service: &Service| {
            let links = service.links.iter().filter_map(|link| link.split(':').next()).map(str::to_owned);
            service.depends_on.keys().cloned().chain(links).chain(uses(service)).collect()
        };
        self.model.services.iter().map(|(name, service)| (name.clone(), of(service))).collect()
    }

    /// Returns a service that the user has named.
    pub(crate) fn service(&self, name: &str) -> Outcome<&Service> {
        self.model.services.get(name).ok_or_else(|| Failure::Refused(format!("no such service: {name}")))
    }

    /// Returns the services that the user has named, or all if there are none, with those that they need if `with_needed`.
    pub(crate) fn chosen(&self, names: &[String], with_needed: bool) -> Outcome<BTreeSet<String>> {
        for name in names {
            self.service(name)?;
        }
        Ok(match (names.is_empty(), with_needed) {
            (true, _) => self.model.services.keys().cloned().collect(),
            (false, true) => order::with_needed(names, &self.needs()),
            (false, false) => names.iter().cloned().collect(),
        })
    }

    /// Returns the number of containers of each service. `given`: `SERVICE=NUMBER` of the command line.
    pub(crate) fn scales(&self, given: &[(String, u64)]) -> Outcome<BTreeMap<String, u64>> {
        let own = |service: &Service| {
            let replicas = service.deploy.as_ref().and_then(|deploy| deploy.replicas);
            service.scale.or(replicas).unwrap_or(1)
        };
        let services = self.model.services.iter();
        let mut scales: BTreeMap<_, _> =
            services.map(|(name, service)| (name.clone(), own(service))).collect();
        for (name, scale) in given {
            self.service(name)?;
            scales.insert(name.clone(), *scale);
        }
        for (name, scale) in &scales {
            if *scale > 1 && self.model.services[name].container_name.is_some() {
                return Err(Failure::Refused(format!(
                    "service {name}: cannot run {scale} containers with the same `container_name`: remove it, or scale to 1"
                )));
            }
        }
        Ok(scales)
    }
}

/// Keeps the containers of services in the files, or all if there are no files. Files in one folder share the project's name,
/// and a command for one of them must not touch the containers of another.
pub(crate) fn in_files(mut found: Vec<Found>, project: Option<&Project>) -> Vec<Found> {
    found.retain(|one| project.is_none_or(|project| project.model.services.contains_key(&one.service)));
    found
}

/// Returns the services whose network, processes or volumes a service uses.
pub(crate) fn uses(service: &Service) -> BTreeSet<String> {
    let modes = [&service.network_mode, &service.ipc, &service.pid];
    let modes = modes.into_iter().flatten().filter_map(|mode| mode.strip_prefix("service:"));
    let volumes = service.volumes_from.iter().filter(|from| !from.starts_with("container:"));
    modes.chain(volumes.filter_map(|from| from.split(':').next())).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::{Project, project_name};

    #[test]
    fn an_image_is_built_before_another_service_uses_it() {
        let project = Project::of("services: {queue: {image: my}, web: {image: my, build: .}}");
        let services = project.built_first(&project.chosen(&[], true).unwrap());
        let names: Vec<&str> = services.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["web", "queue"]);
    }

    #[test]
    fn names_of_projects_have_composes_form() {
        assert_eq!(project_name("_My.Shop-2", false).unwrap(), "myshop-2");
        assert_eq!(project_name("shop", true).unwrap(), "shop");
        assert!(project_name("Shop", true).unwrap_err().starts_with("invalid project name \"Shop\""));
        assert!(project_name("...", false).is_err());
    }
}
