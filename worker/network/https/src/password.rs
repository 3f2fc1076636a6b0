//! Users of a domain: checks the passwords that browsers send (RFC 7617) against hashes of `htpasswd`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use md5::{Digest, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use ring::hmac::{self, HMAC_SHA256};
use ring::rand::SystemRandom;
use subtle::ConstantTimeEq;
use swarm_sys::lock;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;

/// Checks at the same time. A check takes a tenth of a second of a processor, by design.
const AT_ONCE: usize = 2;
/// Most passwords that wait for their check.
const QUEUE: usize = 64;
/// Most of them from one client, so that one that guesses does not keep out the others.
const QUEUE_OF_CLIENT: usize = 8;
/// Most pairs that are known to be right.
const MOST: usize = 10_000;
/// Time without a request after which a pair is checked again.
const KNOWN_FOR: Duration = Duration::from_secs(3600);
const APACHE: &str = "$apr1$";
/// Letters of the hashes of crypt(3), by their value.
const LETTERS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Keyed digest of a user with hash and password. The key is only in this process, so the digests reveal nothing.
type Pair = [u8; 32];

/// Answer to a request with or without a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The name and password are those of a user.
    Right,
    Wrong,
    /// Too many passwords wait for their check.
    Busy,
}

/// Checks passwords, and remembers those that were right: a page needs many requests.
#[derive(Debug)]
pub(crate) struct Passwords {
    key: hmac::Key,
    /// Pairs that are right, with the time of the last request.
    right: Mutex<BTreeMap<Pair, Instant>>,
    waiting: Mutex<BTreeMap<Pair, Waiting>>,
    checks: Arc<Semaphore>,
}

/// Requests that wait for the same check.
#[derive(Debug)]
struct Waiting {
    client: IpAddr,
    requests: usize,
    is_right: Arc<OnceCell<bool>>,
}

/// Place of a request in the queue, which it leaves when dropped.
struct Place<'a> {
    passwords: &'a Passwords,
    pair: Pair,
    is_right: Arc<OnceCell<bool>>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut waiting = lock(&self.passwords.waiting);
        if let Some(same) = waiting.get_mut(&self.pair) {
            same.requests -= 1;
            if same.requests == 0 {
                waiting.remove(&self.pair);
            }
        }
    }
}

impl Default for Passwords {
    fn default() -> Self {
        let key = hmac::Key::generate(HMAC_SHA256, &SystemRandom::new());
        Passwords {
            key: key.expect("the kernel has random numbers"),
            right: Mutex::default(),
            waiting: Mutex::default(),
            checks: Arc::new(Semaphore::new(AT_ONCE)),
        }
    }
}

impl Passwords {
    /// Checks if a request has the name and password of one of the users, each `NAME:HASH`.
    pub(crate) async fn check(&self, headers: &HeaderMap, users: &[String], client: IpAddr) -> Verdict {
        let Some((name, password)) = credentials(headers) else { return Verdict::Wrong };
        let named = |user: &&String| user.split_once(':').is_some_and(|(user, _)| user == name);
        let Some(user) = users.iter().find(named) else { return Verdict::Wrong };
        let tag = hmac::sign(&self.key, format!("{user}\n{password}").as_bytes());
        let Ok(pair) = Pair::try_from(tag.as_ref()) else { return Verdict::Wrong };
        if self.is_known(&pair) {
            return Verdict::Right;
        }
        let Some(place) = self.queue(pair, client) else { return Verdict::Busy };
        let hash = user.split_once(':').map_or(String::new(), |(_, hash)| hash.to_owned());
        let is_right = place.is_right.get_or_init(|| self.compare(password, hash)).await;
        if !*is_right {
            return Verdict::Wrong;
        }
        self.remember(pair);
        Verdict::Right
    }

    fn is_known(&self, pair: &Pair) -> bool {
        let mut right = lock(&self.right);
        let used = right.get_mut(pair).filter(|used| used.elapsed() < KNOWN_FOR);
        used.map(|used| *used = Instant::now()).is_some()
    }

    fn remember(&self, pair: Pair) {
        let mut right = lock(&self.right);
        if right.len() >= MOST {
            let oldest = right.iter().min_by_key(|(_, used)| **used).map(|(pair, _)| *pair);
            oldest.map(|pair| right.remove(&pair));
        }
        right.insert(pair, Instant::now());
    }

