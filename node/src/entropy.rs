//! The only module that reads seeds, and keys of the tunnel, from the system's random generator.

use ring::rand::{SecureRandom, SystemRandom};
use swarm_types::id::Seed;

/// Error: the system's random generator failed.
#[derive(Debug, thiserror::Error)]
#[error("read a random seed from the system")]
pub(crate) struct NoEntropy;

/// Returns a new seed.
pub(crate) fn seed() -> Result<Seed, NoEntropy> {
    let mut bytes = [0; 8];
    SystemRandom::new().fill(&mut bytes).map_err(|_| NoEntropy)?;
    Ok(Seed(u64::from_be_bytes(bytes)))
}

/// Fills `octets` with random bytes that are suitable for keys.
pub(crate) fn fill(octets: &mut [u8; 32]) -> std::io::Result<()> {
    SystemRandom::new().fill(octets).map_err(|_| std::io::Error::other(NoEntropy))
}
