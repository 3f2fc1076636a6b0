//! Checks where the name of a domain leads, as an authority would: looks it up, and requests the answer to a challenge from
//! each of its addresses. This costs nothing, a refused order does.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use swarm_identity::digest::Digest;
use swarm_manager_acme::{caa, tls_alpn};
use swarm_manager_core::domain::certificate::{Reach, for_nodes};
use swarm_manager_core::store::View;
use swarm_proto::v1::DomainFinding;
use swarm_types::domain::{HTTP, HTTPS};
use swarm_types::node::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Time limit for the look-up, and for the answer of each address.
const PATIENCE: Duration = Duration::from_secs(5);
/// Most bytes of an answer that are read.
const LONGEST: u64 = 16 << 10;
/// Most addresses of nodes that a remedy names.
const SHOWN: usize = 3;

/// Result of a check.
pub(crate) struct Checked {
    pub(crate) reach: Reach,
    /// True if an authority can verify the name on port 443.
    pub(crate) by_tls: bool,
    pub(crate) findings: Vec<DomainFinding>,
}

/// Checks a name of a service. `token`: text that the nodes repeat in their answer.
pub(crate) async fn check(view: &View, name: &str, token: &str) -> Checked {
    // All names that a wildcard stands for lead to the same place.
    let host = name.strip_prefix('*').map_or(name.to_owned(), |parent| format!("{token}{parent}"));
    let nodes = nodes(view);
    let found = match timeout(PATIENCE, lookup_host((host.as_str(), HTTP))).await {
        Ok(found) => found.map(|addrs| addrs.map(|addr| addr.ip()).collect::<BTreeSet<IpAddr>>()),
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    };
    let addrs = match found {
        Ok(addrs) if !addrs.is_empty() => addrs,
        found => {
            let text = without_address(name, found.err(), &nodes);
            return Checked { reach: Reach::Nowhere, by_tls: false, findings: vec![finding(false, text)] };
        }
    };
    let expected = format!("{token}.{}", for_nodes(view).challenge_key);
    // Nodes answer so while no order is open for the name.
    let shown = Digest::of(format!("{host}.{}", for_nodes(view).challenge_key).as_bytes()).0;
    let calls = addrs.iter().map(|addr| {
        let node = node_at(view.nodes().map(|node| &**node), *addr);
        call(*addr, &host, (token, &expected), &shown, (&nodes, node))
    });
    let authority =
        view.cluster().and_then(|cluster| cluster.acme.as_ref()).map(|acme| acme.caa_names.as_slice());
    let (called, objection) =
        tokio::join!(join_all(calls), caa::objection(name, authority.unwrap_or_default()));
    let reach = match objection {
        Some(_) => Reach::Forbidden,
        None if called.iter().all(|called| called.by_http) => Reach::Here,
        None => Reach::Elsewhere,
    };
    let by_tls = reach != Reach::Forbidden && called.iter().all(|called| called.by_tls);
    let objection = objection.map(|text| finding(false, text));
    let findings = objection.into_iter().chain(called.into_iter().flat_map(|called| called.findings));
    Checked { reach, by_tls, findings: findings.collect() }
}

/// Describes a lookup that has found no address. Only an answer of DNS shows that there is none.
fn without_address(name: &str, error: Option<io::Error>, nodes: &str) -> String {
    // The standard library has only the text of `EAI_AGAIN`, as glibc or musl write it.
    let is_unanswered = |error: io::Error| {
        error.kind() == io::ErrorKind::TimedOut
            || ["Temporary failure", "Try again"].iter().any(|text| error.to_string().contains(text))
    };
    match error.is_some_and(is_unanswered) {
        true => format!(
            "DNS did not answer for {name}, so its address is unknown: check the resolvers of the managers"
        ),
        false => format!("{name} has no address in DNS: create an A record that points to {nodes}"),
    }
}

/// Checks a name that the authority verifies by DNS, wherever it leads.
pub(crate) async fn check_caa(view: &View, name: &str) -> Checked {
    let authority = view.cluster().and_then(|cluster| cluster.acme.as_ref());
    let objection = caa::objection(name, authority.map_or(&[][..], |acme| acme.caa_names.as_slice())).await;
    let reach = if objection.is_some() { Reach::Forbidden } else { Reach::Here };
    let findings = objection.map(|text| finding(false, text)).into_iter().collect();
    Checked { reach, by_tls: false, findings }
}

/// True if all addresses of a name show the digest by TLS.
pub(crate) async fn shows(name: &str, digest: &[u8; 32]) -> bool {
    let Ok(Ok(addrs)) = timeout(PATIENCE, lookup_host((name, HTTPS))).await else { return false };
    let calls = addrs.map(|addr| timeout(PATIENCE, tls_alpn::answers(addr, name, digest)));
    let answers = join_all(calls).await;
    !answers.is_empty() && answers.into_iter().all(|answer| matches!(answer, Ok(Ok(true))))
}

/// Result of calls to one address.
struct Called {
    /// True if the authority would get its answer on port 80.
    by_http: bool,
    /// The same for port 443.
    by_tls: bool,
    findings: Vec<DomainFinding>,
}

