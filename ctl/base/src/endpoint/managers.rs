//! Keeps the addresses in a context current, so that it outlives the managers with which it was made.

use std::net::SocketAddr;

use super::{Context, Contexts, local_cluster};
use crate::error::Outcome;

impl Context {
    /// Returns all addresses in the order in which they are tried, separated by commas.
    pub(super) fn addresses(&self) -> String {
        let own = self.own_addresses();
        let learned = self.managers.iter().filter(|url| !own.contains(url)).cloned();
        own.iter().cloned().chain(learned).collect::<Vec<_>>().join(",")
    }

    fn own_addresses(&self) -> Vec<String> {
        self.endpoint.split(',').map(|url| url.trim().to_owned()).collect()
    }

    /// Returns the context for these managers. A manager that has left is removed from the endpoint too. Other addresses there
    /// stay, such as a name or a load balancer.
    fn with_managers(&self, addrs: &[String]) -> Context {
        let mut own = self.own_addresses();
        let mut managers: Vec<String> = addrs.iter().map(|addr| format!("tcp://{addr}")).collect();
        managers.sort();
        // Behind a forwarded port, the managers' own addresses may be those of other machines.
        if own.iter().all(|url| is_loopback(url)) {
            managers.retain(|url| is_loopback(url));
        }
        if managers.is_empty() {
            return self.clone();
        }
        own.retain(|url| managers.contains(url) || !self.managers.contains(url));
        let endpoint = if own.is_empty() { managers.join(",") } else { own.join(",") };
        Context { endpoint, managers, ..self.clone() }
    }
}

fn is_loopback(url: &str) -> bool {
    let addr = url.trim_start_matches("tcp://");
    addr.starts_with("localhost")
        || addr.starts_with("127.")
        || addr.parse().is_ok_and(|addr: SocketAddr| addr.ip().is_loopback())
}

impl Contexts {
    /// Stores the addresses of the managers in a context, if they have changed.
    pub(crate) fn learn(&self, name: &str, addrs: &[String]) -> Outcome {
        let stored = self.read(name)?;
        let mut context = stored.with_managers(addrs);
        if context == stored {
            return Ok(());
        }
        context.local_cluster =
            stored.local_cluster.or_else(|| context.managers.iter().find_map(|url| local_cluster(url)));
        self.write(context, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the addresses of a context after it has seen each of these sets of managers.
    fn after(endpoint: &str, seen: &[&str]) -> String {
        let first = Context { endpoint: endpoint.into(), ..Context::default() };
        let learn = |context: Context, addrs: &&str| {
            context.with_managers(&Vec::from_iter(addrs.split_whitespace().map(str::to_owned)))
        };
        seen.iter().fold(first, learn).addresses().replace("tcp://", "")
    }

    #[test]
    fn managers_come_and_go_and_other_addresses_stay() {
        assert_eq!(after("tcp://b:1", &["c:1 b:1 a:1"]), "b:1,a:1,c:1");
        assert_eq!(after("tcp://a:1", &["a:1 b:1", "b:1 c:1"]), "b:1,c:1");
        assert_eq!(after("tcp://balancer:1", &["a:1 b:1", "c:1"]), "balancer:1,c:1");
        assert_eq!(after("tcp://a:1", &["a:1 b:1", ""]), "a:1,b:1");
        assert_eq!(after("tcp://127.0.0.1:1", &["192.0.2.1:1"]), "127.0.0.1:1");
    }
}
