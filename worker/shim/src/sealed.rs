//! Opens files of the host that a container may get access to, through a separate mount on which they cannot
//! be changed.
//!
//! A container sees the process that is about to execute its program as `/proc/PID/exe`, and its input and
//! output as `/proc/PID/fd/0`. Both lead to the file itself, whatever the container's root contains. The
//! kernel refuses writes to a program only while it runs, and never refuses to change the mode of a device. A
//! mount that belongs to no mount namespace cannot be made writable again.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;

use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;

use crate::sys;

/// Opens a file of the host so that a container can use but not change it. A device can be opened for writing.
///
/// # Errors
/// The file does not exist, or this process may not mount.
pub fn open_sealed(path: &Path, access: OFlag) -> io::Result<File> {
    let tree = sys::open_tree(path, false)?;
    sys::make_tree_read_only(tree.as_fd(), false)?;
    let again = format!("/proc/self/fd/{}", tree.as_raw_fd());
    Ok(open(again.as_str(), access | OFlag::O_CLOEXEC, Mode::empty())?.into())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Tries the access of a container that has found the file at `/proc/PID/exe` and waits until no process runs it.
    #[test]
    #[ignore = "needs root"]
    fn nothing_that_leads_to_it_can_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "program").unwrap();
        let sealed = open_sealed(file.path(), OFlag::O_RDONLY).unwrap();
        let again = format!("/proc/self/fd/{}", sealed.as_raw_fd());
        assert_eq!(fs::read_to_string(&again).unwrap(), "program");
        for refused in [fs::write(&again, ""), fs::set_permissions(&again, Permissions::from_mode(0o777))] {
            assert_eq!(refused.unwrap_err().raw_os_error(), Some(libc::EROFS));
        }
        let null = open_sealed(Path::new("/dev/null"), OFlag::O_RDWR).unwrap();
        assert!(io::Write::write_all(&mut &null, b"x").is_ok());
        assert!(null.set_permissions(Permissions::from_mode(0o666)).is_err());
    }
}
