//! The kernel calls of this crate that have no safe wrapper: the only module with unsafe code.
#![allow(unsafe_code)]

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Sets the services that glibc uses for the look-ups of a database, in place of those in `/etc/nsswitch.conf`.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
pub(crate) fn configure_lookup(database: &CStr, services: &CStr) -> io::Result<()> {
    unsafe extern "C" {
        fn __nss_configure_lookup(
            database: *const libc::c_char,
            services: *const libc::c_char,
        ) -> libc::c_int;
    }
    // SAFETY: both are strings that end in a zero byte, and glibc copies them.
    let result = unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Does nothing: a dynamically linked program uses the system's services, and musl has its own.
#[cfg(not(all(target_env = "gnu", target_feature = "crt-static")))]
pub(crate) fn configure_lookup(_: &CStr, _: &CStr) -> io::Result<()> {
    Ok(())
}

/// Takes ownership of a descriptor that the kernel has just created.
pub(crate) fn received(fd: RawFd) -> OwnedFd {
    // SAFETY: the descriptor is new, and no other value owns it.
    unsafe { OwnedFd::from_raw_fd(fd) }
}

/// Returns the number of bytes that a TCP socket has not sent, or that the other side has not acknowledged (`SIOCOUTQ`).
pub(crate) fn output_queue(socket: BorrowedFd<'_>) -> io::Result<libc::c_int> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the kernel writes one integer.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    if result == 0 { Ok(bytes) } else { Err(io::Error::last_os_error()) }
}

pub(crate) fn pidfd_open(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: no memory is passed.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(received(RawFd::try_from(fd).map_err(io::Error::other)?))
}

pub(crate) fn pidfd_send_signal(process: BorrowedFd<'_>, signal: i32) -> io::Result<()> {
    let no_info = std::ptr::null::<libc::siginfo_t>();
    // SAFETY: the descriptor is open and the siginfo may be null.
    let result =
        unsafe { libc::syscall(libc::SYS_pidfd_send_signal, process.as_raw_fd(), signal, no_info, 0) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Enables an option of a netlink socket.
pub(crate) fn set_netlink_option(socket: BorrowedFd<'_>, option: libc::c_int) -> io::Result<()> {
    let on: libc::c_int = 1;
    let size = libc::socklen_t::try_from(size_of::<libc::c_int>()).expect("four bytes");
    // SAFETY: the kernel reads one integer that outlives the call.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_NETLINK, option, (&raw const on).cast(), size)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns the size of a socket's send queue (`SIOCOUTQ`, which has the number of `TIOCOUTQ`).
pub(crate) fn send_queue(socket: BorrowedFd<'_>) -> io::Result<libc::c_int> {
    let mut size: libc::c_int = 0;
    // SAFETY: the kernel writes one integer that outlives the call.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut size) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(size) }
}

/// Registers a descriptor, so that a future can wait until it is readable.
///
/// # Errors
/// If this kind of descriptor cannot be waited for.
pub fn watch_readable(descriptor: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is owned by the AsyncFd, so it is open for as long as it is registered.
    let registered = unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) };
    registered.map_err(|e| e.into_parts().1)
}
