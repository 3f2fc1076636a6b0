//! Splits the token of a login into a cookie and a mask, neither of which reveals anything about it.
//!
//! A browser sends its cookies to every port of a host. The page keeps the mask in the storage of its origin, which includes the port.

use ring::rand::{SecureRandom, SystemRandom};
use tonic::Status;

/// The two parts of a token, in hexadecimal digits.
pub(crate) struct Masked {
    pub(crate) cookie: String,
    pub(crate) mask: String,
}

impl Masked {
    pub(crate) fn new(token: &str) -> Result<Masked, Status> {
        let mut mask = vec![0; token.len()];
        SystemRandom::new()
            .fill(&mut mask)
            .map_err(|_| Status::internal("the system has no random numbers"))?;
        Ok(Masked { cookie: hex::encode(xor(token.as_bytes(), &mask)), mask: hex::encode(mask) })
    }
}

/// Returns the token; none if the parts cannot belong together.
pub(crate) fn token(cookie: &str, mask: &str) -> Option<String> {
    let (cookie, mask) = (hex::decode(cookie).ok()?, hex::decode(mask).ok()?);
    let token = (!mask.is_empty() && cookie.len() == mask.len()).then(|| xor(&cookie, &mask))?;
    String::from_utf8(token).ok()
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}
