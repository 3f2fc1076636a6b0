//! `swarmctl domain middleware …`: manages the middlewares that labels and domains name as `NAME@file`.

mod file;

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_proto::v1::{
    ChangeMiddlewaresRequest, ChangeMiddlewaresResponse, ListMiddlewaresRequest, Middleware,
};
use swarm_types::domain::middleware::{self, MIDDLEWARES, PROVIDER, TRANSPORTS};
use swarm_types::meta::Labels;

use file::Parts;

/// Kind of the entries that are no middlewares.
const TRANSPORT: &str = "serverstransport";

#[derive(Debug, Subcommand)]
pub enum MiddlewareCommand {
    /// Import middlewares from a Traefik dynamic configuration into the cluster
    Add(AddArgs),
    /// List the middlewares of the cluster
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show the options of middlewares, without secrets
    Inspect(InspectArgs),
    /// Remove middlewares
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A middleware immediately replaces any with the same name, for all sites. The file is not read again.\n\
             \n\
             Examples:\n\
             \x20 swarmctl domain middleware add --dry-run dynamic.yml\n\
             \x20 swarmctl domain middleware add rules/*.toml"
)]
pub struct AddArgs {
    #[command(flatten)]
    flags: ChangeFlags,
    /// table, json, a Go template of fields ({{.Name}}), or `table TEMPLATE`
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// YAML or TOML file, or - for standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct LsArgs {
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, clap::Args)]
pub struct InspectArgs {
    /// json, or a Go template of fields ({{.Options}})
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct RmArgs {
    #[command(flatten)]
    flags: ChangeFlags,
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

#[derive(Debug, clap::Args)]
struct ChangeFlags {
    /// Show the result without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Apply the change even if sites would no longer be served
    #[arg(short, long)]
    force: bool,
}

pub(crate) async fn run(command: MiddlewareCommand, client: &Client) -> Outcome {
    match command {
        MiddlewareCommand::Add(args) => add(args, client).await,
        MiddlewareCommand::Ls(args) => {
            print(&Vec::from_iter(list(client).await?.iter().map(row)), &args.format)
        }
        MiddlewareCommand::Inspect(args) => inspect(args, &list(client).await?),
        MiddlewareCommand::Rm(args) => {
            let answer = change(Labels::new(), args.names.clone(), &args.flags, client).await?;
            if !args.flags.dry_run {
                args.names.iter().for_each(|name| output::line(name));
            }
            print_sites(&answer, &args.flags);
            Ok(())
        }
    }
}

async fn list(client: &Client) -> Outcome<Vec<Middleware>> {
    Ok(client.control().list_middlewares(ListMiddlewaresRequest {}).await?.into_inner().middlewares)
}

async fn change(
    add: Labels,
    remove: Vec<String>,
    flags: &ChangeFlags,
    client: &Client,
) -> Outcome<ChangeMiddlewaresResponse> {
    let request = ChangeMiddlewaresRequest { add, remove, force: flags.force, dry_run: flags.dry_run };
    Ok(client.control().change_middlewares(request).await?.into_inner())
}

async fn add(args: AddArgs, client: &Client) -> Outcome {
    let mut parts = Parts::default();
    for path in &args.files {
        let (name, bytes) = read(path)?;
        parts.read(&name, &bytes).map_err(Failure::Refused)?;
    }
    let format = Format { format: args.format, quiet: false };
    // A wrong template must fail before anything changes.
    listing(&[]).render(&format)?;
    let left_out: Vec<Row> = parts.left_out.iter().map(|(path, why)| left_out_row(path, why)).collect();
    if parts.labels.is_empty() {
        print(&left_out, &format)?;
        return Err(Failure::Refused(
            "nothing to add: specify a file for Traefik's `file` provider that contains http.middlewares or http.serversTransports".into(),
        ));
    }
    let answer = change(parts.labels.clone(), Vec::new(), &args.flags, client).await?;
    let added: Vec<&Middleware> = answer.middlewares.iter().filter(|one| is_in(&parts.labels, one)).collect();
    print(&Vec::from_iter(added.iter().copied().map(row).chain(left_out)), &format)?;
    let mut remarks: Vec<String> = added.iter().flat_map(|one| one.remarks.clone()).collect();
    // A chain repeats those of its members.
    remarks.sort();
    remarks.dedup();
    output::warnings(&remarks);
    print_sites(&answer, &args.flags);
    Ok(())
}

/// Returns the name of a file for messages, and its content up to a byte more than a file may have.
fn read(path: &Path) -> Outcome<(String, Vec<u8>)> {
    let (limit, mut bytes) = (swarm_stack::LARGEST_FILE as u64 + 1, Vec::new());
    let (name, result) = match path == Path::new("-") {
        true => ("standard input".to_owned(), std::io::stdin().lock().take(limit).read_to_end(&mut bytes)),
        false => {
            let result = std::fs::File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
            (path.display().to_string(), result)
        }
    };
    result.map_err(|e| Failure::io(format!("read {name}"), &e))?;
    Ok((name, bytes))
}

fn is_in(labels: &Labels, one: &Middleware) -> bool {
    let section = if one.kind == TRANSPORT { TRANSPORTS } else { MIDDLEWARES };
    let start = format!("{section}{}.", one.name);
    labels.keys().any(|key| key.starts_with(&start))
}

fn inspect(args: InspectArgs, all: &[Middleware]) -> Outcome {
    let mut rows = Vec::new();
    for given in &args.names {
        let name = middleware::name(given).unwrap_or_default();
        if !all.iter().any(|one| one.name == name) {
            return Err(Failure::NotFound(format!("middleware {given} not found")));
        }
        rows.extend(all.iter().filter(|one| one.name == name).map(row));
    }
    if args.format.as_deref().is_some_and(|format| format != "json") {
        return print(&rows, &Format { format: args.format, quiet: false });
    }
    output::line(output::json::pretty(&listing(&rows).objects().collect()).trim_end());
    Ok(())
}

fn print(rows: &[Row], format: &Format) -> Outcome {
    Ok(listing(rows).print(format)?)
}

/// A middleware, or a part of a file that was skipped.
struct Row {
    name: String,
    effect: String,
    middleware: Middleware,
}

fn listing(rows: &[Row]) -> Listing {
    Listing::of(rows)
        .column("Name", "NAME", |row| &row.name)
        .column("Kind", "KIND", |row| &row.middleware.kind)
        .column("Effect", "EFFECT", |row| &row.effect)
        .field("Rules", |row| &row.middleware.rules)
        .field("Problem", |row| &row.middleware.problem)
        .field("Remarks", |row| &row.middleware.remarks)
        .field("Options", |row| &row.middleware.options)
        .finish()
}

fn print_sites(answer: &ChangeMiddlewaresResponse, flags: &ChangeFlags) {
    let verb = if flags.dry_run { "would be" } else { "is" };
    let needs = if flags.dry_run && !flags.force { ": requires --force" } else { "" };
    answer.opened.iter().for_each(|site| output::note(&format!("{site} {verb} opened")));
    answer
        .changed
        .iter()
        .for_each(|site| output::note(&format!("{site} {verb} served with different rules")));
    answer.closed.iter().for_each(|site| output::note(&format!("{site} {verb} closed{needs}")));
    output::warnings(&answer.access_warnings);
}

fn row(one: &Middleware) -> Row {
    let effect = match (one.problem.as_str(), one.rules.as_str()) {
        ("", "") if one.remarks.is_empty() => "not needed".to_owned(),
        ("", "") => "none: sites are served without it".to_owned(),
        ("", rules) => rules.to_owned(),
        (problem, _) => format!("sites that use it are not served: {problem}"),
    };
    Row { name: format!("{}{PROVIDER}", one.name), effect, middleware: one.clone() }
}

fn left_out_row(path: &str, why: &str) -> Row {
    let middleware = Middleware { problem: why.to_owned(), ..Middleware::default() };
    Row { name: path.to_owned(), effect: format!("skipped: {why}"), middleware }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_effect_of_each_part() {
        let one = |name: &str, rules: &str, problem: &str| Middleware {
            name: name.into(),
            rules: rules.into(),
            problem: problem.into(),
            ..Middleware::default()
        };
        let rows = [row(&one("a", "compress", "")), row(&one("b", "", "why")), left_out_row("tls", "no")];
        let format = Format { format: Some("{{.Name}} {{.Effect}}".into()), quiet: false };
        assert_eq!(
            listing(&rows).render(&format).unwrap(),
            "a@file compress\nb@file sites that use it are not served: why\ntls skipped: no\n"
        );
    }
}
