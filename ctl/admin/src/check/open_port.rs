//! Published ports that are open although rules of their host close them: the cluster has `--published-ports=open`.

use swarm_ctl_base::client::Client;
use swarm_proto::v1::NodeNetworkCheck;
use swarm_types::network::published_ports::OPEN_PORTS;

/// Command that closes such ports.
pub(super) const REMEDY: &str = "swarmctl update --published-ports=firewall";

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
    let open = check.problems.iter().filter(|problem| problem.subject == OPEN_PORTS);
    open.map(|problem| format!("on {}, with `{REMEDY}`, {}", check.node_name, problem.text)).collect()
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
