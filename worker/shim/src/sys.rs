//! System calls of the supervisor that have no safe wrapper.
#![allow(unsafe_code)]

use std::ffi::{CStr, CString};
use std::io;
use std::mem;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use nix::mount::MsFlags;

fn check(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

fn c_string(path: &Path) -> io::Result<CString> {
    use std::os::unix::ffi::OsStrExt;
    CString::new(path.as_os_str().as_bytes()).map_err(|_| io::ErrorKind::InvalidInput.into())
}

/// The two sides of a fork.
pub(crate) enum Fork {
    Parent,
    Child,
}

/// Forks this process, which must have one thread.
pub(crate) fn fork() -> io::Result<Fork> {
    Ok(if split()?.is_some() { Fork::Parent } else { Fork::Child })
}

/// Forks this process, which must have one thread. Returns the child's process id, or `None` in the child.
pub(crate) fn split() -> io::Result<Option<i32>> {
    // SAFETY: this program has one thread where it splits, so the child may do all that the parent may.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(None),
        child => Ok(Some(child)),
    }
}

/// First process of the container, from the view of its parent.
pub(crate) struct Child {
    pub(crate) pid: i32,
    pub(crate) pidfd: OwnedFd,
}

/// Forks this process. The child is created in new namespaces according to `flags`, and in the version 2
/// cgroup with the given directory. Returns `None` in the child.
pub(crate) fn clone(flags: libc::c_int, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Option<Child>> {
    const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;
    let mut pidfd: RawFd = -1;
    // SAFETY: all zero is a valid clone_args; with no stack given the call behaves as fork, and
    // this process has one thread. `pidfd` lives until the call is done.
    let pid = unsafe {
        let mut args: libc::clone_args = mem::zeroed();
        args.flags = u64::from((flags | libc::CLONE_PIDFD).cast_unsigned());
        if let Some(cgroup) = cgroup {
            args.flags |= CLONE_INTO_CGROUP;
            args.cgroup = u64::from(cgroup.as_raw_fd().cast_unsigned());
        }
        args.pidfd = (&raw mut pidfd) as u64;
        args.exit_signal = u64::from(libc::SIGCHLD.cast_unsigned());
        check(libc::syscall(libc::SYS_clone3, &raw mut args, mem::size_of::<libc::clone_args>()))?
    };
    if pid == 0 {
        return Ok(None);
    }
    // SAFETY: the kernel put a descriptor that is ours there.
    let pidfd = unsafe { OwnedFd::from_raw_fd(pidfd) };
    let pid = i32::try_from(pid).expect("a pid fits in 32 bits");
    Ok(Some(Child { pid, pidfd }))
}

/// Calls `work` in a child process that shares memory and descriptors with this one. Returns its process id when it
/// has ended; it sends no signal, and has to be reaped with `__WALL`.
pub(crate) fn vfork(mut work: &mut dyn FnMut()) -> io::Result<i32> {
    extern "C" fn run(work: *mut libc::c_void) -> libc::c_int {
        // SAFETY: the pointer is that to `work` of the caller, which is suspended.
        let work = unsafe { &mut *work.cast::<&mut dyn FnMut()>() };
        work();
        0
    }
    let mut stack = vec![0_u128; 4096];
    let top = stack.as_mut_ptr_range().end;
    let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::CLONE_FILES;
    // SAFETY: this thread is suspended until the child has ended, so the child alone uses its stack, `work` and this
    // thread's local data.
    let pid = unsafe { libc::clone(run, top.cast(), flags, (&raw mut work).cast()) };
    check(libc::c_long::from(pid)).map(|_| pid)
}

/// Sets the effective user of this thread. The C library's function would also signal the threads of a [`vfork`] parent.
pub(crate) fn set_effective_user(uid: u32) -> io::Result<()> {
    // SAFETY: no memory is passed.
    check(unsafe { libc::syscall(libc::SYS_setresuid, u32::MAX, uid, u32::MAX) }).map(drop)
}

/// True if the user of this process may dump and trace it.
pub(crate) fn is_dumpable() -> bool {
    // SAFETY: no memory is passed.
    unsafe { libc::prctl(libc::PR_GET_DUMPABLE) == 1 }
}

/// Opens the user namespace to which a namespace belongs.
pub(crate) fn owner_of_namespace(namespace: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    const NS_GET_USERNS: libc::Ioctl = 0xb701;
    // SAFETY: the call takes no argument; a returned descriptor is ours.
    unsafe {
        let fd = check(libc::c_long::from(libc::ioctl(namespace.as_raw_fd(), NS_GET_USERNS)))?;
        Ok(OwnedFd::from_raw_fd(i32::try_from(fd).expect("a descriptor fits in 32 bits")))
    }
}

/// Closes every descriptor from `first` on, except `kept`.
pub(crate) fn close_from_except(first: RawFd, kept: RawFd) {
    if kept > first {
        // SAFETY: the caller ends without using or dropping the values that own these descriptors.
        let _ = unsafe { libc::syscall(libc::SYS_close_range, first, kept - 1, 0) };
    }
    close_from(first.max(kept + 1));
}

/// Closes every descriptor from `first` on.
pub(crate) fn close_from(first: RawFd) {
    // SAFETY: called before any descriptor from `first` on is owned by a value of this process.
    let _ = unsafe { libc::syscall(libc::SYS_close_range, first, u32::MAX, 0) };
}

/// Creates a detached copy of the mount at `path`.
pub(crate) fn open_tree(path: &Path, recursive: bool) -> io::Result<OwnedFd> {
    clone_tree(libc::AT_FDCWD, &c_string(path)?, recursive)
}

/// Creates a detached copy of the mount at an open file or directory.
pub(crate) fn open_tree_of(place: BorrowedFd<'_>, recursive: bool) -> io::Result<OwnedFd> {
    clone_tree(place.as_raw_fd(), c"", recursive)
}

fn clone_tree(place: RawFd, path: &CStr, recursive: bool) -> io::Result<OwnedFd> {
    const OPEN_TREE_CLONE: libc::c_uint = 1;
    let mut flags = OPEN_TREE_CLONE | (libc::O_CLOEXEC | libc::AT_EMPTY_PATH).cast_unsigned();
    if recursive {
        flags |= libc::AT_RECURSIVE.cast_unsigned();
    }
    // SAFETY: the path is a C string; a returned descriptor is ours.
    unsafe {
        let fd = check(libc::syscall(libc::SYS_open_tree, place, path.as_ptr(), flags))?;
        Ok(OwnedFd::from_raw_fd(i32::try_from(fd).expect("a descriptor fits in 32 bits")))
    }
}

/// Attaches a detached mount at an open file or directory.
pub(crate) fn move_mount(tree: BorrowedFd<'_>, place: BorrowedFd<'_>) -> io::Result<()> {
    const MOVE_MOUNT_F_EMPTY_PATH: libc::c_uint = 4;
    const MOVE_MOUNT_T_EMPTY_PATH: libc::c_uint = 0x40;
    let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
    let (from, to, none) = (tree.as_raw_fd(), place.as_raw_fd(), c"".as_ptr());
    // SAFETY: both paths are C strings, and both descriptors are open.
    check(unsafe { libc::syscall(libc::SYS_move_mount, from, none, to, none, flags) }).map(drop)
}

/// `struct mount_attr` of linux/mount.h.
#[repr(C)]
#[derive(Default)]
struct MountAttr {
    set: u64,
    clear: u64,
    propagation: u64,
    userns_fd: u64,
}

fn change_mount(mount: BorrowedFd<'_>, recursive: bool, attr: &MountAttr) -> io::Result<()> {
    let below = if recursive { libc::AT_RECURSIVE } else { 0 };
    // SAFETY: the path is a C string, `attr` has the kernel's layout and lives through the call.
    check(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_EMPTY_PATH | below,
            &raw const *attr,
            mem::size_of::<MountAttr>(),
        )
    })
    .map(drop)
}

