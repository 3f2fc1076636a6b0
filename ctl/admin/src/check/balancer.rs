//! Finds balancers whose clients cannot use a restricted domain, because nodes would have to guess their addresses.

use swarm_ctl_base::client::Client;
use swarm_proto::v1;
use swarm_types::domain::Domain;
use swarm_types::domain::middleware::PROVIDER;

use super::finding::{Finding, Verdict};

/// Returns a finding for each such balancer. Other checks report managers that do not answer.
pub(super) async fn findings(client: &Client) -> Vec<Finding> {
    let Ok(answer) = client.stale().control().get_cluster(v1::GetClusterRequest {}).await else {
        return Vec::new();
    };
    let spec = answer.into_inner().cluster.and_then(|cluster| cluster.spec).unwrap_or_default();
    if spec.trusted_proxies.is_empty() {
        return Vec::new();
    }
    let Ok(answer) = client.control().list_domains(v1::ListDomainsRequest {}).await else {
        return Vec::new();
    };
    let entries = answer.into_inner().domains.into_iter();
    let domains: Vec<Domain> = entries.filter_map(|entry| Domain::try_from(entry.domain?).ok()).collect();
    let answer = client.control().list_middlewares(v1::ListMiddlewaresRequest {}).await;
    let middlewares = answer.map(|answer| answer.into_inner().middlewares).unwrap_or_default();
    guessed(&spec, &domains, &middlewares)
}

/// True if one of the middlewares that a domain names stands for an option with this beginning.
fn has_option(domain: &Domain, middlewares: &[v1::Middleware], start: &str) -> bool {
    let named = middlewares
        .iter()
        .filter(|one| domain.rules.middlewares.contains(&format!("{}{PROVIDER}", one.name)));
    named.flat_map(|one| one.rules.split(',')).any(|option| option.trim_start_matches('"').starts_with(start))
}

fn guessed(spec: &v1::ClusterSpec, domains: &[Domain], middlewares: &[v1::Middleware]) -> Vec<Finding> {
    let with_sources = domains
        .iter()
        .find(|domain| !domain.rules.sources.is_empty() || has_option(domain, middlewares, "from="));
    let with_login = domains
        .iter()
        .find(|domain| domain.rules.login.is_some() || has_option(domain, middlewares, "forward-auth="));
    let effect = match (with_sources, with_login) {
        (Some(domain), _) => format!("domains with from=, such as {domain}, reject its clients"),
        (None, Some(domain)) => {
            format!("the authentication service of {domain} does not receive its clients' addresses")
        }
        (None, None) => return Vec::new(),
    };
    let finding = |net: &String| Finding {
        check: "balancers",
        result: Verdict::Wrong,
        node: String::new(),
        found: format!("load balancer {net} has no sends=, so {effect}"),
        remedy: format!(
            "swarmctl update --trust-proxy {net},sends=x-forwarded-for (or sends=proxy-protocol), and repeat the flag for all \
             other load balancers"
        ),
    };
    spec.trusted_proxies
        .iter()
        .filter(|net| !spec.trusted_proxy_sends.contains_key(*net))
        .map(finding)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balancer_without_sends_fails_beside_a_restricted_domain() {
        let spec = v1::ClusterSpec {
            trusted_proxies: vec!["192.0.2.7/32".into(), "192.0.2.8/32".into()],
            trusted_proxy_sends: [("192.0.2.8/32".to_owned(), "proxy-protocol".to_owned())].into(),
            ..v1::ClusterSpec::default()
        };
        let middlewares = [
            ("local", "compress,from=10.0.0.0/8"),
            ("sso", "forward-auth=http://sso/"),
            ("gzip", "compress"),
        ]
        .map(|(name, rules)| v1::Middleware {
            name: name.into(),
            rules: rules.into(),
            ..v1::Middleware::default()
        });
        let found = |domain: &str| -> Vec<String> {
            guessed(&spec, &[domain.parse().unwrap()], &middlewares)
                .into_iter()
                .map(|finding| finding.found)
                .collect()
        };
        assert_eq!(found("a.example"), [""; 0]);
        assert_eq!(
            found("a.example,from=10.0.0.0/8"),
            [
                "load balancer 192.0.2.7/32 has no sends=, so domains with from=, such as a.example, reject its clients"
            ]
        );
        assert!(
            found("a.example,forward-auth=http://sso")[0].contains("authentication service of a.example")
        );
        assert_eq!(found("a.example,middleware=gzip"), [""; 0]);
        assert_eq!(found("a.example,middleware=local"), found("a.example,from=10.0.0.0/8"));
        assert_eq!(found("a.example,middleware=sso"), found("a.example,forward-auth=http://sso"));
    }
}
