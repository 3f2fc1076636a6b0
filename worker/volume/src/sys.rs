//! System calls of this crate that have no safe wrapper.
#![allow(unsafe_code)]

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

fn descriptor(result: libc::c_long) -> io::Result<OwnedFd> {
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    let fd = i32::try_from(result).expect("a descriptor fits in 32 bits");
    // SAFETY: the kernel just returned this descriptor; nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Writes the cached data of a file to the disk. Later changes, also through memory mappings, then change its times.
pub(crate) fn write_back(file: BorrowedFd<'_>) -> io::Result<()> {
    let all =
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    sync_file_range(file, all)
}

/// Begins to write the cached data of a file to the disk, so that a later `fsync` has less to wait for.
pub(crate) fn begin_write_back(file: BorrowedFd<'_>) -> io::Result<()> {
    sync_file_range(file, libc::SYNC_FILE_RANGE_WRITE)
}

fn sync_file_range(file: BorrowedFd<'_>, flags: libc::c_uint) -> io::Result<()> {
    let (from, length): (i64, i64) = (0, 0);
    // Not every C library has a function for it.
    // SAFETY: no memory is passed.
    let result = unsafe { libc::syscall(libc::SYS_sync_file_range, file.as_raw_fd(), from, length, flags) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Gives `copy` the content of `file` by sharing its blocks (`FICLONE`), as XFS and Btrfs can.
pub(crate) fn reflink(file: BorrowedFd<'_>, copy: BorrowedFd<'_>) -> io::Result<()> {
    const CLONE: libc::c_ulong = 0x4004_9409;
    let file = libc::c_long::from(file.as_raw_fd());
    // SAFETY: no memory is passed.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, copy.as_raw_fd(), CLONE, file) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Does the same as [`reflink`] for whole blocks at one offset of both files (`FICLONERANGE`). `length` 0: to the end of `file`.
pub(crate) fn reflink_range(
    file: BorrowedFd<'_>,
    copy: BorrowedFd<'_>,
    offset: u64,
    length: u64,
) -> io::Result<()> {
    const CLONE_RANGE: libc::c_ulong = 0x4020_940d;
    let range = [u64::from(file.as_raw_fd().cast_unsigned()), offset, length, offset];
    // SAFETY: the array has the layout of `struct file_clone_range` and lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, copy.as_raw_fd(), CLONE_RANGE, &raw const range) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Part of a file that is in one piece on the disk (`struct fiemap_extent` of linux/fiemap.h).
#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FileExtent {
    pub(crate) logical: u64,
    pub(crate) physical: u64,
    pub(crate) length: u64,
    reserved: [u64; 2],
    pub(crate) flags: u32,
    padding: [u32; 3],
}

/// Returns the next extents of a file from an offset on (`FS_IOC_FIEMAP`). At offset 0, cached data is written first.
pub(crate) fn fiemap(file: BorrowedFd<'_>, offset: u64) -> io::Result<Vec<FileExtent>> {
    #[repr(C)]
    struct Map {
        range: [u64; 2],
        flags: u32,
        mapped: u32,
        count: [u32; 2],
        extents: [FileExtent; 256],
    }
    const FIEMAP: libc::c_ulong = 0xc020_660b;
    let (flags, extents) = (u32::from(offset == 0), [FileExtent::default(); 256]);
    let mut map = Map { range: [offset, u64::MAX - offset], flags, mapped: 0, count: [256, 0], extents };
    // SAFETY: the structure has the kernel's layout, room for `count` extents, and lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, file.as_raw_fd(), FIEMAP, &raw mut map) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(map.extents[..map.mapped as usize].to_vec()) }
}

/// Exchanges two paths in one step.
pub(crate) fn exchange(a: &Path, b: &Path) -> io::Result<()> {
    let text =
        |path: &Path| CString::new(path.as_os_str().as_bytes()).map_err(|_| io::ErrorKind::InvalidInput);
    let (a, b) = (text(a)?, text(b)?);
    // Not every C library has a function for it.
    // SAFETY: both paths are C strings.
    let result = unsafe {
        libc::syscall(
            libc::SYS_renameat2,
            libc::AT_FDCWD,
            a.as_ptr(),
            libc::AT_FDCWD,
            b.as_ptr(),
            libc::RENAME_EXCHANGE,
        )
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Lets other programs go first, on the processors and on the disk. For the calling thread and those that it starts.
pub(crate) fn run_in_background() -> io::Result<()> {
    const THIS: libc::c_long = 0;
    const NICEST: libc::c_long = 19;
    /// Lowest priority of the class that always gets something.
    const LAST: libc::c_long = (2 << 13) | 7;
    set_priority(THIS, NICEST, LAST)
}

/// Gives all threads of this process the usual priority again.
pub(crate) fn run_in_foreground() -> io::Result<()> {
    for thread in std::fs::read_dir("/proc/self/task")? {
        let Ok(thread) = thread?.file_name().to_string_lossy().parse() else { continue };
        match set_priority(thread, 0, 0) {
            // The thread has ended.
            Err(e) if e.raw_os_error() == Some(libc::ESRCH) => {}
            other => other?,
        }
    }
    Ok(())
}

/// Sets the nice value and the I/O priority of a thread.
pub(crate) fn set_priority(
    thread: libc::c_long,
    processor: libc::c_long,
    disk: libc::c_long,
) -> io::Result<()> {
    const BY_PROCESS: [libc::c_long; 2] = [0, 1];
    // Not every C library has functions for them, and types differ.
    // SAFETY: no memory is passed.
    let processor = unsafe { libc::syscall(libc::SYS_setpriority, BY_PROCESS[0], thread, processor) };
    // SAFETY: no memory is passed.
    let disk = unsafe { libc::syscall(libc::SYS_ioprio_set, BY_PROCESS[1], thread, disk) };
    if processor < 0 || disk < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Calls ioctl(2) with a structure in a buffer that is larger than that of each caller. `words`: its first fields, which
/// are followed by zeros. Returns the result and the structure.
fn control(file: BorrowedFd<'_>, request: u32, words: &[u64]) -> io::Result<(libc::c_long, [u64; 40])> {
    let mut data = [0_u64; 40];
    data[..words.len()].copy_from_slice(words);
    let request = libc::c_ulong::from(request);
    // SAFETY: the structures of the requests below have no pointers, and fit into the buffer.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, file.as_raw_fd(), request, data.as_mut_ptr()) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok((result, data)) }
}

/// Gives the empty file `copy` the flag `FS_NOCOW_FL` (`chattr +C`) if `file` has it, and takes it away if not.
pub(crate) fn copy_nocow_flag(file: BorrowedFd<'_>, copy: BorrowedFd<'_>) -> io::Result<()> {
    const GET_FLAGS: u32 = 0x8008_6601;
    const SET_FLAGS: u32 = 0x4008_6602;
    const NOCOW: u64 = 0x80_0000;
    let (wanted, flags) = (control(file, GET_FLAGS, &[])?.1[0], control(copy, GET_FLAGS, &[])?.1[0]);
    if (wanted ^ flags) & NOCOW == 0 { Ok(()) } else { control(copy, SET_FLAGS, &[flags ^ NOCOW]).map(drop) }
}

/// Returns the number of a free loop device (`LOOP_CTL_GET_FREE`).
pub(crate) fn free_loop_device(loop_control: BorrowedFd<'_>) -> io::Result<libc::c_long> {
    control(loop_control, 0x4c82, &[]).map(|(number, _)| number)
}

/// Attaches a file to a loop device, with direct I/O, until the last user closes the device (`LOOP_CONFIGURE`).
pub(crate) fn configure_loop(device: BorrowedFd<'_>, file: BorrowedFd<'_>) -> io::Result<()> {
    const AUTOCLEAR_AND_DIRECT_IO: u64 = 4 | 16;
    // `struct loop_config` in little endian: the descriptor is at byte 0, the flags at byte 60.
    let file = u64::from(file.as_raw_fd().cast_unsigned());
    control(device, 0x4c0a, &[file, 0, 0, 0, 0, 0, 0, AUTOCLEAR_AND_DIRECT_IO << 32]).map(drop)
}

/// Returns device and inode of the file of a loop device (`LOOP_GET_STATUS64`).
pub(crate) fn loop_file(device: BorrowedFd<'_>) -> io::Result<(u64, u64)> {
    control(device, 0x4c05, &[]).map(|(_, status)| (status[0], status[1]))
}

/// Gives a loop device the size of its file (`LOOP_SET_CAPACITY`).
pub(crate) fn resize_loop(device: BorrowedFd<'_>) -> io::Result<()> {
    control(device, 0x4c07, &[]).map(drop)
}

/// Returns the size of an XFS and that of its allocation groups, in blocks (`XFS_IOC_FSGEOMETRY`).
pub(crate) fn xfs_blocks(root: BorrowedFd<'_>) -> io::Result<(u64, u64)> {
    control(root, 0x8100_587e, &[]).map(|(_, geometry)| (geometry[4], geometry[1] & 0xffff_ffff))
}

/// Thaws a file system if it is frozen (`FITHAW`).
pub(crate) fn thaw_file_system(root: BorrowedFd<'_>) -> io::Result<()> {
    match control(root, 0xc004_5878, &[]) {
        Err(e) if e.raw_os_error() != Some(libc::EINVAL) => Err(e),
        _ => Ok(()),
    }
}

/// Sets the label of a file system (`FS_IOC_SETFSLABEL`). XFS then writes its superblock, and not only the journal.
pub(crate) fn set_label(root: BorrowedFd<'_>, label: &str) -> io::Result<()> {
    let word = |part: &[u8]| u64::from_ne_bytes(std::array::from_fn(|at| part.get(at).copied().unwrap_or(0)));
    control(root, 0x4100_9432, &label.as_bytes().chunks(8).map(word).collect::<Vec<_>>()).map(drop)
}

/// Sets the size of an XFS in blocks, of which inodes may take 100 % (`XFS_IOC_FSGROWFSDATA`).
pub(crate) fn grow_xfs(root: BorrowedFd<'_>, blocks: u64) -> io::Result<()> {
    control(root, 0x4010_586e, &[blocks, 100]).map(drop)
}

/// Opens a type of file system, whose module the kernel loads if needed (fsopen(2)).
pub(crate) fn open_file_system(kind: &std::ffi::CStr) -> io::Result<OwnedFd> {
    const CLOEXEC: libc::c_long = 1;
    // SAFETY: the name is a C string.
    descriptor(unsafe { libc::syscall(libc::SYS_fsopen, kind.as_ptr(), CLOEXEC) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the priority of the calling thread: 20 is the usual one, 1 the lowest.
    fn priority() -> libc::c_long {
        // SAFETY: no memory is passed.
        unsafe { libc::syscall(libc::SYS_getpriority, 0, 0) }
    }

    #[test]
    #[ignore = "needs root"]
    fn a_process_comes_back_from_the_background() {
        let thread = std::thread::spawn(|| {
            run_in_background().unwrap();
            let before = priority();
            run_in_foreground().unwrap();
            (before, priority())
        });
        assert_eq!(thread.join().unwrap(), (1, 20));
    }
}
