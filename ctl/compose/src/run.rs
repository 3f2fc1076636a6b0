//! `run`: runs another program in a new container of a service.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::stack_source::Machine;
use swarm_ctl_base::{output, system};
use swarm_ctl_container::attach::{Start, connect};
use swarm_ctl_container::detach_keys::DetachKeys;
use swarm_ctl_container::terminal;
use swarm_ctl_flags::publish::Published;
use swarm_ctl_flags::publish_source;
use swarm_ctl_flags::standalone::network::bindings;
use swarm_gateway_model::request::create::{Create, Host, Restart, Words};

use super::create::{create, identify};
use super::node::Node;
use super::plan::Replace;
use super::project::Project;
use super::up::MakeFlags;
use super::{body, image, label, resource, start};

/// Label with the part of a name in which the containers of `run` differ.
const SLUG: &str = "com.docker.compose.slug";

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl compose run --rm web python manage.py migrate")]
pub(crate) struct Args {
    /// Build the image first
    #[arg(long)]
    build: bool,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Remove a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Run the container in the background and print its name
    #[arg(short, long)]
    detach: bool,
    /// Override the image's entrypoint
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Set an environment variable; without a value, it is taken from the local environment
    #[arg(short, long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Read environment variables from a file; --env takes precedence
    #[arg(long, value_name = "FILE")]
    env_from_file: Vec<String>,
    /// Accepted for compatibility with Docker: standard input is always attached
    #[arg(short, long, hide_short_help = true)]
    interactive: bool,
    /// Accepted for compatibility with Docker: a pseudo-TTY is allocated when run in a terminal
    #[arg(short, long, hide_short_help = true)]
    tty: bool,
    /// Set a label on the container
    #[arg(short, long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Name of the container
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Do not allocate a pseudo-TTY
    #[arg(short = 'T', long = "no-tty", alias = "no-TTY")]
    no_tty: bool,
    /// Do not start dependencies
    #[arg(long)]
    no_deps: bool,
    /// Publish a port: [IP:][published:]target[/tcp|udp|sctp]
    #[arg(short, long, value_name = "PORT", value_parser = publish_source::without_sources)]
    publish: Vec<Published>,
    /// Pull images: always, missing or never [default: missing]
    #[arg(long, value_name = "POLICY", value_parser = ["always", "missing", "never", "build"])]
    pull: Option<String>,
    /// Print only the command's output
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Suppress build output
    #[arg(long)]
    quiet_build: bool,
    /// Suppress pull progress
    #[arg(long)]
    quiet_pull: bool,
    /// Remove containers of services no longer defined in the Compose files
    #[arg(long)]
    remove_orphans: bool,
    /// Remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Publish the service's ports
    #[arg(short = 'P', long)]
    service_ports: bool,
    /// Use the service's network aliases for the container
    #[arg(long)]
    use_aliases: bool,
    /// Run the command as this user
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Mount a volume or path: SOURCE:TARGET[:OPTIONS]
    #[arg(short, long, value_name = "MOUNT")]
    volume: Vec<String>,
    /// Working directory for the command
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    #[arg(value_name = "SERVICE")]
    pub(crate) service: String,
    /// Command and arguments that override the service's command
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(crate) async fn run(mut args: Args, project: &Project, node: &Node<'_>) -> Outcome {
    args.look_up(&project.variables());
    let name = args.service.as_str();
    let service = project.service(name)?;
    let mut request = body::request(project, name, service, 1).map_err(Failure::Refused)?;
    let make = MakeFlags {
        pull: args.pull.clone(),
        quiet_build: args.quiet || args.quiet_build,
        quiet_pull: args.quiet || args.quiet_pull,
        remove_orphans: args.remove_orphans,
        ..MakeFlags::default()
    };
    if args.remove_orphans {
        make.orphans(node, project, None).await?;
    }
    if !args.no_deps {
        let mut needed = project.chosen(std::slice::from_ref(&args.service), true)?;
        needed.remove(name);
        if !needed.is_empty() {
            make.make(node, project, &needed, &|_| Replace::IfChanged, (None, true)).await?;
            start::start(node, project, &needed, &|_| ()).await?;
            start::wait_for_needed(node, project, name, &needed).await?;
        }
    }
    let own = BTreeSet::from([args.service.clone()]);
    let wanted = image::Wanted { builds: args.build, ..make.images() };
    image::ensure(node, project, &own, &wanted).await?;
    resource::make(node, project, &own).await?;
    let has_terminal = !args.no_tty && !args.detach && terminal::is_there() && output::is_terminal();
    let slug = system::random().map_err(|e| Failure::io("generate a name", &e))?;
    let slug = format!("{slug:016x}")[..12].to_owned();
    let own_name = args.name.clone().unwrap_or_else(|| format!("{}-{name}-run-{slug}", project.name));
    identify(&mut request.create, node, project, name);
    request.create.labels.insert(SLUG.into(), slug);
    args.apply(&mut request.create, has_terminal, &own_name, &|source| {
        project.model.volumes.contains_key(source).then(|| project.volume_name(source))
    })?;
    let platform = service.platform.as_deref().unwrap_or_default();
    let id = create(node, request, &own_name, platform).await?;
    if args.detach {
        node.api.post(Route::new(&["containers", &id, "start"]), &Value::Null).await?;
        output::line(&own_name);
        return Ok(());
    }
    Box::pin(connect(node.api, &id, true, true, DetachKeys::standard(), Start::Again)).await
}

impl Args {
    /// Gives each `--env NAME` the value of the project's variable.
    fn look_up(&mut self, variables: &BTreeMap<String, String>) {
        for name in &mut self.env {
            if let Some(value) = variables.get(name.as_str()) {
                *name = format!("{name}={value}");
            }
        }
    }

