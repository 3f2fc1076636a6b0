//! `swarmctl context …`: manages the addresses and credentials of clusters.

mod docker;

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use swarm_ctl_base::endpoint::{Context, Contexts, Globals, local_cluster};
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::{client, endpoint, output, text_file};
use swarm_identity::credentials::Credentials;
use swarm_sys::error::chain;

use docker::Endpoint;

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Create a context
    Create(CreateArgs),
    /// Export a context to an archive, for use on another machine
    Export {
        name: String,
        /// Archive file, or - for standard output [default: NAME.dockercontext]
        #[arg(value_name = "FILE|-")]
        file: Option<PathBuf>,
    },
    /// Create a context from a file written by `swarmctl admin-cert` or `swarmctl context export`
    Import {
        name: String,
        /// File, or - for standard input
        file: PathBuf,
        /// Use these addresses instead of those in the file
        #[arg(long, value_name = "URL")]
        endpoint: Option<String>,
    },
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Select the context that commands use by default; `default` is the local daemon
    Use { name: String },
    /// Show contexts
    Inspect {
        #[command(flatten)]
        flags: InspectFlags,
        names: Vec<String>,
    },
    /// Remove contexts
    Rm {
        /// Also remove the current context
        #[arg(short, long)]
        force: bool,
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Print the name of the current context
    Show,
    /// Change the address or description of a context
    Update {
        name: String,
        #[command(flatten)]
        changes: Changes,
    },
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: swarmctl context create prod --docker host=tcp://10.0.0.1:2377,ca=ca.pem,cert=cert.pem,key=key.pem"
)]
pub struct CreateArgs {
    name: String,
    /// unix:///PATH or tcp://HOST:PORT; comma-separated addresses are tried in order [default: as in the current
    /// context]
    #[arg(long, value_name = "URL", conflicts_with_all = ["docker", "from"])]
    endpoint: Option<String>,
    /// Certificate file written by `swarmctl admin-cert`, for tcp://
    #[arg(long, value_name = "FILE", requires = "endpoint")]
    credentials: Option<PathBuf>,
    /// Copy the address and the certificate of this context
    #[arg(long, value_name = "NAME", conflicts_with = "docker")]
    from: Option<String>,
    #[command(flatten)]
    changes: Changes,
}

/// Flags that `create` and `update` share.
#[derive(Debug, clap::Args)]
pub struct Changes {
    /// Description of the context
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Address and certificate as in Docker: host=URL,ca=FILE,cert=FILE,key=FILE, or from=CONTEXT
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    docker: Vec<String>,
}

pub fn run(command: ContextCommand, globals: &Globals) -> Outcome {
    let contexts = Contexts::open()?;
    if matches!(command, ContextCommand::Use { .. } | ContextCommand::Show | ContextCommand::Ls(_)) {
        let wins =
            Globals::variable().map(|name| format!("{name} is set and overrides the selected context"));
        output::warnings(&Vec::from_iter(wins));
    }
    match command {
        ContextCommand::Create(args) => create(&contexts, args, globals),
        ContextCommand::Export { name, file } => export(&contexts, &name, file),
        ContextCommand::Import { name, file, endpoint } => {
            let bytes = read(&file)?;
            let (context, found) = docker::unpack(&file.display().to_string(), bytes)?;
            let url = endpoint.or(Some(found.url)).filter(|url| !url.is_empty());
            let unknown =
                || Failure::Usage(format!("{} contains no manager address: use --endpoint", file.display()));
            let endpoint = Endpoint { url: url.ok_or_else(unknown)?, pem: found.pem };
            make(&contexts, name, context.description, endpoint)
        }
        ContextCommand::Update { name, changes } => update(&contexts, &name, &changes),
        ContextCommand::Ls(format) => {
            output::text(&listing(&contexts, globals)?.render(&format)?);
            Ok(())
        }
        ContextCommand::Use { name } => {
            contexts.choose(
                Some(name.as_str()).filter(|n| *n != "default" || contexts.read("default").is_ok()),
            )?;
            output::line(&name);
            Ok(())
        }
        ContextCommand::Inspect { flags, names } => inspect(&contexts, &flags, names, globals),
        ContextCommand::Rm { force, names } => remove(&contexts, force, &names),
        ContextCommand::Show => {
            output::line(&selected(globals).ok_or_else(client::nothing_chosen)?);
            Ok(())
        }
    }
}

