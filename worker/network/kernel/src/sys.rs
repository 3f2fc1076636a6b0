//! System calls of this crate that have no safe wrapper.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Reads a socket option of protocol `level` into `buffer`, which contains the request. Returns the number of bytes.
pub(crate) fn socket_option_bytes(
    socket: BorrowedFd<'_>,
    level: libc::c_int,
    option: libc::c_int,
    buffer: &mut [u8],
) -> io::Result<usize> {
    let mut size = libc::socklen_t::try_from(buffer.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the kernel writes at most `size` bytes into a buffer of as many.
    let result = unsafe {
        libc::getsockopt(socket.as_raw_fd(), level, option, buffer.as_mut_ptr().cast(), &raw mut size)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(size as usize) }
}

/// Replaces the classic BPF program that selects the packets of a socket.
pub(crate) fn attach_filter(socket: BorrowedFd<'_>, program: &mut [libc::sock_filter]) -> io::Result<()> {
    let len = u16::try_from(program.len()).map_err(io::Error::other)?;
    let program = libc::sock_fprog { len, filter: program.as_mut_ptr() };
    let size = libc::socklen_t::try_from(size_of_val(&program)).map_err(io::Error::other)?;
    let value = (&raw const program).cast();
    // SAFETY: the kernel copies the value, and the `len` instructions that it points to.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, value, size)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Binds a packet socket to the frames of a protocol (`ETH_P_…`) on the device with this index.
pub(crate) fn bind_to_frames(socket: BorrowedFd<'_>, device: u32, protocol: libc::c_int) -> io::Result<()> {
    let addr = libc::sockaddr_ll {
        sll_family: u16::try_from(libc::AF_PACKET).map_err(io::Error::other)?,
        sll_protocol: u16::try_from(protocol).map_err(io::Error::other)?.to_be(),
        sll_ifindex: i32::try_from(device).map_err(io::Error::other)?,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let size = libc::socklen_t::try_from(size_of_val(&addr)).map_err(io::Error::other)?;
    // SAFETY: the kernel reads as many bytes as the address has.
    let result = unsafe { libc::bind(socket.as_raw_fd(), (&raw const addr).cast(), size) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Waits for data or an error. The socket is registered with the runtime only meanwhile.
pub(crate) async fn readable(socket: BorrowedFd<'_>) -> io::Result<()> {
    let (socket, interest) = (socket.try_clone_to_owned()?, Interest::READABLE | Interest::ERROR);
    // SAFETY: the descriptor is owned by the AsyncFd, so it is open for as long as it is registered.
    let registered = unsafe { AsyncFd::register_with_interest(socket, interest) };
    registered.map_err(|e| e.into_parts().1)?.ready(interest).await.map(drop)
}
