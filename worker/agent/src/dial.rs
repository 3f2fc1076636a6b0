//! [`Dialer`]: interface for connections to managers. The crate `node` implements it with mutual TLS.

use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use swarm_proto::Traffic;
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::session::SessionError;

/// Timeout for a connection to a manager.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before another manager is dialled in parallel, because a host without power does not even refuse a
/// connection. If several managers are down, waiting for each in turn would take so long that this node
/// itself would be marked as down.
pub(crate) const HEAD_START: Duration = Duration::from_millis(250);
/// Timeout in a large cluster. Thousands of nodes wait for a new leader there, and each abandoned attempt adds to its load.
const LARGE_DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens connections to managers.
pub trait Dialer: Send + Sync + 'static {
    /// Connects to the manager at `addr` (`host:port`), with mutual authentication. The agent drops the
    /// future after its timeout.
    fn dial(&self, addr: String, traffic: Traffic) -> BoxFuture<'_, Result<Channel, DialError>>;

    /// Connects to `node` at `addr` (`host:port`), manager or worker, with mutual authentication, to read layers.
    fn dial_node(&self, node: NodeId, _addr: String) -> BoxFuture<'_, Result<Channel, DialError>> {
        let refused = DialError::Failed(format!("this node only connects to managers, not to node {node}"));
        Box::pin(std::future::ready(Err(refused)))
    }

    /// Returns a dialer that takes every address literally, if this one leads the node's own advertised address to this host.
    fn without_detour(&self) -> Option<std::sync::Arc<dyn Dialer>> {
        None
    }

    /// Returns the end of the certificate with which this node authenticates; zero if there is none.
    fn certificate_end(&self) -> Timestamp {
        Timestamp::ZERO
    }

    /// Returns the time from the issue of that certificate to its end; zero if there is none.
    fn certificate_life(&self) -> Duration {
        Duration::ZERO
    }
}

/// Error of a connection attempt to a manager.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The manager is unreachable or failed to authenticate; the text contains all causes.
    #[error("{0}")]
    Failed(String),
    /// The node is no longer a manager, and named one that is (`host:port`).
    #[error("the node is no longer a manager; use {0}")]
    Elsewhere(String),
}

/// Dials a manager, then the others one after the other until one answers. Returns the first connection.
///
/// # Errors
/// Returns the first failure if no manager answers, or [`DialError::Elsewhere`] as soon as a former manager
/// names a current one.
pub(crate) async fn first_to_answer(
    dialer: &dyn Dialer,
    first: &str,
    (head_start, others): (Duration, Vec<String>),
    is_large: bool,
) -> Result<(String, Channel), SessionError> {
    let (limit, head_start, traffic) = match is_large {
        true => (LARGE_DIAL_TIMEOUT, LARGE_DIAL_TIMEOUT / 2, Traffic::LargeSession),
        false => (DIAL_TIMEOUT, head_start, Traffic::Calls),
    };
    let dial = |addr: String| async {
        let answer = timeout(limit, dialer.dial(addr.clone(), traffic)).await;
        (addr, answer)
    };
    let mut dialled = FuturesUnordered::from_iter([dial(first.to_owned())]);
    let mut others = others.into_iter();
    let mut failure = None;
    loop {
        let patience = if others.len() == 0 { limit } else { head_start };
        let failed = match timeout(patience, dialled.next()).await {
            Ok(Some((addr, Ok(Ok(channel))))) => return Ok((addr, channel)),
            Ok(Some((addr, Ok(Err(source @ DialError::Elsewhere(_)))))) => {
                return Err(SessionError::Dial { addr, source });
            }
            Ok(Some((addr, Ok(Err(source))))) => Some(SessionError::Dial { addr, source }),
            Ok(Some((addr, Err(_)))) => Some(SessionError::DialTimeout(addr)),
            Ok(None) | Err(_) => None,
        };
        failure = failure.or(failed);
        match others.next() {
            Some(addr) => dialled.push(dial(addr)),
            None if dialled.is_empty() => {
                return Err(failure.unwrap_or_else(|| SessionError::DialTimeout(first.to_owned())));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::transport::Endpoint;

    /// `dead…` never answers, `no…` refuses, all others take connections.
    struct Managers;

    impl Dialer for Managers {
        fn dial(&self, addr: String, _: Traffic) -> BoxFuture<'_, Result<Channel, DialError>> {
            Box::pin(async move {
                match addr.as_str() {
                    dead if dead.starts_with("dead") => std::future::pending().await,
                    no if no.starts_with("no") => Err(DialError::Failed("refused".into())),
                    _ => Ok(Endpoint::from_static("http://[::1]:1").connect_lazy()),
                }
            })
        }
    }

    async fn found(first: &str, others: &[&str]) -> (Result<String, String>, Duration) {
        let began = tokio::time::Instant::now();
        let others = others.iter().map(ToString::to_string).collect();
        let found = first_to_answer(&Managers, first, (HEAD_START, others), false).await;
        (found.map(|(addr, _)| addr).map_err(|e| e.to_string()), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn the_dead_are_not_waited_for() {
        assert_eq!(found("a", &["b"]).await, (Ok("a".into()), Duration::ZERO));
        assert_eq!(found("no", &["b"]).await, (Ok("b".into()), Duration::ZERO));
        assert_eq!(found("dead", &["dead2", "no", "b"]).await, (Ok("b".into()), HEAD_START * 2));
        let (refused, took) = found("dead", &["no"]).await;
        assert!(refused.unwrap_err().contains("refused") && took <= DIAL_TIMEOUT, "{took:?}");
        let (silent, took) = found("dead", &["dead2"]).await;
        assert!(silent.unwrap_err().contains("timed out") && took <= DIAL_TIMEOUT + HEAD_START, "{took:?}");
    }
}
