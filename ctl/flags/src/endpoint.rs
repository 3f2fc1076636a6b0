//! Flags for access to a service, shared by `service create` and `service update`. A missing flag leaves the setting
//! unchanged.

use swarm_types::network::endpoint::{Balance, EndpointMode, EndpointSpec};

/// Flags for access to a service.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct EndpointFlags {
    /// Addresses that DNS returns for the service's name: vip (one virtual address) or dnsrr (those of its tasks)
    /// [default: vip]
    #[arg(long, value_name = "MODE", value_parser = mode)]
    endpoint_mode: Option<EndpointMode>,
    /// Load balancing method for new connections: random, or sticky (by the client's address) [default: random]
    #[arg(long, value_name = "CHOICE", value_parser = balance)]
    endpoint_balance: Option<Balance>,
    /// Node label with the weight of the node's tasks, 1 to 100 (1 if it is missing or not a number); empty: all tasks
    /// have the same weight
    #[arg(long, value_name = "node.labels.KEY", value_parser = weight)]
    endpoint_weight: Option<Weight>,
}

/// The key of a label, or an empty text.
#[derive(Debug, Clone)]
struct Weight(String);

impl EndpointFlags {
    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut EndpointSpec) {
        spec.mode = self.endpoint_mode.unwrap_or(spec.mode);
        spec.balance = self.endpoint_balance.unwrap_or(spec.balance);
        if let Some(Weight(key)) = &self.endpoint_weight {
            spec.weight_label.clone_from(key);
        }
    }
}

fn mode(text: &str) -> Result<EndpointMode, String> {
    let all = [EndpointMode::Vip, EndpointMode::Dnsrr];
    all.into_iter().find(|m| m.as_str() == text).ok_or_else(|| "expected vip or dnsrr".into())
}

fn balance(text: &str) -> Result<Balance, String> {
    let all = [Balance::Random, Balance::Sticky];
    all.into_iter().find(|b| b.as_str() == text).ok_or_else(|| "expected random or sticky".into())
}

fn weight(text: &str) -> Result<Weight, String> {
    match text.strip_prefix("node.labels.") {
        Some(key) if !key.is_empty() => Ok(Weight(key.to_owned())),
        _ if text.is_empty() => Ok(Weight(String::new())),
        _ => Err("expected node.labels.KEY".into()),
    }
}
