//! Floating addresses: IP addresses that one node holds at a time, and that the managers move to another.
//!
//! In other crates: `manager/core/src/address.rs`, `worker/core/src/floating.rs`.

use std::net::IpAddr;
use std::time::Duration;

use crate::id::NodeId;
use crate::task::placement::Constraint;
use crate::time::Timestamp;

/// Maximum number of floating addresses in a cluster.
pub const MAX_ADDRESSES: usize = 32;
/// Interval at which a holder renews the lifetime of its address in the kernel.
pub const RENEW_EVERY: Duration = Duration::from_secs(10);

/// Settings of an address, as the user specifies them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FloatingSpec {
    /// Constraints that the holder must satisfy.
    pub constraints: Vec<Constraint>,
    /// Program on the managers that routes the address to a node; empty: the holder announces it in its subnet.
    pub hook: String,
}

/// An address as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FloatingAddress {
    /// Settings of the user.
    pub spec: FloatingSpec,
    /// Node that should have the address; empty: none.
    pub holder: NodeId,
    /// Grows with each choice of a holder, also across a removal of the address or a restore of the cluster.
    pub generation: u64,
    /// Time of that choice.
    pub since: Timestamp,
    /// Node for which the hook succeeded last; empty: none.
    pub routed_to: NodeId,
    /// Generation for which it did.
    pub routed_generation: u64,
    /// Error of the hook's last run; empty if it succeeded.
    pub hook_error: String,
}

impl FloatingAddress {
    /// True if the hook has yet to succeed for the holder.
    pub fn is_hook_due(&self) -> bool {
        !self.spec.hook.is_empty() && !self.holder.is_empty() && self.routed_generation != self.generation
    }
}

/// An address as one node receives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FloatingPart {
    /// What the node does with the address.
    pub role: FloatingRole,
    /// True if a hook routes the address, so that it is not announced.
    pub is_routed: bool,
    /// Time after which the kernel removes the address unless the daemon renews it.
    pub lifetime: Duration,
}

/// Role of a node for an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FloatingRole {
    /// Does not have the address.
    Standby,
    /// Holds it, with this generation.
    Holder(u64),
    /// Keeps it until the hook has routed it to the new holder.
    Former,
}

/// State of an address on a node, as the node reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FloatingStatus {
    /// True if the node has the address as its holder.
    pub is_held: bool,
    /// True if it still has the address until the new holder has taken over.
    pub is_releasing: bool,
    /// Reason why the node cannot serve clients on the address; empty: none.
    pub obstacle: String,
    /// MAC address of another machine that uses the address too; empty: none.
    pub conflict: String,
}

/// Parses an address as users type it.
///
/// # Errors
/// Fails unless it is a unicast address that other hosts can reach.
pub fn parse(text: &str) -> Result<IpAddr, String> {
    let text = crate::text::file::trim(text);
    if let Ok(net) = text.parse::<ipnet::IpNet>() {
        return Err(format!("invalid address {text:?}: omit the prefix length, as in {}", net.addr()));
    }
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let Ok(addr) = bare.parse().map(|addr: IpAddr| addr.to_canonical()) else {
        return Err(format!(
            "invalid address {text:?}: use an IP address, such as 192.0.2.50 or 2001:db8::50"
        ));
    };
    let is_reserved = match addr {
        IpAddr::V4(v4) => v4.is_link_local() || matches!(v4.octets(), [0 | 240.., ..]),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    if is_reserved || addr.is_unspecified() || addr.is_loopback() || addr.is_multicast() {
        return Err(format!("invalid address {text:?}: use a unicast address that clients can reach"));
    }
    Ok(addr)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_typed_or_refused_with_the_cause() {
        for (text, expected) in [
            ("\u{feff} 192.0.2.50\r\n", "192.0.2.50"),
            ("::ffff:192.0.2.50", "192.0.2.50"),
            ("[2001:DB8:0::50]", "2001:db8::50"),
        ] {
            assert_eq!(parse(text).unwrap().to_string(), expected);
        }
        assert!(parse("192.0.2.50/24").unwrap_err().ends_with("as in 192.0.2.50"));
        for text in ["", "example.com", "192.0.2.50:80", "192.0.2.256"] {
            assert!(parse(text).unwrap_err().contains("use an IP address"), "{text}");
        }
        for text in ["0.0.0.0", "127.0.0.1", "169.254.1.1", "224.0.0.18", "255.255.255.255", "::", "fe80::1"]
        {
            assert!(parse(text).unwrap_err().contains("unicast"), "{text}");
        }
    }
}