/// Calls both ports of an address. `shown`: digest that nodes show by TLS. `node`: name of the node with this address.
async fn call(
    addr: IpAddr,
    host: &str,
    (token, expected): (&str, &str),
    shown: &[u8; 32],
    (nodes, node): (&str, Option<String>),
) -> Called {
    let entry = if addr.is_ipv6() { "AAAA" } else { "A" };
    let hint = match addr.is_ipv6() {
        true => format!("remove the AAAA record, which CAs and browsers try first, or point it to {nodes}"),
        false => format!("point the A record to {nodes}"),
    };
    let (http, https) = tokio::join!(
        timeout(PATIENCE, answers((addr, HTTP).into(), host, token, expected)),
        timeout(PATIENCE, tls_alpn::answers((addr, HTTPS).into(), host, shown)),
    );
    let silent = |port: u16, why: &str| match &node {
        Some(node) => not_served(addr, port, why, node),
        None => format!("{addr}: port {port} is not responding ({why}): open it in the firewall, or {hint}"),
    };
    let by_tls = matches!(https, Ok(Ok(true)));
    let by_http = matches!(http, Ok(Ok(true)));
    let (is_here, text) = match http {
        Ok(Ok(true)) => (true, format!("{addr} ({entry}) is this cluster")),
        _ if by_tls => {
            let text = "is this cluster on port 443, but not on port 80, which redirects browsers to HTTPS";
            (true, format!("{addr} ({entry}) {text}"))
        }
        Ok(Ok(false)) => (false, format!("{addr}: another server responds on port {HTTP}: {hint}")),
        Ok(Err(e)) => (false, silent(HTTP, &e.to_string())),
        Err(_) => (false, silent(HTTP, "no response")),
    };
    let mut findings = vec![finding(is_here, text)];
    let closed = match https {
        Ok(Ok(_)) => None,
        Ok(Err(e)) => Some(e.to_string()),
        Err(_) => Some("no response".to_owned()),
    };
    findings.extend(closed.map(|why| finding(false, silent(HTTPS, &why))));
    Called { by_http, by_tls, findings }
}

/// Returns the name of the node with an address from the network.
fn node_at<'a>(mut nodes: impl Iterator<Item = &'a Node>, addr: IpAddr) -> Option<String> {
    let node = nodes.find(|node| !addr.is_loopback() && node.serves_addr(addr))?;
    Some(node.display_name().to_owned())
}

/// Returns the problem of a node whose port does not answer. For a moment after the first domain, that is none.
fn not_served(addr: IpAddr, port: u16, why: &str, node: &str) -> String {
    format!(
        "{addr}: node {node} is not responding on port {port} yet ({why}): if this persists, open the port \
         in the firewall, and see `swarmctl node inspect --pretty {node}`"
    )
}

/// Requests the answer to a challenge, as an authority does. Returns true if it is the expected one.
async fn answers(addr: SocketAddr, host: &str, token: &str, expected: &str) -> io::Result<bool> {
    let mut stream = TcpStream::connect(addr).await?;
    let request = format!(
        "GET /.well-known/acme-challenge/{token} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: swarmd\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(LONGEST).read_to_end(&mut answer).await?;
    // A proxy in front of the node may send it in chunks, with a length before and after it.
    Ok(String::from_utf8_lossy(&answer).contains(expected))
}

/// Returns the addresses of nodes, for texts.
fn nodes(view: &View) -> String {
    let addrs: BTreeSet<&str> =
        view.nodes().map(|node| node.status.addr.as_str()).filter(|addr| !addr.is_empty()).collect();
    match addrs.len() {
        0 => "the nodes of this cluster".into(),
        _ => addrs.into_iter().take(SHOWN).collect::<Vec<_>>().join(" or "),
    }
}

pub(crate) fn finding(good: bool, text: String) -> DomainFinding {
    DomainFinding { good, text }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn only_an_answer_shows_that_a_name_has_no_address() {
        let is_absent = |error| without_address("a.example", Some(error), "").contains("has no address");
        assert!(is_absent(io::Error::other("Name or service not known")));
        assert!(!is_absent(io::ErrorKind::TimedOut.into()));
        assert!(!is_absent(io::Error::other("Temporary failure in name resolution")));
    }

    #[test]
    fn a_silent_port_of_a_node_is_no_wrong_entry() {
        let mut node = Node::default();
        (node.status.addr, node.description.hostname) = ("192.0.2.7".into(), "m1".into());
        let found = |addr: &str| node_at([&node].into_iter(), addr.parse().unwrap());
        assert_eq!(found("192.0.2.7").as_deref(), Some("m1"));
        assert_eq!(found("192.0.2.8"), None);
        assert_eq!(found("127.0.0.1"), None, "every node has it");
        let text = not_served("192.0.2.7".parse().unwrap(), HTTP, "refused", "m1");
        assert!(text.contains("inspect --pretty m1") && !text.contains("A record"), "{text}");
    }

    #[tokio::test]
    async fn an_answer_is_that_of_this_cluster_or_of_another_server() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        for (content, is_here) in [
            ("content-length: 7\r\n\r\ntok.key", true),
            ("transfer-encoding: chunked\r\n\r\n7\r\ntok.key\r\n0\r\n\r\n", true),
            ("content-length: 9\r\n\r\ntok.other", false),
        ] {
            let served = async {
                let (mut client, _) = listener.accept().await.unwrap();
                let mut head = vec![0; 1000];
                let read = client.read(&mut head).await.unwrap();
                client.write_all(format!("HTTP/1.1 200 OK\r\n{content}").as_bytes()).await.unwrap();
                String::from_utf8(head[..read].to_vec()).unwrap()
            };
            let (answer, head) = tokio::join!(answers(addr, "a.example", "tok", "tok.key"), served);
            assert_eq!(answer.unwrap(), is_here, "{content}");
            assert!(
                head.starts_with("GET /.well-known/acme-challenge/tok HTTP/1.1\r\nHost: a.example\r\n"),
                "{head}"
            );
        }
    }
}