    /// Returns a place in the queue; none if it is full.
    fn queue(&self, pair: Pair, client: IpAddr) -> Option<Place<'_>> {
        let client = network(client);
        let mut waiting = lock(&self.waiting);
        let own = waiting.values().filter(|other| other.client == client).count();
        let is_full = waiting.len() >= QUEUE || own >= QUEUE_OF_CLIENT;
        if is_full && !waiting.contains_key(&pair) {
            return None;
        }
        let new = || Waiting { client, requests: 0, is_right: Arc::default() };
        let same = waiting.entry(pair).or_insert_with(new);
        same.requests += 1;
        Some(Place { passwords: self, pair, is_right: Arc::clone(&same.is_right) })
    }

    async fn compare(&self, password: String, hash: String) -> bool {
        let Ok(turn) = Arc::clone(&self.checks).acquire_owned().await else { return false };
        // The turn ends with the check, also if the client has left.
        let check = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            is_of(&password, &hash)
        });
        check.await.unwrap_or(false)
    }
}

/// Returns what counts as one client: an address, or the subnet that a host has in IPv6.
fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(addr) => Ipv6Addr::from_bits(addr.to_bits() & (u128::MAX << 64)).into(),
        addr @ IpAddr::V4(_) => addr,
    }
}

/// Returns the user that a request names. Only meaningful after [`Passwords::check`].
pub(crate) fn user(headers: &HeaderMap) -> Option<String> {
    credentials(headers).map(|(name, _)| name)
}

fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let text = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, code) = text.split_once(' ')?;
    let decoded = STANDARD.decode(code.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let text = String::from_utf8(decoded).ok()?;
    text.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()))
}

/// True if a hash is that of the password.
fn is_of(password: &str, hash: &str) -> bool {
    if let Some(rest) = hash.strip_prefix(APACHE) {
        let Some((salt, code)) = rest.split_once('$') else { return false };
        return is_same(apache(password.as_bytes(), salt.as_bytes()).as_bytes(), code.as_bytes());
    }
    if let Some(code) = hash.strip_prefix("{SHA}") {
        let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, password.as_bytes());
        return is_same(STANDARD.encode(digest).as_bytes(), code.as_bytes());
    }
    bcrypt::verify(password, hash).unwrap_or(false)
}

