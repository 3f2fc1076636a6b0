//! `exec`, `attach`, `commit`, `cp`, `export`, `port`, `top`, `stats` and `wait`: the commands of containers, by the names of
//! services.

use std::path::Path;

use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_container::attach::{Start, connect};
use swarm_ctl_container::cp::Cp;
use swarm_ctl_container::detach_keys::DetachKeys;
use swarm_ctl_container::exec::{Exec, exec, variables};
use swarm_ctl_container::subject::Subject;
use swarm_ctl_container::{commit, cp, export, port, terminal};
use swarm_ctl_docker::stats;

use super::down;
use super::node::Node;
use super::plan::Found;
use super::project::Project;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl compose exec db psql -U postgres")]
pub(crate) struct Args {
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    /// Set an environment variable; without a value, it is taken from the local environment
    #[arg(short, long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    /// Do not allocate a pseudo-TTY
    #[arg(short = 'T', long = "no-tty", alias = "no-TTY")]
    no_tty: bool,
    /// Accepted for compatibility with Docker: a pseudo-TTY is allocated when run in a terminal
    #[arg(short, long, hide_short_help = true)]
    tty: bool,
    /// Accepted for compatibility with Docker: standard input is always attached
    #[arg(short, long, hide_short_help = true)]
    interactive: bool,
    /// Run the command with all capabilities
    #[arg(long)]
    privileged: bool,
    /// Run the command as this user
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory for the command
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct AttachArgs {
    /// Do not attach standard input
    #[arg(long)]
    no_stdin: bool,
    /// Forward signals to the process
    #[arg(long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    sig_proxy: bool,
    /// Key sequence for detaching from the container [default: ctrl-p,ctrl-q]
    #[arg(long, value_name = "KEYS")]
    detach_keys: Option<String>,
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    #[arg(value_name = "SERVICE")]
    service: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "The contents of volumes are not included.")]
pub(crate) struct CommitArgs {
    #[command(flatten)]
    flags: commit::CommitFlags,
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Name for the image
    #[arg(value_name = "NAME[:TAG]", default_value = "", hide_default_value = true)]
    name: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "The contents of volumes are not included.")]