    /// Changes the request for a container of the service to one for this program.
    fn apply(
        &self,
        create: &mut Create,
        has_terminal: bool,
        name: &str,
        volume: &dyn Fn(&str) -> Option<String>,
    ) -> Outcome {
        create.labels.insert(label::ONE_OFF.into(), "True".into());
        for pair in &self.label {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            create.labels.insert(key.into(), value.into());
        }
        create.tty = has_terminal;
        // Also with `--detach`: a shell would end at once without its input.
        create.open_stdin = true;
        (create.stdin_once, create.attach_stdin) = (!self.detach, !self.detach);
        if !self.command.is_empty() || self.entrypoint.is_some() {
            create.cmd = Some(Words(self.command.clone()));
        }
        if let Some(entrypoint) = &self.entrypoint {
            let words = swarm_types::text::words::split(entrypoint);
            let words = words.map_err(|_| Failure::Refused("--entrypoint: unterminated quote".into()))?;
            create.entrypoint = Some(Words(if words.is_empty() { vec![String::new()] } else { words }));
        }
        for (field, text) in [(&mut create.user, &self.user), (&mut create.working_dir, &self.workdir)] {
            text.iter().for_each(|text| field.clone_from(text));
        }
        let mut pairs = Vec::new();
        for path in &self.env_from_file {
            let found = swarm_stack::variables_in(path, &Machine::default());
            let found = found.map_err(|e| Failure::io(format!("read {path}"), &e))?;
            pairs.extend(found.iter().map(|(name, value)| format!("{name}={value}")));
        }
        for pair in pairs.iter().chain(&self.env) {
            let key = pair.split('=').next().unwrap_or_default();
            create.env.retain(|one| one.split('=').next() != Some(key));
            if pair.contains('=') {
                create.env.push(pair.clone());
            }
        }
        for endpoint in create.networking_config.endpoints_config.values_mut().filter(|_| !self.use_aliases) {
            endpoint.aliases = vec![name.to_owned()];
        }
        self.host(&mut create.host_config, volume)
    }

    fn host(&self, host: &mut Host, volume: &dyn Fn(&str) -> Option<String>) -> Outcome {
        host.auto_remove = self.rm;
        host.restart_policy = Restart::default();
        if !self.service_ports {
            host.port_bindings.clear();
        }
        host.port_bindings.extend(bindings(&self.publish));
        host.cap_drop.retain(|one| !self.cap_add.contains(one));
        host.cap_add.extend_from_slice(&self.cap_add);
        host.cap_add.retain(|one| !self.cap_drop.contains(one));
        host.cap_drop.extend_from_slice(&self.cap_drop);
        for text in &self.volume {
            let (source, rest) = text.split_once(':').unwrap_or_default();
            let source = match source {
                "" => return Err(Failure::Refused(format!("--volume {text}: expected SOURCE:TARGET"))),
                path if path.starts_with(['.', '/', '~']) => {
                    let path =
                        std::path::absolute(path).map_err(|e| Failure::io(format!("find {path}"), &e))?;
                    path.to_string_lossy().into_owned()
                }
                key => volume(key).unwrap_or_else(|| key.to_owned()),
            };
            host.binds.push(format!("{source}:{rest}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_port_can_be_published_several_times() {
        let args: Args =
            swarm_ctl_base::arguments::parse_flags(["-p", "8080:80", "-p", "8081:80", "web"]).unwrap();
        let host = json!({"PortBindings": {"90/tcp": [{"HostIp": "", "HostPort": "9000"}]}});
        let mut host: Host = serde_json::from_value(host).unwrap();
        args.host(&mut host, &|_| None).unwrap();
        let published = ["8080", "8081"].map(|port| json!({"HostIp": "", "HostPort": port}));
        assert_eq!(json!(host.port_bindings), json!({"80/tcp": published}));
    }
}