/// Compares without revealing by the time how much is the same.
fn is_same(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

/// Returns the hash that `htpasswd -m` makes: MD5 in a thousand rounds, as in crypt(3), with a sign of its own.
fn apache(password: &[u8], salt: &[u8]) -> String {
    let salt = &salt[..salt.len().min(8)];
    let once = Md5::new().chain_update(password).chain_update(salt).chain_update(password).finalize();
    let mut first = Md5::new().chain_update(password).chain_update(APACHE).chain_update(salt);
    for at in (0..password.len()).step_by(16) {
        first.update(&once[..(password.len() - at).min(16)]);
    }
    let mut bits = password.len();
    while bits > 0 {
        first.update(if bits & 1 == 1 { &[0][..] } else { &password[..1] });
        bits >>= 1;
    }
    let mut last = first.finalize();
    for round in 0..1000 {
        let mut next = Md5::new();
        next.update(if round % 2 == 1 { password } else { &last[..] });
        if round % 3 != 0 {
            next.update(salt);
        }
        if round % 7 != 0 {
            next.update(password);
        }
        next.update(if round % 2 == 1 { &last[..] } else { password });
        last = next.finalize();
    }
    let mut text = String::new();
    let mut write = |value: u32, letters: u32| {
        (0..letters).for_each(|at| text.push(LETTERS[(value >> (6 * at)) as usize & 63].into()));
    };
    for [a, b, c] in [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5]] {
        write(u32::from(last[a]) << 16 | u32::from(last[b]) << 8 | u32::from(last[c]), 4);
    }
    write(last[11].into(), 2);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const APR1: &str = "$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/";
    const BCRYPT: &str = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";
    const SHA: &str = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

    /// The hashes were made with OpenSSL and with the system's crypt(3).
    #[test]
    fn hashes_of_htpasswd() {
        assert!(is_of("longer than sixteen letters", "$apr1$xy$UqGDbS2YfIjwwj9rUMtNH/"));
        for hash in [APR1, BCRYPT, SHA] {
            assert!(is_of("secret", hash), "{hash}");
            assert!(!is_of("Secret", hash) && !is_of("", hash), "{hash}");
        }
        assert!(!is_of("secret", "secret") && !is_of("secret", "$apr1$x"));
    }

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn basic(text: &str) -> HeaderMap {
        let code = format!("Basic {}", STANDARD.encode(text));
        HeaderMap::from_iter([(AUTHORIZATION, code.parse().unwrap())])
    }

    #[tokio::test]
    async fn a_request_needs_the_password_of_a_user() {
        let (passwords, users) = (Passwords::default(), vec![format!("ann:{SHA}")]);
        let check = async |headers: HeaderMap| passwords.check(&headers, &users, CLIENT).await;
        for _ in 0..2 {
            assert_eq!(check(basic("ann:secret")).await, Verdict::Right);
            assert_eq!(check(basic("ann:other")).await, Verdict::Wrong);
            assert_eq!(check(basic("bob:secret")).await, Verdict::Wrong);
        }
        assert_eq!(check(basic("ann")).await, Verdict::Wrong);
        for text in ["Bearer x", "Basic !"] {
            let headers = HeaderMap::from_iter([(AUTHORIZATION, text.parse().unwrap())]);
            assert_eq!(check(headers).await, Verdict::Wrong, "{text}");
        }
        assert_eq!(check(HeaderMap::new()).await, Verdict::Wrong);
    }

    #[tokio::test]
    async fn a_client_that_guesses_keeps_out_only_itself() {
        let (passwords, users) = (Passwords::default(), vec![format!("ann:{SHA}")]);
        let check = |text: &str, last: u8| {
            let (headers, passwords, users) = (basic(text), &passwords, &users);
            async move { passwords.check(&headers, users, [10, 0, 0, last].into()).await }
        };
        assert_eq!(check("ann:secret", 1).await, Verdict::Right);
        // No check can begin.
        let turns = passwords.checks.acquire_many(2).await.unwrap();
        let mut guesses: Vec<_> = (0..10).map(|guess| Box::pin(check(&format!("ann:{guess}"), 1))).collect();
        let mut answers = Vec::new();
        for guess in &mut guesses {
            answers.push(poll_once(guess.as_mut()));
        }
        assert_eq!(answers, [[None; QUEUE_OF_CLIENT].as_slice(), &[Some(Verdict::Busy); 2]].concat());
        assert_eq!(check("ann:secret", 1).await, Verdict::Right, "the pair is known");
        let mut same = [Box::pin(check("ann:x", 2)), Box::pin(check("ann:x", 2))];
        assert!(same.iter_mut().all(|one| poll_once(one.as_mut()).is_none()));
        assert_eq!(
            lock(&passwords.waiting).len(),
            QUEUE_OF_CLIENT + 1,
            "requests with the same pair need one check"
        );
        drop(turns);
        // In the order of the queue: a check that is not awaited keeps its turn.
        guesses.truncate(QUEUE_OF_CLIENT);
        for guess in guesses {
            assert_eq!(guess.await, Verdict::Wrong);
        }
        for one in same {
            assert_eq!(one.await, Verdict::Wrong);
        }
        assert_eq!(lock(&passwords.waiting).len(), 0);
    }

    /// Polls once. Returns the answer if it is there.
    fn poll_once(future: std::pin::Pin<&mut impl Future<Output = Verdict>>) -> Option<Verdict> {
        match future.poll(&mut std::task::Context::from_waker(std::task::Waker::noop())) {
            std::task::Poll::Ready(verdict) => Some(verdict),
            std::task::Poll::Pending => None,
        }
    }

    #[test]
    fn clients_are_counted_by_address_or_subnet() {
        for (addr, counted) in [
            ("10.0.0.1", "10.0.0.1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("2001:db8:1:2:3::4", "2001:db8:1:2::"),
        ] {
            assert_eq!(network(addr.parse().unwrap()).to_string(), counted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pair_that_is_not_used_is_forgotten() {
        let passwords = Passwords::default();
        passwords.remember([1; 32]);
        tokio::time::advance(KNOWN_FOR - Duration::from_secs(1)).await;
        assert!(passwords.is_known(&[1; 32]));
        tokio::time::advance(KNOWN_FOR - Duration::from_secs(1)).await;
        assert!(passwords.is_known(&[1; 32]), "each request counts");
        tokio::time::advance(KNOWN_FOR).await;
        assert!(!passwords.is_known(&[1; 32]) && !passwords.is_known(&[2; 32]));
    }
}
