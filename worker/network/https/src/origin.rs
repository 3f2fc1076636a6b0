//! The client of a request, also if it comes through a balancer that the administrator trusts (`--trust-proxy`).

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue, InvalidHeaderValue};
use swarm_types::domain::trusted_proxy::{self, Sends, TrustedProxy};
use swarm_types::domain::{HTTP, HTTPS};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Other end of a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    /// Its address, or the one in the header of the PROXY protocol.
    pub(crate) addr: IpAddr,
    /// True if that header came from a balancer without `sends=`, so that a client may have written it.
    pub(crate) is_guessed: bool,
}

/// Client of a request.
#[derive(Debug, Clone)]
pub(crate) struct Origin {
    /// Address of the client.
    pub(crate) client: IpAddr,
    /// False if that address is a balancer's, or one that a client may have written.
    pub(crate) is_certain: bool,
    /// Addresses of the client and of the balancers, for `X-Forwarded-For`; none: the client is the peer.
    all: Option<String>,
    /// True if the client uses HTTPS.
    pub(crate) is_https: bool,
    /// Host that a trusted balancer names; none: that of the request.
    pub(crate) host: Option<HeaderValue>,
    /// Port that a trusted balancer names.
    port: Option<u16>,
    /// Path that a trusted balancer has removed from the request.
    prefix: Option<HeaderValue>,
}

impl Origin {
    /// Returns the client of a request that came from the address `peer`.
    pub(crate) fn of(headers: &HeaderMap, peer: IpAddr, is_https: bool, trusted: &[TrustedProxy]) -> Origin {
        let peer = peer.to_canonical();
        let balancer = trusted_proxy::find(trusted, peer);
        let Some(balancer) = balancer.filter(|balancer| balancer.sends != Some(Sends::ProxyProtocol)) else {
            return Origin {
                client: peer,
                is_certain: balancer.is_none(),
                all: None,
                is_https,
                host: None,
                port: None,
                prefix: None,
            };
        };
        // Balancers that add to the list pass on an `X-Real-IP` of the client.
        let list = if balancer.sends.is_some() || headers.contains_key(FORWARDED_FOR) {
            FORWARDED_FOR
        } else {
            REAL_IP
        };
        let texts = headers.get_all(list).iter().flat_map(|value| value.as_bytes().split(|b| *b == b','));
        // A client can send any text too. Only addresses that a trusted balancer has added count: the last ones.
        let (mut real, mut sender, mut is_guessed) = (Vec::new(), Some(balancer), false);
        for named in texts.rev().map_while(addr) {
            let Some(by) = sender.filter(|by| by.sends != Some(Sends::ProxyProtocol)) else { break };
            is_guessed |= by.sends.is_none();
            real.push(named);
            sender = trusted_proxy::find(trusted, named);
        }
        let all: Vec<String> = real.iter().rev().chain([&peer]).map(ToString::to_string).collect();
        // Of several balancers that each add theirs, the first one has the client's.
        let protos = headers.get(FORWARDED_PROTO).map(HeaderValue::as_bytes);
        let first = protos.and_then(|protos| protos.split(|b| *b == b',').next());
        let is_https = match first.map(<[u8]>::trim_ascii) {
            Some(proto) if proto.eq_ignore_ascii_case(b"https") => true,
            Some(proto) if proto.eq_ignore_ascii_case(b"http") => false,
            _ => is_https,
        };
        Origin {
            client: real.last().copied().unwrap_or(peer),
            is_certain: sender.is_none() && !is_guessed,
            all: Some(all.join(", ")),
            is_https,
            host: headers.get(FORWARDED_HOST).cloned(),
            port: headers.get(FORWARDED_PORT).and_then(|port| port.to_str().ok()?.parse().ok()),
            prefix: headers.get(FORWARDED_PREFIX).cloned(),
        }
    }

    /// Sets the headers that describe the client for a task. `host`: that of the request.
    pub(crate) fn describe(
        &self,
        host: &HeaderValue,
        headers: &mut HeaderMap,
    ) -> Result<(), InvalidHeaderValue> {
        let host = self.host.as_ref().unwrap_or(host);
        let (proto, usual_port) = if self.is_https { ("https", HTTPS) } else { ("http", HTTP) };
        let port = self.port.or_else(|| host.to_str().ok()?.rsplit_once(':')?.1.parse().ok());
        let client = HeaderValue::try_from(self.client.to_string())?;
        let all = self.all.as_deref().map_or_else(|| Ok(client.clone()), HeaderValue::from_str)?;
        headers.insert(FORWARDED_FOR, all);
        headers.insert(REAL_IP, client);
        headers.insert(FORWARDED_PROTO, HeaderValue::from_static(proto));
        headers.insert(FORWARDED_HOST, host.clone());
        headers.insert(FORWARDED_PORT, port.unwrap_or(usual_port).into());
        if let Some(prefix) = &self.prefix {
            headers.insert(FORWARDED_PREFIX, prefix.clone());
        }
        Ok(())
    }
}

/// Parses an address, which some balancers write with a port.
fn addr(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?.trim();
    let bare = text.parse().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|addr| addr.ip()));
    bare.map(|addr: IpAddr| addr.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_protocol_of_a_list_is_that_of_the_client() {
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        for (sent, is_https) in [("https,http", true), ("HTTPS , http", true), ("http, https", false)] {
            let mut headers = HeaderMap::new();
            headers.insert(FORWARDED_PROTO, HeaderValue::from_static(sent));
            assert_eq!(
                Origin::of(&headers, [10, 0, 0, 1].into(), false, &trusted).is_https,
                is_https,
                "{sent}"
            );
        }
    }

    #[test]
    fn only_trusted_balancers_name_the_client() {
        let trusted = ["10.0.0.0/8".parse().unwrap(), "fd00::/8".parse().unwrap()];
        let origin = |peer: &str, sent: &[&str]| {
            let mut headers = HeaderMap::new();
            for text in sent {
                headers.append(FORWARDED_FOR, HeaderValue::from_bytes(text.as_bytes()).unwrap());
            }
            headers.insert(FORWARDED_PROTO, "https".parse().unwrap());
            let origin = Origin::of(&headers, peer.parse().unwrap(), false, &trusted);
            (origin.client.to_string(), origin.all.unwrap_or(origin.client.to_string()), origin.is_https)
        };
        let is = |client: &str, all: &str, is_https| (client.to_owned(), all.to_owned(), is_https);
        assert_eq!(origin("1.2.3.4", &["9.9.9.9"]), is("1.2.3.4", "1.2.3.4", false));
        assert_eq!(origin("::ffff:10.0.0.1", &["9.9.9.9"]), is("9.9.9.9", "9.9.9.9, 10.0.0.1", true));
        assert_eq!(origin("10.0.0.1", &[]), is("10.0.0.1", "10.0.0.1", true));
        assert_eq!(
            origin("10.0.0.1", &["6.6.6.6, 9.9.9.9:4000", "10.0.0.2"]),
            is("9.9.9.9", "9.9.9.9, 10.0.0.2, 10.0.0.1", true),
            "the first one was sent by the client"
        );
        for junk in ["junk, 9.9.9.9", "\u{fc}, 9.9.9.9", ", 9.9.9.9"] {
            let found = origin("10.0.0.1", &[junk]);
            assert_eq!(found, is("9.9.9.9", "9.9.9.9, 10.0.0.1", true), "a client cannot hide: {junk}");
        }
        assert_eq!(origin("10.0.0.1", &["9.9.9.9, junk"]), is("10.0.0.1", "10.0.0.1", true));
    }
}
