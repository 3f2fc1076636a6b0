//! `swarmctl domain ls`: lists the domains of all services.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::{output, system};
use swarm_proto::v1::{DomainEntry, ListDomainsRequest};
use swarm_types::domain::Domain;
use swarm_types::text::human;
use swarm_types::time::Timestamp;

use crate::address;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let answer = client.control().list_domains(ListDomainsRequest {}).await?.into_inner();
    output::text(&listing(&answer.domains, system::now()).render(&args.format)?);
    if args.format.format.is_none() && !args.format.quiet {
        answer.kept.iter().for_each(|kept| output::line(&format!("\n{kept}")));
        // On standard error, because scripts read the table.
        for entry in address::list(client).await? {
            output::note(&format!("Floating address {}", address::summary(&entry)));
        }
    }
    Ok(())
}

/// Returns a line for each name that Traefik's labels describe and no node serves, with the reason and what opens it.
pub fn closed(domains: &[DomainEntry]) -> Vec<String> {
    let line = |entry: &DomainEntry| {
        let domain = entry.domain.as_ref()?;
        Some(format!("{}{} of service {} is {}", domain.name, domain.path, entry.service, entry.problem))
    };
    domains.iter().filter(|entry| entry.closed).filter_map(line).collect()
}

fn listing(domains: &[DomainEntry], now: Timestamp) -> Listing {
    Listing::of(domains)
        .column("Name", "NAME", name)
        .column("Service", "SERVICE", |entry| &entry.service)
        .column("Certificate", "CERTIFICATE", |entry| {
            if entry.issuer.is_empty() && is_served(entry) { "cluster" } else { &entry.issuer }
        })
        .column("ValidUntil", "VALID UNTIL", last_day)
        .column("Access", "ACCESS", |entry| {
            let domain = Domain::try_from(entry.domain.clone().unwrap_or_default());
            domain.map(|domain| domain.rules.access()).unwrap_or_default()
        })
        .column("Problem", "PROBLEM", |entry| problem(entry, now))
        .finish()
}

fn name(entry: &DomainEntry) -> String {
    let domain = entry.domain.clone().unwrap_or_default();
    let port = if domain.port == 0 { String::new() } else { format!(":{}", domain.port) };
    format!("{}{}{port}", domain.name, domain.path)
}

/// Names that no node serves have no certificate.
fn is_served(entry: &DomainEntry) -> bool {
    entry.expires_ms != 0
}

fn last_day(entry: &DomainEntry) -> String {
    let end = Timestamp(entry.expires_ms).to_string();
    end.split('T').next().filter(|_| is_served(entry)).unwrap_or_default().to_owned()
}

fn problem(entry: &DomainEntry, now: Timestamp) -> String {
    let wait = Timestamp(entry.retry_at_ms).since(now);
    if entry.problem.is_empty() || wait.is_zero() {
        return entry.problem.clone();
    }
    format!("{}; next attempt in {}", entry.problem, human::duration(wait).to_lowercase())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use expect_test::expect;

    use super::*;

    #[test]
    fn domains_with_their_certificates() {
        let now = Timestamp(1_790_000_000_000);
        let entry = |domain: &str, issuer: &str, problem: &str| DomainEntry {
            domain: Some((&domain.parse::<Domain>().unwrap()).into()),
            service: "web".into(),
            issuer: issuer.into(),
            expires_ms: now.plus(Duration::from_secs(86_400)).0,
            problem: problem.into(),
            retry_at_ms: if problem.is_empty() { 0 } else { now.plus(Duration::from_secs(60)).0 },
            closed: false,
        };
        let domains = vec![
            entry("example.com,from=10.0.0.0/8", "Let's Encrypt", ""),
            entry("example.com/api:9000", "", "example.com has no address in DNS"),
            DomainEntry {
                domain: Some((&"lan.example".parse::<Domain>().unwrap()).into()),
                service: "web".into(),
                problem: "not served: entry point vpn may be private".into(),
                closed: true,
                ..DomainEntry::default()
            },
        ];
        let line = "lan.example of service web is not served: entry point vpn may be private";
        assert_eq!(closed(&domains), [line]);
        expect![[r#"
            NAME                   SERVICE   CERTIFICATE     VALID UNTIL   ACCESS            PROBLEM
            example.com            web       Let's Encrypt   2026-09-22    from 10.0.0.0/8
            example.com/api:9000   web       cluster         2026-09-22                      example.com has no address in DNS; next attempt in about a minute
            lan.example            web                                                       not served: entry point vpn may be private
        "#]]
        .assert_eq(&listing(&domains, now).render(&Format::default()).unwrap());
    }
}
