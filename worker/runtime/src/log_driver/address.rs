//! [`Addresses`]: the addresses of a collector's name, which stay usable while the name servers are slow or down.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::timeout;

/// Time limit of a lookup. The C library waits 5 s for each silent name server, and tries each twice.
const LIMIT: Duration = Duration::from_secs(60);
/// Time after which the last addresses are used, while the lookup continues.
const PATIENCE: Duration = Duration::from_millis(500);

type Lookup = BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

#[derive(Default)]
pub(super) struct Addresses {
    last: Vec<SocketAddr>,
    /// A lookup that was too slow for the last connection.
    pending: Option<Lookup>,
}

impl Addresses {
    /// Returns the addresses for a new connection.
    pub(super) async fn of(&mut self, host: &str, port: u16) -> io::Result<&[SocketAddr]> {
        let name = (host.to_owned(), port);
        let lookup = async move { tokio::net::lookup_host(name).await.map(Vec::from_iter) };
        self.refresh(lookup.boxed()).await.map_err(|e| io::Error::other(format!("look up {host}: {e}")))
    }

    async fn refresh(&mut self, new: Lookup) -> io::Result<&[SocketAddr]> {
        // The result of a lookup that has ended meanwhile may be old.
        if let Some(result) = self.pending.as_mut().and_then(FutureExt::now_or_never) {
            let _failed = self.finish(result);
        }
        let limit = if self.last.is_empty() { LIMIT } else { PATIENCE };
        let found = match timeout(limit, self.pending.get_or_insert(new)).await {
            Ok(result) => self.finish(result),
            Err(_) => Err(io::Error::other("the name servers do not respond")),
        };
        match found {
            Err(error) if self.last.is_empty() => Err(error),
            Ok(()) | Err(_) => Ok(&self.last),
        }
    }

    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) -> io::Result<()> {
        self.pending = None;
        self.last = result?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Returns the port of the address, and the seconds until it is there. The lookup takes `seconds`, and fails for the port 0.
    async fn port(addresses: &mut Addresses, seconds: u64, port: u16) -> (Option<u16>, u64) {
        let (began, delay) = (Instant::now(), sleep(Duration::from_secs(seconds)));
        let found = (port != 0).then(|| vec![SocketAddr::from(([127, 0, 0, 1], port))]);
        let lookup = delay.map(|()| found.ok_or_else(|| io::Error::other("no such name")));
        let found = addresses.refresh(lookup.boxed()).await.ok().map(|all| all[0].port());
        (found, began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_connection_waits_for_a_slow_lookup() {
        let addresses = &mut Addresses::default();
        assert_eq!(port(addresses, 0, 0).await, (None, 0));
        assert_eq!(port(addresses, 20, 1).await, (Some(1), 20));
        assert_eq!(port(addresses, 0, 0).await, (Some(1), 0));
        assert_eq!(port(addresses, 20, 2).await, (Some(1), 0));
        sleep(Duration::from_secs(20)).await;
        assert_eq!(port(addresses, 20, 2).await, (Some(2), 0), "the collector has moved");
        sleep(Duration::from_secs(20)).await;
        assert_eq!(port(addresses, 0, 3).await, (Some(3), 0));
    }
}
