//! Questions to name servers (RFC 1035).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use swarm_sys::resolv_conf;
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// Configuration of the resolvers of this machine.
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Time limit for the answer of one server, as in libc.
const PATIENCE: Duration = Duration::from_secs(5);
/// Longest answer over UDP that is accepted.
const LONGEST: u16 = 1232;

/// Returns the resolvers of this machine.
pub(crate) async fn resolvers() -> Vec<SocketAddr> {
    resolv_conf::servers(&tokio::fs::read_to_string(RESOLV_CONF).await.unwrap_or_default(), 53)
}

/// Returns the entries at one name from the first server that answers; none if no server does.
pub(crate) async fn look_up(servers: &[SocketAddr], place: &str, kind: RecordType) -> Option<Vec<RData>> {
    for server in servers {
        if let Ok(Ok(entries)) = timeout(PATIENCE, query(*server, place, kind)).await {
            return Some(entries);
        }
    }
    None
}

async fn query(server: SocketAddr, place: &str, kind: RecordType) -> io::Result<Vec<RData>> {
    let name = Name::from_ascii(format!("{}.", place.trim_end_matches('.'))).map_err(io::Error::other)?;
    // The connected socket has a random port of its own, and the authority reads the entries itself.
    let mut message = Message::new(0, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name, kind));
    let mut edns = Edns::new();
    edns.set_max_payload(LONGEST);
    message.set_edns(edns);
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    // A connected socket receives nothing from other addresses.
    socket.connect(server).await?;
    socket.send(&message.to_vec().map_err(io::Error::other)?).await?;
    let mut answer = vec![0; LONGEST.into()];
    let length = socket.recv(&mut answer).await?;
    let answer = Message::from_vec(&answer[..length]).map_err(io::Error::other)?;
    Ok(answer.answers.into_iter().map(|record| record.data).collect())
}

#[cfg(test)]
pub(crate) mod tests {
    use hickory_proto::rr::Record;

    use super::*;

    /// Answers one question with an entry.
    pub(crate) async fn answer_with(server: &UdpSocket, entry: RData) {
        let mut bytes = [0; 512];
        let (length, client) = server.recv_from(&mut bytes).await.unwrap();
        let asked = Message::from_vec(&bytes[..length]).unwrap();
        let mut answer = Message::new(asked.metadata.id, MessageType::Response, OpCode::Query);
        answer.answers.push(Record::from_rdata(Name::from_ascii("a.example.").unwrap(), 60, entry));
        server.send_to(&answer.to_vec().unwrap(), client).await.unwrap();
    }
}