fn create(contexts: &Contexts, args: CreateArgs, globals: &Globals) -> Outcome {
    let endpoint = match (args.endpoint, args.from) {
        (Some(url), _) => {
            Endpoint { url, pem: args.credentials.as_deref().map(text_file::read).transpose()? }
        }
        (None, Some(from)) => Endpoint::of(contexts, &from)?,
        (None, None) if args.changes.docker.is_empty() => Endpoint::of(contexts, &current(globals))?,
        (None, None) => Endpoint::parse(&args.changes.docker, contexts)?,
    };
    make(contexts, args.name, args.changes.description.unwrap_or_default(), endpoint)
}

fn make(contexts: &Contexts, name: String, description: String, endpoint: Endpoint) -> Outcome {
    if contexts.read(&name).is_ok() {
        return Err(Failure::Refused(format!("context {name} already exists: remove it first")));
    }
    write(contexts, Context { name, description, ..Context::default() }, endpoint)
}

fn update(contexts: &Contexts, name: &str, changes: &Changes) -> Outcome {
    let mut context = contexts.read(name)?;
    let endpoint = match changes.docker.as_slice() {
        [] => Endpoint::of(contexts, name)?,
        given => Endpoint::parse(given, contexts)?,
    };
    if let Some(description) = &changes.description {
        context.description.clone_from(description);
    }
    if endpoint.url != context.endpoint {
        // Those belong to the former address.
        context.hosts.clear();
        context.managers.clear();
        context.ssh.clear();
    }
    write(contexts, context, endpoint)
}

/// Stores a context with this endpoint, and prints its name.
fn write(contexts: &Contexts, mut context: Context, endpoint: Endpoint) -> Outcome {
    let Endpoint { url: urls, pem } = endpoint;
    for url in urls.split(',') {
        if url.starts_with("tcp://") && pem.is_none() {
            return Err(Failure::Usage(format!(
                "{url} needs --credentials, or ca, cert and key in --docker: `swarmctl admin-cert` creates them"
            )));
        }
        if let Some(host) = url.strip_prefix("ssh://") {
            return Err(Failure::Usage(format!(
                "{url}: contexts do not support ssh. Forward the socket, `ssh -fNL /tmp/swarmd.sock:/run/swarmd.sock {host}`, and use \
                 unix:///tmp/swarmd.sock"
            )));
        }
        if !url.starts_with("tcp://") && !url.starts_with("unix://") {
            return Err(Failure::Usage(format!(
                "invalid endpoint \"{url}\": expected unix:///PATH or tcp://HOST:PORT"
            )));
        }
    }
    let pem = pem.as_deref().map(Credentials::from_pem).transpose();
    let pem = pem.map_err(|e| Failure::Refused(format!("read the credentials: {}", chain(&e))))?;
    if urls != context.endpoint {
        context.local_cluster = urls.split(',').find_map(local_cluster);
    }
    (context.endpoint, context.credentials) = (urls, None);
    let name = context.name.clone();
    contexts.write(context, pem.map(|c| c.to_pem()).as_deref())?;
    output::line(&name);
    Ok(())
}

fn read(file: &Path) -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = match file == Path::new("-") {
        true => std::io::stdin().lock().read_to_end(&mut bytes).map(|_| bytes),
        false => std::fs::read(file),
    };
    read.map_err(|e| Failure::io(format!("read {}", file.display()), &e))
}