pub(crate) struct ExportArgs {
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    /// Write to this file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<String>,
    #[arg(value_name = "SERVICE")]
    service: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl compose cp web:/var/log/app.log .")]
pub(crate) struct CpArgs {
    /// Include containers created by `run`
    #[arg(long)]
    all: bool,
    /// Make the container's user the owner of files copied into it; by default, ownership is preserved
    #[arg(short, long)]
    archive: bool,
    /// Copy the target of a symbolic link instead of the link
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    /// SERVICE:PATH, a local path, or - for a tar archive on standard input
    #[arg(value_name = "FROM")]
    from: String,
    /// SERVICE:PATH, a local path, or - for a tar archive on standard output
    #[arg(value_name = "TO")]
    to: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PortArgs {
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    /// tcp, udp or sctp
    #[arg(long, value_name = "PROTOCOL", default_value = "tcp")]
    protocol: String,
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Port in the container
    #[arg(value_name = "PORT")]
    port: u16,
}

#[derive(Debug, clap::Args)]
pub(crate) struct StatsArgs {
    #[command(flatten)]
    flags: stats::Flags,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct WaitArgs {
    /// Remove the project's containers and networks after the services exit
    #[arg(long)]
    down_project: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

pub(crate) async fn run(args: Args, node: &Node<'_>) -> Outcome {
    let found = node.container(&args.service, args.index).await?;
    let has_terminal = !args.no_tty && !args.detach && terminal::is_there() && output::is_terminal();
    let program = Exec {
        command: args.command,
        env: variables(&[], &args.env)?,
        user: args.user.unwrap_or_default(),
        dir: args.workdir.unwrap_or_default(),
        is_privileged: args.privileged,
        is_interactive: true,
        has_terminal,
        is_detached: args.detach,
        detach_keys: DetachKeys::standard(),
        image: String::new(),
    };
    exec(&Subject::Container(node.api, &found.id), program).await
}

pub(crate) async fn attach(args: AttachArgs, node: &Node<'_>) -> Outcome {
    let found = node.container(&args.service, args.index).await?;
    let keys = args.detach_keys.as_deref().map(DetachKeys::parse).transpose().map_err(Failure::Refused)?;
    let keys = keys.unwrap_or_else(DetachKeys::standard);
    Box::pin(connect(node.api, &found.id, !args.no_stdin, args.sig_proxy, keys, Start::No)).await
}

pub(crate) async fn commit(args: CommitArgs, node: &Node<'_>) -> Outcome {
    let found = node.container(&args.service, args.index).await?;
    let subject = Subject::Container(node.api, &found.id);
    let id = commit::commit(&subject, &args.name, args.flags).await?;
    node.event("Container", &found.name, &format!("Committed as {id}"));
    Ok(())
}

pub(crate) async fn export(args: ExportArgs, node: &Node<'_>) -> Outcome {
    let found = node.container(&args.service, args.index).await?;
    export::export(node.api, &found.id, args.output.as_deref().map(Path::new)).await
}

pub(crate) async fn cp(args: CpArgs, node: &Node<'_>) -> Outcome {
    let mut found = node.containers().await?;
    found.retain(|one| args.all || !one.is_one_off);
    let from = places(&found, &args.from, args.index)?;
    let to = places(&found, &args.to, args.index)?;
    if args.from == "-" && to.len() > 1 {
        return Err(Failure::Refused(
            "standard input can only be copied into one container: choose it with --index".into(),
        ));
    }
    // Files come from the first container of a service, and go to all of them.
    for to in to {
        let copy =
            Cp { follows_link: args.follow_link, is_owned_by_user: args.archive, ..Cp::new(&from[0], &to)? };
        cp::cp(&Subject::Container(node.api, copy.container), &copy).await?;
    }
    Ok(())
}

/// Converts `SERVICE:PATH` to one place for each container of the service, by their numbers. Returns a path of this machine as
/// it is.
fn places(found: &[Found], place: &str, index: u64) -> Outcome<Vec<String>> {
    let (name, path) = place.split_once(':').unwrap_or_default();
    let own = found.iter().filter(|one| one.service == name);
    let mut own: Vec<&Found> = own.filter(|one| index == 0 || one.number == index).collect();
    own.sort_by_key(|one| one.number);
    match own.is_empty() {
        false => Ok(own.iter().map(|one| format!("{}:{path}", one.id)).collect()),
        true if name.is_empty() || name.contains('/') || name.starts_with('.') => Ok(vec![place.to_owned()]),
        true => Err(Failure::Refused(format!("no container found for service \"{name}\""))),
    }
}

pub(crate) async fn port(args: PortArgs, node: &Node<'_>) -> Outcome {
    let found = node.container(&args.service, args.index).await?;
    port::port(node.api, &found.id, Some(format!("{}/{}", args.port, args.protocol))).await
}

/// Prints the processes of services.
pub(crate) async fn top(services: &[String], node: &Node<'_>) -> Outcome {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for one in node.chosen(services).await?.iter().filter(|one| one.is_running()) {
        let found = node.api.get_raw(Route::new(&["containers", &one.id, "top"])).await?;
        let words = |first: [String; 2], row: &Value| {
            let words = row.as_array().into_iter().flatten().filter_map(Value::as_str);
            first.into_iter().chain(words.map(str::to_owned)).collect::<Vec<_>>()
        };
        if rows.is_empty() {
            rows.push(words(["SERVICE", "#"].map(str::to_owned), &found["Titles"]));
        }
        let processes = found["Processes"].as_array().into_iter().flatten();
        rows.extend(processes.map(|row| words([one.service.clone(), one.number.to_string()], row)));
    }
    output::text(&output::table::render(&rows));
    Ok(())
}

/// Returns the ids of the running containers of services.
async fn running(services: &[String], node: &Node<'_>) -> Outcome<Vec<String>> {
    let found = node.chosen(services).await?;
    let ids: Vec<String> = found.into_iter().filter(Found::is_running).map(|one| one.id).collect();
    if ids.is_empty() {
        return Err(Failure::Refused(format!("project {} has no running containers", node.project)));
    }
    Ok(ids)
}

pub(crate) async fn stats(args: StatsArgs, node: &Node<'_>) -> Outcome {
    let containers = match args.flags.all {
        true => node.chosen(&args.services).await?.into_iter().map(|one| one.id).collect(),
        false => running(&args.services, node).await?,
    };
    stats::run(stats::Args { flags: args.flags, containers }, node.api).await
}

/// Waits until services have ended, and prints their exit codes. The first one that is not 0 becomes that of the command.
pub(crate) async fn wait(args: WaitArgs, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let mut failed = None;
    for id in running(&args.services, node).await? {
        let end = node.api.post(Route::new(&["containers", &id, "wait"]), &Value::Null).await?;
        let code = end["StatusCode"].as_i64().unwrap_or(1);
        output::line(&code.to_string());
        failed = failed.or(Some(code).filter(|code| *code != 0));
    }
    if args.down_project {
        down::remove_all(project, node).await?;
    }
    failed.map_or(Ok(()), |code| Err(Failure::Exit(u8::try_from(code).unwrap_or(1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_go_to_all_containers_of_a_service() {
        let found =
            |id: &str, number| Found { id: id.into(), service: "web".into(), number, ..Found::default() };
        let all = [found("b", 2), found("a", 1)];
        let show = |place: &str, index| places(&all, place, index).map(|found| found.join(" "));
        assert_eq!(show("web:/x", 0).unwrap(), "a:/x b:/x");
        assert_eq!(show("web:/x", 2).unwrap(), "b:/x");
        assert_eq!(show("./a:b", 0).unwrap(), "./a:b");
        assert_eq!(show("-", 0).unwrap(), "-");
        assert!(show("db:/x", 0).is_err());
    }
}
