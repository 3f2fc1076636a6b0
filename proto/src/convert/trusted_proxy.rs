//! Balancers in front of the cluster. They are stored as a list of subnets, with what each one sends in a map beside it.

use std::collections::BTreeMap;

use swarm_types::domain::trusted_proxy::{Sends, TrustedProxy};

use super::Malformed;
use super::network::net;

pub(super) fn nets(proxies: &[TrustedProxy]) -> Vec<String> {
    proxies.iter().map(|proxy| proxy.net.to_string()).collect()
}

pub(super) fn sends(proxies: &[TrustedProxy]) -> BTreeMap<String, String> {
    proxies
        .iter()
        .filter_map(|proxy| Some((proxy.net.to_string(), proxy.sends?.as_str().to_owned())))
        .collect()
}

pub(super) fn read(
    nets: &[String],
    sends: &BTreeMap<String, String>,
) -> Result<Vec<TrustedProxy>, Malformed> {
    let one = |text: &String| -> Result<TrustedProxy, Malformed> {
        let sends = sends.get(text).map(String::as_str).and_then(Sends::named);
        Ok(TrustedProxy { net: net(text, "trusted_proxies")?, sends })
    };
    nets.iter().map(one).collect()
}
