//! Published ports that are open although rules of their host close them: `--published-ports` is not `strict`.

use swarm_ctl_base::client::Client;
use swarm_proto::v1::NodeNetworkCheck;
use swarm_types::network::published_ports::{EXPOSED_PORTS, OPEN_PORTS};

/// Command that closes such ports.
pub(super) const REMEDY: &str = "swarmctl update --published-ports=firewall";

/// Remedy for ports that are open against a default-deny policy.
pub(super) const CHOOSE_MODE: &str = "allow the ports that clients need in each node's firewall, including adopted ones, and run \
     `swarmctl update --published-ports=strict`; `--published-ports=firewall` keeps them open";

/// Returns a warning for each of the nodes' reports about such ports.
pub(crate) async fn open_ports(client: &Client) -> Vec<String> {
    match super::gather::networks(client).await {
        Ok(checks) => checks.values().flat_map(warnings).collect(),
        Err(why) => {
            vec![format!("cannot list the ports that `{REMEDY}` would close: {why}; run `swarmctl check`")]
        }
    }
}

fn warnings(check: &NodeNetworkCheck) -> Vec<String> {
    let node = &check.node_name;
    let warnings = check.problems.iter().filter_map(|problem| match problem.subject.as_str() {
        OPEN_PORTS => Some(format!("on {node}, with `{REMEDY}`, {}", problem.text)),
        EXPOSED_PORTS => Some(format!("on {node}, {}: {CHOOSE_MODE}", problem.text)),
        _ => None,
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::NetworkProblem;

    use super::*;

    #[test]
    fn open_ports_are_named_with_their_node() {
        let problem = |subject: &str| NetworkProblem {
            subject: subject.into(),
            text: "80/tcp would close".into(),
            target: None,
        };
        let problems = vec![problem("tunnel"), problem(OPEN_PORTS)];
        let check = NodeNetworkCheck { node_name: "w1".into(), problems, ..NodeNetworkCheck::default() };
        assert_eq!(
            warnings(&check),
            ["on w1, with `swarmctl update --published-ports=firewall`, 80/tcp would close"]
        );
    }
}
