//! `swarmctl backup inspect` and `check`: show what is in a backup, and whether it is complete.

use std::path::PathBuf;

use swarm_backup::About;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_types::time::Timestamp;

use super::contents::{Contents, KINDS};
use super::source::{self, KeyFlag};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl backup inspect cluster.swb\n\
             \x20 swarmctl backup inspect --key backup.key --format json cluster.swb")]
pub struct Args {
    #[command(flatten)]
    key: KeyFlag,
    #[command(flatten)]
    format: Format,
    /// Backup file (from `backup create` or `backup ls`), a backup target to use its newest backup, or - for standard input
    file: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "The exit code is 1 if the backup cannot be restored.\n\
                        Example: swarmctl backup check --key backup.key cluster.swb")]
pub struct CheckArgs {
    #[command(flatten)]
    key: KeyFlag,
    /// Backup file (from `backup create` or `backup ls`), a backup target to use its newest backup, or - for standard input
    file: PathBuf,
}

/// Longest list of names in the table, in characters.
const WIDTH: usize = 80;

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    let file = source::read(&args.file, &args.key, globals).await?;
    let about = source::about(&args.file, &file)?;
    let keys = args.key.keys(&about, Some(globals)).await?;
    let (about, contents) = Contents::read(&args.file, &file, &keys)?;
    if args.format.format.is_none() && !args.format.quiet {
        output::text(&heading(&about, system::now()));
    }
    output::text(&listing(&contents).render(&args.format)?);
    Ok(())
}

pub(crate) async fn check(args: CheckArgs, globals: &Globals) -> Outcome {
    let file = source::read(&args.file, &args.key, globals).await?;
    let about = source::about(&args.file, &file)?;
    let keys = args.key.keys(&about, Some(globals)).await?;
    let (about, contents) = Contents::read(&args.file, &file, &keys)?;
    let made_at = Timestamp(about.made_at_ms);
    output::line(&format!(
        "{} is complete: cluster {} at {made_at}, {}",
        args.file.display(),
        about.cluster,
        contents.summary()
    ));
    Ok(())
}

fn heading(about: &About, now: Timestamp) -> String {
    let made_at = Timestamp(about.made_at_ms);
    format!(
        "Cluster {} ({})\nCreated {made_at} by {} ({} ago)\nEncrypted for key {}\n\n",
        about.cluster,
        about.cluster_id,
        about.program,
        human::duration(now.since(made_at)),
        about.key
    )
}

fn listing(contents: &Contents) -> Listing {
    let kinds: Vec<_> = KINDS.iter().map(|kind| (*kind, contents.names(kind))).collect();
    Listing::of(&kinds)
        .column("Kind", "KIND", |(kind, _)| kind)
        .column("Number", "NUMBER", |(_, names)| names.len())
        .column("Names", "NAMES", |(_, names)| names)
        // Ids of tasks are of no use here.
        .shown_as(
            |(kind, names)| {
                if *kind == "tasks" { String::new() } else { human::cut(&names.join(", "), WIDTH) }
            },
        )
        .finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::service::Service;
    use swarm_types::testing;

    use super::*;
    use crate::backup::contents::tests::contents;

    #[test]
    fn the_table_has_names_and_no_secret() {
        let spec = testing::service("web").build();
        let contents = contents(Service { id: "s".into(), spec, ..Service::default() });
        expect![[r#"
            KIND       NUMBER    NAMES
            services   1         web
            networks   1         front
            secrets    1         password
            configs    1         settings
            volumes    0
            nodes      0
            tasks      0
        "#]]
        .assert_eq(&listing(&contents).render(&Format::default()).unwrap());
    }
}