fn export(contexts: &Contexts, name: &str, file: Option<PathBuf>) -> Outcome {
    let archive = docker::pack(&contexts.known(name)?)?;
    let file = file.unwrap_or_else(|| format!("{name}.dockercontext").into());
    if file == Path::new("-") {
        if output::is_terminal() {
            return Err(Failure::Refused(
                "refusing to write an archive to a terminal: specify a file, or redirect the output".into(),
            ));
        }
        output::bytes(&archive);
        return Ok(());
    }
    if file.exists() {
        return Err(Failure::Refused(format!(
            "{} already exists: remove it, or specify another file",
            file.display()
        )));
    }
    endpoint::put(&file, &archive)?;
    output::note(&format!("Written file \"{}\"", file.display()));
    Ok(())
}

/// Returns the current context, or `default` if the local daemon has a socket.
fn selected(globals: &Globals) -> Option<String> {
    // As in Docker, DOCKER_HOST is a context of that name.
    if globals.docker.is_some() && globals.host.is_some() {
        return Some("default".into());
    }
    let socket = endpoint::DEFAULT_SOCKET.trim_start_matches("unix://");
    globals.context().or_else(|| std::path::Path::new(socket).exists().then(|| "default".into()))
}

fn current(globals: &Globals) -> String {
    selected(globals).unwrap_or_else(|| "default".into())
}

/// Returns the endpoint of the context `default`, if that has no file.
fn default_endpoint(globals: &Globals) -> String {
    let host = globals.host.clone().filter(|_| globals.docker.is_some());
    host.unwrap_or_else(|| endpoint::DEFAULT_SOCKET.into())
}

fn listing(contexts: &Contexts, globals: &Globals) -> Outcome<Listing> {
    let current = selected(globals).unwrap_or_default();
    let mut all = contexts.list()?;
    if !all.iter().any(|c| c.name == "default") {
        let endpoint = default_endpoint(globals);
        all.insert(0, Context { name: "default".into(), endpoint, ..Context::default() });
    }
    let is_current = |context: &Context| current.split('@').next() == Some(&context.name);
    // Under the name `docker`, the table has Docker's columns.
    let is_docker = globals.docker.is_some();
    let own = |header| if is_docker { "" } else { header };
    let dockers = |header| if is_docker { header } else { "" };
    Ok(Listing::of(&all)
        .column("Name", "NAME", |context| &context.name)
        .shown_as(|context| context.name.clone() + if is_current(context) { " *" } else { "" })
        .column("Endpoint", own("ENDPOINT"), |context| &context.endpoint)
        .column("Hosts", own("HOSTS"), |context| {
            Vec::from_iter(context.hosts.keys().map(String::as_str)).join(" ")
        })
        .field("Current", is_current)
        .column("Description", dockers("DESCRIPTION"), |context| &context.description)
        .column("DockerEndpoint", dockers("DOCKER ENDPOINT"), |context| context.endpoint.split(',').next())
        .column("Error", dockers("ERROR"), |_| "")
        .finish())
}

fn inspect(contexts: &Contexts, flags: &InspectFlags, names: Vec<String>, globals: &Globals) -> Outcome {
    let mut found = Found::new("context");
    let names = if names.is_empty() { vec![current(globals)] } else { names };
    for name in names {
        let mut context = contexts.known(&name);
        if let Ok(context) = &mut context
            && name == "default"
            && globals.docker.is_some()
        {
            context.endpoint = default_endpoint(globals);
        }
        if let Some(context) = found.note(&name, context)? {
            let mut shown = serde_json::to_value(&context).expect("strings can be written as JSON");
            for (field, value) in docker::meta(&context).as_object().into_iter().flatten() {
                shown[field] = value.clone();
            }
            found.object(shown);
        }
    }
    found.print(flags, false)
}

fn remove(contexts: &Contexts, force: bool, names: &[String]) -> Outcome {
    let mut several = Several::new();
    for name in names {
        let in_use = contexts.current().as_deref() == Some(name);
        let removed = match in_use && !force {
            true => Err(Failure::Refused(format!(
                "context {name} is in use: switch to another context first, or use --force"
            ))),
            false => contexts.remove(name),
        };
        if several.note(removed).is_some() {
            if in_use {
                contexts.choose(None)?;
            }
            output::line(name);
        }
    }
    several.finish()
}
