//! System calls of this crate that have no safe wrapper.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

fn descriptor(result: libc::c_long) -> io::Result<OwnedFd> {
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    let fd = i32::try_from(result).expect("a descriptor fits in 32 bits");
    // SAFETY: the kernel just returned this descriptor; nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Attaches an eBPF program as device filter to a control group, in place of an existing one.
pub(crate) fn attach_device_filter(group: BorrowedFd<'_>, program: &[u64]) -> io::Result<()> {
    #[repr(C)]
    struct Load {
        kind: u32,
        length: u32,
        program: u64,
        license: u64,
        log: [u64; 2],
        version_and_flags: u64,
    }
    #[repr(C)]
    struct Attach {
        group: u32,
        program: u32,
        kind: u32,
        flags: u32,
    }
    const PROG_LOAD: libc::c_long = 5;
    const PROG_ATTACH: libc::c_long = 8;
    const TYPE_CGROUP_DEVICE: u32 = 15;
    const CGROUP_DEVICE: u32 = 6;
    let load = Load {
        kind: TYPE_CGROUP_DEVICE,
        length: u32::try_from(program.len()).map_err(io::Error::other)?,
        program: program.as_ptr() as u64,
        license: c"Apache-2.0".as_ptr() as u64,
        log: [0; 2],
        version_and_flags: 0,
    };
    // SAFETY: both structures have the layout the kernel expects of these commands and live, with
    // what they point to, through the calls.
    unsafe {
        let size = std::mem::size_of::<Load>();
        let program = descriptor(libc::syscall(libc::SYS_bpf, PROG_LOAD, &raw const load, size))?;
        let attach = Attach {
            group: group.as_raw_fd().cast_unsigned(),
            program: program.as_raw_fd().cast_unsigned(),
            kind: CGROUP_DEVICE,
            flags: 0,
        };
        let size = std::mem::size_of::<Attach>();
        match libc::syscall(libc::SYS_bpf, PROG_ATTACH, &raw const attach, size) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// Reads the state of the kernel's clock, without changing it.
pub(crate) fn adjtimex() -> io::Result<libc::timex> {
    // SAFETY: every field is an integer, for which zero is valid; `modes` 0 changes nothing.
    let mut clock: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: the structure lives through the call.
    let state = unsafe { libc::adjtimex(&raw mut clock) };
    if state < 0 { Err(io::Error::last_os_error()) } else { Ok(clock) }
}

/// Properties of a file that belong to no user (`struct fsxattr` of linux/fs.h).
#[repr(C)]
#[derive(Default)]
struct FileAttributes {
    flags: u32,
    extent_size: u32,
    extents: u32,
    project: u32,
    copy_extent_size: u32,
    reserved: [u8; 8],
}

fn attributes(file: BorrowedFd<'_>) -> io::Result<FileAttributes> {
    const GET: libc::c_ulong = 0x801c_581f;
    let mut found = FileAttributes::default();
    // SAFETY: the structure has the kernel's layout and lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, file.as_raw_fd(), GET, &raw mut found) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(found) }
}

/// Returns the project for whose quota a file counts; 0: none.
pub(crate) fn project(file: BorrowedFd<'_>) -> io::Result<u32> {
    attributes(file).map(|found| found.project)
}

/// Sets the project of a directory, which new files in it inherit.
pub(crate) fn set_project(dir: BorrowedFd<'_>, project: u32) -> io::Result<()> {
    const SET: libc::c_ulong = 0x401c_5820;
    const INHERITED: u32 = 0x200;
    let now = attributes(dir)?;
    let new = FileAttributes { project, flags: now.flags | INHERITED, ..now };
    // SAFETY: the structure has the kernel's layout and lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, dir.as_raw_fd(), SET, &raw const new) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Usage and limits of a project (`struct if_dqblk` of linux/quota.h).
#[repr(C)]
#[derive(Default)]
struct Quota {
    hard_kib: u64,
    soft_kib: u64,
    used_bytes: u64,
    hard_files: u64,
    soft_files: u64,
    used_files: u64,
    grace_bytes: u64,
    grace_files: u64,
    /// Fields that are to be set.
    valid: u32,
}

/// State of the quotas of a file system (`struct fs_quota_stat` of linux/dqblk_xfs.h).
#[repr(C)]
#[derive(Default)]
struct QuotaState {
    version: i8,
    flags: u16,
    rest: [u64; 9],
}

/// Calls quotactl_fd(2) for a project of the file system on which `dir` is. `data`: the structure of the command.
fn quotactl<T>(dir: BorrowedFd<'_>, command: u32, project: u32, data: &mut T) -> io::Result<()> {
    const PROJECTS: u32 = 2;
    let command = command << 8 | PROJECTS;
    let data: *mut T = data;
    // SAFETY: the structure has the kernel's layout and lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_quotactl_fd, dir.as_raw_fd(), command, project, data) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Fails if the file system of a directory does not limit the files of projects.
pub(crate) fn has_project_quota(dir: BorrowedFd<'_>) -> io::Result<()> {
    const GET_STATE: u32 = 0x5805;
    const HAS_LIMITS: u16 = 1 << 5;
    let mut state = QuotaState::default();
    quotactl(dir, GET_STATE, 0, &mut state)?;
    match state.flags & HAS_LIMITS {
        // As ext4 does without the mount option, if it was made for quotas.
        0 => {
            Err(io::Error::new(io::ErrorKind::Unsupported, "quota accounting is on, but enforcement is off"))
        }
        _ => Ok(()),
    }
}

/// Limits the size of a project's files; 0: no limit.
pub(crate) fn limit_project(dir: BorrowedFd<'_>, project: u32, bytes: u64) -> io::Result<()> {
    const SET: u32 = 0x80_0008;
    const ONLY_SIZE: u32 = 1;
    let kib = bytes.div_ceil(1024);
    let mut quota = Quota { hard_kib: kib, soft_kib: kib, valid: ONLY_SIZE, ..Quota::default() };
    quotactl(dir, SET, project, &mut quota)
}
