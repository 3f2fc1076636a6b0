//! `swarmctl check`: checks nodes, managers, versions, clocks, disks, certificates, ports, networks, services and alerts at once.

mod address;
mod balancer;
mod docker;
mod finding;
mod gather;
mod image;
mod in_both;
mod limit;
mod log;
mod open_port;
mod screen;
mod service;

use std::time::Duration;

use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_cluster::{task, volume};

pub(crate) use finding::of_trouble;
use finding::{Cluster, Finding, Verdict};
pub(crate) use open_port::open_ports;
use swarm_ctl_flags::duration;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each check reports ok, failed, or unknown (could not be measured). Failures come first, each with its remedy. \
                  The exit code is 1 unless all checks are ok.\n\
                  Example: swarmctl check --format '{{.Check}} {{.Result}}'"
)]
pub struct Args {
    /// table, json, or a Go template of fields: Check, Result (right for ok, wrong for failed, unknown), Node, Found, Remedy
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Time to wait for managers and nodes to respond
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = duration::parse)]
    timeout: Duration,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let (client, cluster, others) = match Box::pin(gather::connect_and_gather(globals, args.timeout)).await? {
        Some((client, cluster, others)) => (Some(client), cluster, others),
        None => (None, Cluster::unanswered(), Vec::new()),
    };
    let findings = finding::all(&cluster, others);
    let is_default = args.format.is_none();
    let text = listing(&findings).render(&Format { format: args.format, quiet: false })?;
    let width = terminal_size::terminal_size_of(std::io::stdout()).map(|(width, _)| usize::from(width.0));
    match width.filter(|width| is_default && text.lines().any(|line| line.chars().count() > *width)) {
        Some(width) => output::text(&screen::render(&findings, width)),
        None => output::text(&text),
    }
    if let Some(client) = client.as_ref().filter(|_| !cluster.has_outage()) {
        volume::anonymous::print(client, |_| true).await;
    }
    if cluster.is_limited {
        output::note("Note: your certificate is limited to stacks, so the other cluster checks are skipped.");
    } else if let Some(client) = client.filter(|_| !cluster.has_outage()) {
        swarm_ctl_cluster::service::rebalance::print_warnings(&client).await;
        task::user_namespace::print_all(&client).await;
        limit::print(&client, &cluster).await;
        docker::print_closed_ports(&client, &cluster).await;
    }
    if findings.iter().all(|finding| finding.result == Verdict::Right) {
        Ok(())
    } else {
        Err(Failure::Exit(1))
    }
}

fn listing(findings: &[Finding]) -> Listing {
    Listing::of(findings)
        .column("Check", "CHECK", |finding| finding.check)
        // JSON and templates keep the values that scripts compare.
        .column("Result", "RESULT", |finding| finding.result.names().0)
        .shown_as(|finding| finding.result.names().1.to_owned())
        .column("Node", "NODE", |finding| &finding.node)
        .column("Found", "FOUND", |finding| &finding.found)
        .column("Remedy", "REMEDY", |finding| &finding.remedy)
        .finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_table_has_ok_and_failed() {
        let finding = |check, result| Finding {
            check,
            result,
            node: String::new(),
            found: String::new(),
            remedy: String::new(),
        };
        let listing = listing(&[finding("nodes", Verdict::Right), finding("disks", Verdict::Wrong)]);
        let print =
            |format: &str| listing.render(&Format { format: Some(format.into()), quiet: false }).unwrap();
        let table = print("table");
        assert_eq!(
            table.lines().skip(1).flat_map(str::split_whitespace).collect::<Vec<_>>(),
            ["nodes", "ok", "disks", "failed"]
        );
        assert_eq!(print("{{.Check}} {{.Result}}"), "nodes right\ndisks wrong\n");
        assert!(print("json").contains(r#""Result":"wrong""#));
    }
}