/// Makes a mount read-only; with `recursive`, also those below it.
pub(crate) fn make_tree_read_only(mount: BorrowedFd<'_>, recursive: bool) -> io::Result<()> {
    const MOUNT_ATTR_RDONLY: u64 = 1;
    change_mount(mount, recursive, &MountAttr { set: MOUNT_ATTR_RDONLY, ..MountAttr::default() })
}

/// Forbids set-user-id programs (`MS_NOSUID`), devices (`MS_NODEV`) and all programs (`MS_NOEXEC`) on a mount; with
/// `recursive`, also on those below it. Other flags are ignored.
pub(crate) fn restrict_tree(mount: BorrowedFd<'_>, flags: MsFlags, recursive: bool) -> io::Result<()> {
    // The attributes have the values of these flags.
    let set = (flags & (MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC)).bits();
    if set == 0 {
        return Ok(());
    }
    change_mount(mount, recursive, &MountAttr { set, ..MountAttr::default() })
}

/// Makes a detached mount and those below it idmapped: an owner on disk appears as the same id in the user namespace.
pub(crate) fn map_owners(mount: BorrowedFd<'_>, user_namespace: BorrowedFd<'_>) -> io::Result<()> {
    const MOUNT_ATTR_IDMAP: u64 = 0x10_0000;
    let userns_fd = u64::from(user_namespace.as_raw_fd().cast_unsigned());
    change_mount(mount, true, &MountAttr { set: MOUNT_ATTR_IDMAP, userns_fd, ..MountAttr::default() })
}

