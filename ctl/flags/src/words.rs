//! Splits a command into words.

/// Splits `text` like Docker does, without expanding anything.
pub(crate) fn split(text: &str) -> Result<Vec<String>, String> {
    swarm_types::text::words::split(text).map_err(|why| format!("`{text}` {why}"))
}
