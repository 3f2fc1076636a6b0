//! Free space on the disk with the files of builds.

use std::path::Path;

use nix::sys::statvfs::statvfs;

/// Share of the disk, in percent, that kept contexts leave free.
const ROOM_PERCENT: u64 = 5;
/// Free space in bytes below which programs fail to write.
const FULL_BYTES: u64 = 1 << 20;

/// Returns the free space and the size of the disk in bytes. None if the path cannot be read.
fn space(path: &Path) -> Option<(u64, u64)> {
    let disk = statvfs(path).ok()?;
    let block = disk.fragment_size();
    Some((disk.blocks_available().saturating_mul(block), disk.blocks().saturating_mul(block)))
}

fn leaves_room((free, size): (u64, u64)) -> bool {
    free >= size / 100 * ROOM_PERCENT
}

/// True if the disk has room for files that only make later builds faster.
pub(super) fn has_room(path: &Path) -> bool {
    space(path).is_some_and(leaves_room)
}

pub(super) fn is_full(path: &Path) -> bool {
    space(path).is_some_and(|(free, _)| free < FULL_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_the_disk_stays_free() {
        let gib = 1 << 30;
        assert!(leaves_room((6 * gib, 100 * gib)) && !leaves_room((4 * gib, 100 * gib)));
        // A file system without files has no free space.
        assert!(is_full(Path::new("/proc")) && !is_full(Path::new("/nothing")));
    }
}