/// Disables device files on a mount and on those below it.
pub(crate) fn forbid_devices(mount: BorrowedFd<'_>) -> io::Result<()> {
    const MOUNT_ATTR_NODEV: u64 = 4;
    change_mount(mount, true, &MountAttr { set: MOUNT_ATTR_NODEV, ..MountAttr::default() })
}

/// Sets the propagation of a mount: `MS_PRIVATE`, `MS_SLAVE` or `MS_SHARED`; with `MS_REC`, also of those below it.
pub(crate) fn set_propagation(mount: BorrowedFd<'_>, kind: MsFlags) -> io::Result<()> {
    let propagation = kind.difference(MsFlags::MS_REC).bits();
    let attr = MountAttr { propagation, ..MountAttr::default() };
    change_mount(mount, kind.contains(MsFlags::MS_REC), &attr)
}

/// Calls `prctl` with one numeric argument.
pub(crate) fn prctl(option: libc::c_int, value: libc::c_ulong) -> io::Result<()> {
    // SAFETY: only options that take numbers are passed by the callers in this crate.
    check(libc::c_long::from(unsafe { libc::prctl(option, value, 0, 0, 0) })).map(drop)
}

/// Sets the domain name of this process's UTS namespace.
pub(crate) fn set_domain_name(name: &str) -> io::Result<()> {
    // SAFETY: the kernel reads only the bytes of `name`, whose length it gets.
    check(libc::c_long::from(unsafe { libc::setdomainname(name.as_ptr().cast(), name.len()) })).map(drop)
}

/// Makes reads and writes of a descriptor non-blocking.
pub(crate) fn set_nonblocking(fd: BorrowedFd<'_>) -> io::Result<()> {
    nix::fcntl::fcntl(fd, nix::fcntl::FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK))?;
    Ok(())
}

/// Sets the effective and permitted capabilities, limited to those that this process has, and clears the
/// inheritable ones.
pub(crate) fn set_capabilities(mask: u64) -> io::Result<()> {
    #[repr(C)]
    struct Header {
        version: u32,
        pid: libc::c_int,
    }
    #[repr(C)]
    struct Data {
        effective: u32,
        permitted: u32,
        inheritable: u32,
    }
    const VERSION_3: u32 = 0x2008_0522;
    let half = |shift: u32| u32::try_from(mask >> shift & 0xffff_ffff).expect("32 bits");
    let header = Header { version: VERSION_3, pid: 0 };
    let mut own = [0, 0].map(|none| Data { effective: none, permitted: none, inheritable: none });
    // SAFETY: header and the two data words have the kernel's layout for version 3 and live through the call.
    check(unsafe { libc::syscall(libc::SYS_capget, &raw const header, own.as_mut_ptr()) })?;
    let data = [half(0) & own[0].permitted, half(32) & own[1].permitted].map(|m| Data {
        effective: m,
        permitted: m,
        inheritable: 0,
    });
    // SAFETY: header and the two data words have the kernel's layout for version 3.
    check(unsafe { libc::syscall(libc::SYS_capset, &raw const header, data.as_ptr()) }).map(drop)
}

/// Installs a filter for the system calls of this process.
pub(crate) fn install_filter(program: &[libc::sock_filter]) -> io::Result<()> {
    let len = u16::try_from(program.len()).map_err(io::Error::other)?;
    let program = libc::sock_fprog { len, filter: program.as_ptr().cast_mut() };
    // SAFETY: the kernel only reads `program` and what it points to; both live through the call.
    check(unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program) })
        .map(drop)
}

/// Activates the loopback interface of this network namespace.
pub(crate) fn loopback_up() -> io::Result<()> {
    // SAFETY: an all-zero ifreq is valid; the name fits; the socket is closed by its owner.
    unsafe {
        let socket =
            check(libc::c_long::from(libc::socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0)))?;
        let socket = OwnedFd::from_raw_fd(i32::try_from(socket).expect("a descriptor fits"));
        let mut request: libc::ifreq = mem::zeroed();
        request.ifr_name[0] = libc::c_char::try_from(b'l').expect("ascii");
        request.ifr_name[1] = libc::c_char::try_from(b'o').expect("ascii");
        let flags = libc::IFF_UP | libc::IFF_RUNNING | libc::IFF_LOOPBACK;
        request.ifr_ifru.ifru_flags = libc::c_short::try_from(flags).expect("small flags");
        check(libc::c_long::from(libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request)))
            .map(drop)
    }
}

