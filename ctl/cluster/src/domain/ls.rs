//! `swarmctl domain ls`: lists the domains of all services.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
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

const COLUMNS: &[Column] = &[
    Column { field: "Name", header: "NAME" },
    Column { field: "Service", header: "SERVICE" },
    Column { field: "Certificate", header: "CERTIFICATE" },
    Column { field: "ValidUntil", header: "VALID UNTIL" },
    Column { field: "Access", header: "ACCESS" },
    Column { field: "Problem", header: "PROBLEM" },
];

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let answer = client.control().list_domains(ListDomainsRequest {}).await?.into_inner();
    output::text(&listing(answer.domains, system::now()).render(&args.format)?);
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

fn listing(domains: Vec<DomainEntry>, now: Timestamp) -> Listing {
    Listing { columns: COLUMNS, rows: domains.into_iter().map(|entry| row(entry, now)).collect() }
}

fn row(entry: DomainEntry, now: Timestamp) -> Row {
    let domain = entry.domain.unwrap_or_default();
    let port = if domain.port == 0 { String::new() } else { format!(":{}", domain.port) };
    let name = format!("{}{}{port}", domain.name, domain.path);
    // Names that no node serves have no certificate.
    let is_served = entry.expires_ms != 0;
    let issuer = if entry.issuer.is_empty() && is_served { "cluster" } else { &entry.issuer };
    let end = Timestamp(entry.expires_ms).to_string();
    let day = end.split('T').next().filter(|_| is_served).unwrap_or_default();
    let wait = Timestamp(entry.retry_at_ms).since(now);
    let again = if wait.is_zero() {
        String::new()
    } else {
        format!("; next attempt in {}", human::duration(wait).to_lowercase())
    };
    let problem = if entry.problem.is_empty() { String::new() } else { entry.problem + &again };
    let access = Domain::try_from(domain).map(|domain| domain.rules.access()).unwrap_or_default();
    let values =
        vec![json!(name), json!(entry.service), json!(issuer), json!(day), json!(access), json!(problem)];
    Row { values, shown: None }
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
        .assert_eq(&listing(domains, now).render(&Format::default()).unwrap());
    }
}
