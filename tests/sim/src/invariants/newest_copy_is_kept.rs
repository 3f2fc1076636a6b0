//! The cluster never deletes the last surviving copy of a write, except of one that a failover has already reported as lost.

use crate::reach;
use crate::sim::contents::{Contents, Writes};

/// Checks the contents of a copy that was just deleted.
///
/// # Errors
/// Names the newest write that it had.
pub fn check(contents: &Contents, deleted: &Writes) -> Result<(), String> {
    // A copy with a write also has the earlier ones that still count.
    let Some(newest) = deleted.iter().rfind(|number| !contents.lost.contains(number)) else { return Ok(()) };
    reach::met();
    let is_kept = contents.hosts.values().any(|copies| copies.all().any(|writes| writes.contains(newest)));
    if is_kept { Ok(()) } else { Err(format!("it was the last copy of write {newest}")) }
}