/// Sets one resource limit of this process.
pub(crate) fn set_rlimit(resource: u32, soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: soft, rlim_max: hard };
    // SAFETY: `limit` lives through the call.
    check(libc::c_long::from(unsafe { libc::setrlimit(resource, &raw const limit) })).map(drop)
}

/// Sends SIGKILL to a process by number.
pub(crate) fn kill(pid: i32) {
    signal(pid, libc::SIGKILL);
}

/// Sends a signal to a process by number.
pub(crate) fn signal(pid: i32, signal: i32) {
    // SAFETY: sending a signal touches no memory of ours.
    let _ = unsafe { libc::kill(pid, signal) };
}

/// Waits for the next signal. All must be blocked.
pub(crate) fn next_signal() -> i32 {
    // SAFETY: the set outlives the calls, and a null pointer for the details of the signal is allowed.
    unsafe {
        let mut all: libc::sigset_t = mem::zeroed();
        libc::sigfillset(&raw mut all);
        loop {
            let signal = libc::sigwaitinfo(&raw const all, std::ptr::null_mut());
            if signal > 0 {
                return signal;
            }
        }
    }
}

/// Reaps a child that has ended. Returns its process id and exit code (128 + signal if a signal ended it), if
/// there is one.
pub(crate) fn collect() -> Option<(i32, i32)> {
    let mut status = 0;
    // SAFETY: `status` lives through the call.
    let child = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
    let code = if libc::WIFEXITED(status) { libc::WEXITSTATUS(status) } else { 128 + libc::WTERMSIG(status) };
    (child > 0).then_some((child, code))
}

/// Waits for the next child to end, and reaps it. Returns the same as [`collect`].
pub(crate) fn collect_next() -> Option<(i32, i32)> {
    let mut status = 0;
    // SAFETY: `status` lives through the call.
    let child = unsafe { libc::waitpid(-1, &raw mut status, 0) };
    let code = if libc::WIFEXITED(status) { libc::WEXITSTATUS(status) } else { 128 + libc::WTERMSIG(status) };
    (child > 0).then_some((child, code))
}

/// Opens the other end of a new terminal, independent of its path in this root.
pub(crate) fn open_terminal(master: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    let unlocked: libc::c_int = 0;
    // SAFETY: `unlocked` lives through the call; a returned descriptor is ours.
    unsafe {
        check(libc::c_long::from(libc::ioctl(master.as_raw_fd(), libc::TIOCSPTLCK, &raw const unlocked)))?;
        let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC;
        let fd = check(libc::c_long::from(libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, flags)))?;
        Ok(OwnedFd::from_raw_fd(i32::try_from(fd).expect("a descriptor fits in 32 bits")))
    }
}

/// Sets the window size of a terminal.
pub(crate) fn set_window_size(terminal: BorrowedFd<'_>, rows: u16, columns: u16) -> io::Result<()> {
    let size = libc::winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: `size` lives through the call.
    check(libc::c_long::from(unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) }))
        .map(drop)
}

/// Makes a terminal the controlling terminal of this session.
pub(crate) fn control_terminal(terminal: BorrowedFd<'_>) -> io::Result<()> {
    // SAFETY: the call takes a number.
    check(libc::c_long::from(unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCSCTTY, 0) })).map(drop)
}

/// Ends the process immediately, without running exit handlers.
pub(crate) fn leave(code: i32) -> ! {
    // SAFETY: does not return.
    unsafe { libc::_exit(code) }
}

/// Resets all signals to their default actions and unblocks them, as a new program expects.
pub(crate) fn reset_signals() {
    // SAFETY: an all-zero sigaction is SIG_DFL with no flags; the sets live through the calls.
    unsafe {
        for signal in 1..=libc::SIGRTMAX() {
            let action: libc::sigaction = mem::zeroed();
            libc::sigaction(signal, &raw const action, std::ptr::null_mut());
        }
        let mut none: libc::sigset_t = mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
    }
}

/// Makes a program start with default signals, whatever this process blocks.
pub(crate) fn with_default_signals(command: &mut Command) {
    let reset = || {
        reset_signals();
        Ok(())
    };
    // SAFETY: the function only makes system calls, which a forked child may do.
    unsafe { command.pre_exec(reset) };
}

/// Blocks all signals.
pub(crate) fn block_signals() {
    // SAFETY: the set lives through the calls.
    unsafe {
        let mut all: libc::sigset_t = mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, std::ptr::null_mut());
    }
}
