//! Balancers in front of the cluster, and the way in which each one names its clients.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

use crate::domain::access::subnet;

/// A balancer, or a subnet of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedProxy {
    /// Addresses from which it connects.
    pub net: IpNet,
    /// The way in which it names clients; none: nodes take what comes, which a client may have written.
    pub sends: Option<Sends>,
}

/// Way in which a balancer names a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sends {
    /// A header of the PROXY protocol at the start of each connection.
    ProxyProtocol,
    /// An entry at the end of `X-Forwarded-For`.
    ForwardedFor,
}

impl Sends {
    /// Returns the name that users write.
    pub fn as_str(self) -> &'static str {
        match self {
            Sends::ProxyProtocol => "proxy-protocol",
            Sends::ForwardedFor => "x-forwarded-for",
        }
    }

    /// Returns the way with this name.
    pub fn named(name: &str) -> Option<Sends> {
        [Sends::ProxyProtocol, Sends::ForwardedFor]
            .into_iter()
            .find(|one| one.as_str().eq_ignore_ascii_case(name))
    }
}

/// Returns the balancer with this address: of several, the one with the smallest subnet.
pub fn find(all: &[TrustedProxy], addr: IpAddr) -> Option<&TrustedProxy> {
    all.iter().filter(|proxy| proxy.net.contains(&addr)).max_by_key(|proxy| proxy.net.prefix_len())
}

impl FromStr for TrustedProxy {
    type Err = &'static str;

    /// Parses `CIDR[,sends=WAY]`.
    fn from_str(text: &str) -> Result<Self, &'static str> {
        let (net, option) = text.split_once(',').map_or((text, None), |(net, option)| (net, Some(option)));
        let net = subnet(net).ok_or("expected an address or subnet, such as 192.0.2.7 or 10.0.0.0/8")?;
        let sends = option.map(|option| {
            let sends = option.trim().strip_prefix("sends=").and_then(Sends::named);
            sends.ok_or("expected sends=proxy-protocol or sends=x-forwarded-for after the comma")
        });
        Ok(TrustedProxy { net, sends: sends.transpose()? })
    }
}

impl fmt::Display for TrustedProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.sends {
            Some(sends) => write!(f, "{},sends={}", self.net, sends.as_str()),
            None => write!(f, "{}", self.net),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_subnet_decides() {
        let all = ["10.0.0.7, sends=PROXY-protocol", "10.1.2.3/8"]
            .map(|text| text.parse::<TrustedProxy>().unwrap());
        let found = |addr: &str| find(&all, addr.parse().unwrap()).map(ToString::to_string);
        assert_eq!(found("10.0.0.7").as_deref(), Some("10.0.0.7/32,sends=proxy-protocol"));
        assert_eq!(found("10.0.0.8").as_deref(), Some("10.0.0.0/8"));
        assert_eq!(found("192.0.2.7"), None);
        for wrong in ["lb", "10.0.0.7,", "10.0.0.7,sends=x-real-ip", "10.0.0.7,10.0.0.8"] {
            assert!(wrong.parse::<TrustedProxy>().is_err(), "{wrong}");
        }
    }
}
