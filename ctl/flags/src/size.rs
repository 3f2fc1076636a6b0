//! Parses sizes in bytes.

use swarm_types::text::size;

use super::decimal::refused;

/// Parses a size in bytes. A k is 1024 bytes.
pub fn parse(text: &str) -> Result<u64, String> {
    size::parse(text).map_err(|why| refused(text, why, "a size: use a value such as 64k, 512m or 1.5g"))
}
