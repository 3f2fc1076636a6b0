//! Proves to an authority that names are the cluster's (RFC 8555, section 8).

use std::time::Duration;

use instant_acme::{
    AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, Order, RetryPolicy,
};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::dns::Entry;

/// Programs that set entries in DNS are called one after the other: many of them replace the entry of another name.
static DNS: Mutex<()> = Mutex::const_new(());

/// Longest time for which an entry in DNS stays while the authority has not checked it.
const CHECKED_WITHIN: Duration = Duration::from_secs(600);
/// Shortest pause after the authority has not finished, or has not answered.
const PAUSE: Duration = Duration::from_secs(2);

/// Way in which an authority verifies a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method<'a> {
    /// By HTTP (http-01). Every node answers.
    Http,
    /// By TLS (tls-alpn-01). Every node has received the challenge.
    Tls,
    /// By DNS (dns-01): the program or service of the user, as in [`dns_hook`](swarm_types::domain::acme::dns_hook).
    Dns(&'a str),
}

/// Proves that the names of an order are the cluster's, and waits until the authority has verified them.
pub(crate) async fn prove(order: &mut Order, method: Method<'_>) -> Result<(), Error> {
    let Method::Dns(hook) = method else {
        request_checks(order, method, &mut Vec::new()).await?;
        return order.poll_ready(&RetryPolicy::new()).await.map(drop);
    };
    let _turn = DNS.lock().await;
    let mut entries = Vec::new();
    let mut proved = request_checks(order, Method::Dns(hook), &mut entries).await;
    if proved.is_ok() {
        proved = until_checked(order).await;
    }
    for entry in entries {
        entry.remove().await;
    }
    proved
}

/// Waits until the checks of an order have succeeded or failed. Entries in DNS must stay until then (RFC 8555, section 8.4).
async fn until_checked(order: &mut Order) -> Result<(), Error> {
    let end = Instant::now() + CHECKED_WITHIN;
    loop {
        let Err(error) = order.poll_ready(&RetryPolicy::new()).await else { return Ok(()) };
        match pause_after(&error, end.saturating_duration_since(Instant::now())) {
            Some(pause) => sleep(pause).await,
            None => return Err(error),
        }
    }
}

/// Returns the pause until an order is read again; none if the error is final, or no time is left.
fn pause_after(error: &Error, left: Duration) -> Option<Duration> {
    let pause = match error {
        Error::Timeout(Some(until)) => until.saturating_duration_since(std::time::Instant::now()).max(PAUSE),
        Error::Timeout(None) | Error::Other(_) | Error::Json(_) => PAUSE,
        _ => return None,
    };
    (!left.is_zero()).then_some(pause.min(left))
}

/// Requests the checks of an order's names. Adds the entries that it has set in DNS.
async fn request_checks(
    order: &mut Order,
    method: Method<'_>,
    entries: &mut Vec<Entry>,
) -> Result<(), Error> {
    let (kind, missing) = match method {
        Method::Http => (ChallengeType::Http01, "an HTTP challenge"),
        Method::Tls => (ChallengeType::TlsAlpn01, "a TLS challenge"),
        Method::Dns(_) => (ChallengeType::Dns01, "a DNS challenge"),
    };
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let mut challenge = authorization.challenge(kind.clone()).ok_or(Error::Str(missing))?;
        // A check that an earlier attempt has requested needs its entry too.
        if !matches!(challenge.status, ChallengeStatus::Pending | ChallengeStatus::Processing) {
            continue;
        }
        if let (Method::Dns(hook), Identifier::Dns(domain)) = (method, challenge.identifier().identifier) {
            let value = challenge.key_authorization().dns_value();
            entries.push(Entry::set(hook, domain, value).await.map_err(|e| Error::Other(Box::new(e)))?);
        }
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_stay_while_the_authority_may_still_check_them() {
        let minute = Duration::from_secs(60);
        assert_eq!(pause_after(&Error::Timeout(None), minute), Some(PAUSE));
        assert_eq!(pause_after(&Error::Other("connection refused".into()), minute), Some(PAUSE));
        let later = Error::Timeout(Some(std::time::Instant::now() + minute * 60));
        assert_eq!(pause_after(&later, minute), Some(minute), "Retry-After does not extend the limit");
        assert_eq!(pause_after(&Error::Timeout(None), Duration::ZERO), None);
        let refused = serde_json::from_str(r#"{"type": "urn:ietf:params:acme:error:dns"}"#).unwrap();
        assert_eq!(pause_after(&Error::Api(refused), minute), None);
    }
}
