//! Limits for each user or address, so that one of them cannot use up the server.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use tokio::time::Instant;

/// Period in which [`Attempts`] are counted.
const PERIOD: Duration = Duration::from_secs(60);
/// Most attempts to log in from one address in a period. A login with single sign-on takes two.
pub(crate) const MOST_ATTEMPTS: usize = 60;
/// Most addresses in a period.
const MOST_ADDRESSES: usize = 10_000;

/// Returns the client to which an address counts. One IPv6 client can choose any address of its /64.
pub(crate) fn client(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// Something of which each holder may have a limited number at a time.
#[derive(Default)]
pub(crate) struct Slots(Arc<Mutex<HashMap<String, usize>>>);

/// One of the [`Slots`], until it is dropped.
pub(crate) struct Slot {
    counts: Arc<Mutex<HashMap<String, usize>>>,
    holder: String,
}

impl Slots {
    /// Returns a slot unless the holder has `most`, or all holders together have `most_of_all`.
    pub(crate) fn take(&self, holder: &str, most: usize, most_of_all: usize) -> Option<Slot> {
        let mut counts = lock(&self.0);
        if counts.get(holder).is_some_and(|count| *count >= most)
            || counts.values().sum::<usize>() >= most_of_all
        {
            return None;
        }
        *counts.entry(holder.to_owned()).or_default() += 1;
        Some(Slot { counts: Arc::clone(&self.0), holder: holder.to_owned() })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        if let Some(count) = counts.remove(&self.holder).filter(|count| *count > 1) {
            counts.insert(std::mem::take(&mut self.holder), count - 1);
        }
    }
}

/// The attempts to log in since the beginning of the period, by client.
pub(crate) struct Attempts(Mutex<(Instant, HashMap<IpAddr, usize>)>);

impl Default for Attempts {
    fn default() -> Self {
        Attempts(Mutex::new((Instant::now(), HashMap::new())))
    }
}

impl Attempts {
    /// Counts an attempt. False if it is beyond the limit.
    pub(crate) fn admit(&self, address: IpAddr) -> bool {
        let (since, counts) = &mut *lock(&self.0);
        if since.elapsed() >= PERIOD {
            (*since, *counts) = (Instant::now(), HashMap::new());
        }
        if counts.len() >= MOST_ADDRESSES && !counts.contains_key(&client(address)) {
            return false;
        }
        let count = counts.entry(client(address)).or_default();
        *count += 1;
        *count <= MOST_ATTEMPTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_at_its_limit_leaves_slots_for_others() {
        let slots = Slots::default();
        let take = |holder| slots.take(holder, 2, 3);
        let (first, second) = (take("alice").unwrap(), take("alice").unwrap());
        assert!(take("alice").is_none());
        let other = take("bob").unwrap();
        assert!(take("carol").is_none(), "all are taken");
        drop(first);
        assert!(take("alice").is_some());
        drop((second, other));
        assert!(lock(&slots.0).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_count_for_a_subnet_and_a_minute() {
        let attempts = Attempts::default();
        let admit = |address: &str| attempts.admit(address.parse().unwrap());
        assert!((0..MOST_ATTEMPTS).all(|host| admit(&format!("2001:db8::{host:x}"))));
        assert!(!admit("2001:db8::ffff"));
        assert!(admit("2001:db8:0:1::1") && admit("192.0.2.1"));
        tokio::time::advance(PERIOD).await;
        assert!(admit("2001:db8::ffff"));
    }
}
