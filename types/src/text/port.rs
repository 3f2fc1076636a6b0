//! Ports in Docker's short format, `[[IP:]PUBLISHED:]TARGET[/PROTOCOL]`, and the parts of it.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::network::endpoint::{Port, Protocol, PublishMode};

/// Reason why a text is not a port, with the part that is wrong. The messages are Docker's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    /// The text has no target port.
    #[error("no port specified")]
    Missing,
    /// The target is not a port or a range.
    #[error("invalid containerPort: {0}")]
    Target(String),
    /// The published port is not a port or a range.
    #[error("invalid hostPort: {0}")]
    Published(String),
    /// The address is not an IP address.
    #[error("invalid IP address: {0}")]
    Address(String),
    /// The protocol is not known.
    #[error("invalid protocol: {0} (use tcp, udp or sctp)")]
    Protocol(String),
    /// The ranges of published and target ports have different lengths.
    #[error("invalid ranges specified for container and host Ports: {0}")]
    Ranges(String),
}

/// Parses a port of a service, or several with ranges: `8080:80`, `8000-8001:80-81/udp`, `10.0.0.1::80`. Several published
/// ports may have one target, as in Docker's services.
///
/// # Errors
/// A part of the text is invalid.
pub fn publish(text: &str) -> Result<Vec<Port>, PortError> {
    let (ports, protocol) = split(text)?;
    let mut parts = ports.rsplitn(3, ':').map(str::trim);
    let mut part = || parts.next().unwrap_or_default();
    let (target, published, host_ip) = (part(), part(), address(part())?);
    let targets = targets(target)?;
    let published = match published {
        // Docker chooses a port for 0, too.
        "" | "0" => None,
        text => {
            let numbers = range(text).filter(|range| *range.start() > 0);
            Some(numbers.ok_or_else(|| PortError::Published(text.to_owned()))?)
        }
    };
    let port = |published, target| Port { protocol, target, published, host_ip, ..Port::default() };
    match published {
        None => Ok(targets.map(|target| port(0, target)).collect()),
        Some(published) if published.len() == targets.len() => {
            Ok(published.zip(targets).map(|(published, target)| port(published, target)).collect())
        }
        Some(published) if targets.len() == 1 => {
            Ok(published.map(|published| port(published, *targets.start())).collect())
        }
        Some(_) => Err(PortError::Ranges(ports.to_owned())),
    }
}

/// Parses ports of a container: `80`, `53/udp`, `8000-8010/tcp`.
///
/// # Errors
/// A part of the text is invalid.
pub fn exposed(text: &str) -> Result<(RangeInclusive<u16>, Protocol), PortError> {
    let (ports, protocol) = split(text)?;
    let numbers = range(ports).ok_or_else(|| PortError::Target(ports.to_owned()))?;
    Ok((numbers, protocol))
}

fn split(text: &str) -> Result<(&str, Protocol), PortError> {
    let (ports, word) = text.split_once('/').unwrap_or((text, ""));
    Ok((ports, protocol(word)?))
}

fn targets(text: &str) -> Result<RangeInclusive<u16>, PortError> {
    match range(text) {
        Some(range) if *range.start() > 0 => Ok(range),
        _ if text.is_empty() => Err(PortError::Missing),
        _ => Err(PortError::Target(text.to_owned())),
    }
}

/// Parses a port number or a range such as `8000-8010`. Returns `None` for any other text.
pub fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
    (first <= last).then_some(first..=last)
}

/// Parses the address of a published port, also in brackets. Returns `None` for no text: all addresses. As in Docker,
/// `0.0.0.0` stands for those of IPv4, and `::` for those of IPv6.
///
/// # Errors
/// The text is not an IP address.
pub fn address(text: &str) -> Result<Option<IpAddr>, PortError> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse().map(Some).map_err(|_| PortError::Address(text.to_owned()))
}

/// Parses `tcp`, `udp` or `sctp` in any case. No text stands for TCP.
///
/// # Errors
/// The protocol is unknown.
pub fn protocol(text: &str) -> Result<Protocol, PortError> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(Protocol::Tcp);
    }
    let all = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
    let known = all.into_iter().find(|known| known.as_str().eq_ignore_ascii_case(text));
    known.ok_or_else(|| PortError::Protocol(text.to_owned()))
}

/// Parses `ingress` or `host` in any case. Returns `None` for any other text.
pub fn mode(text: &str) -> Option<PublishMode> {
    let all = [PublishMode::Ingress, PublishMode::Host];
    all.into_iter().find(|known| known.as_str().eq_ignore_ascii_case(text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let show = |port: &Port| {
            let ip = port.host_ip.map(|ip| format!("{ip} ")).unwrap_or_default();
            format!("{ip}{}->{}/{}", port.published, port.target, port.protocol.as_str())
        };
        publish(text).unwrap().iter().map(show).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn published_ports() {
        for (text, ports) in [
            ("80", "0->80/tcp"),
            (":80", "0->80/tcp"),
            ("0:80", "0->80/tcp"),
            ("8080:80", "8080->80/tcp"),
            ("8080 : 80", "8080->80/tcp"),
            ("53:53/udp", "53->53/udp"),
            ("53:53/UDP", "53->53/udp"),
            ("10.0.0.1:8080:80/sctp", "10.0.0.1 8080->80/sctp"),
            ("[fd00::1]:8080:80", "fd00::1 8080->80/tcp"),
            ("fd00::1:8080:80", "fd00::1 8080->80/tcp"),
            ("10.0.0.1::80", "10.0.0.1 0->80/tcp"),
            ("0.0.0.0:80:80", "0.0.0.0 80->80/tcp"),
            ("[::]:80:80", ":: 80->80/tcp"),
            (":8080:80", "8080->80/tcp"),
            ("::80", "0->80/tcp"),
            ("8000-8001:80-81", "8000->80/tcp, 8001->81/tcp"),
            ("80-81", "0->80/tcp, 0->81/tcp"),
            ("8000-8002:80", "8000->80/tcp, 8001->80/tcp, 8002->80/tcp"),
        ] {
            assert_eq!(shown(text), ports, "{text}");
        }
    }

    #[test]
    fn refusals_name_the_part() {
        let owned = str::to_owned;
        for (text, why) in [
            ("", PortError::Missing),
            ("8080:", PortError::Missing),
            ("x", PortError::Target(owned("x"))),
            ("0", PortError::Target(owned("0"))),
            ("81-80", PortError::Target(owned("81-80"))),
            ("8080:65536", PortError::Target(owned("65536"))),
            ("99999:80", PortError::Published(owned("99999"))),
            ("0-2:80", PortError::Published(owned("0-2"))),
            ("10.0.0.1:80", PortError::Published(owned("10.0.0.1"))),
            ("host:80:80", PortError::Address(owned("host"))),
            ("80/icmp", PortError::Protocol(owned("icmp"))),
            ("8000-8002:80-81", PortError::Ranges(owned("8000-8002:80-81"))),
        ] {
            assert_eq!(publish(text), Err(why), "{text}");
        }
    }

    #[test]
    fn ports_of_containers() {
        assert_eq!(exposed("8000-8001/UDP"), Ok((8000..=8001, Protocol::Udp)));
        assert_eq!(exposed("80"), Ok((80..=80, Protocol::Tcp)));
        for text in ["", "http", "9-8", "1/x", "80:80"] {
            assert!(exposed(text).is_err(), "{text}");
        }
        assert_eq!((mode("Host"), mode("mesh")), (Some(PublishMode::Host), None));
    }
}
