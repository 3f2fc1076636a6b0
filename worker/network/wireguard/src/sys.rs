//! System calls for a TUN device and the tunnel's socket that have no safe wrapper.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// Length of the header before each packet: `struct virtio_net_hdr` (`linux/virtio_net.h`).
pub(crate) const VNET_HDR_LEN: usize = 10;

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Offloads that the kernel supports on a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offload {
    /// UDP segmentation offload: several UDP packets in one (Linux 6.2).
    pub(crate) udp: bool,
}

/// Attaches to the TUN device `name` in this thread's network namespace, or creates it, with a header of
/// [`VNET_HDR_LEN`] before each packet. `EBUSY` if another process uses it.
pub(crate) fn attach(tun: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    // SAFETY: all zero is a valid ifreq; the pointer is good for the call.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        if name.is_empty() || name.len() >= request.ifr_name.len() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
            // `c_char` is signed on x86-64 and unsigned on arm64.
            *to = libc::c_char::from_ne_bytes([from]);
        }
        let flags = libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR;
        request.ifr_ifru.ifru_flags = i16::try_from(flags).map_err(|_| io::ErrorKind::InvalidInput)?;
        check(libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw const request))?;
        let length: libc::c_int = 10;
        check(libc::ioctl(tun.as_raw_fd(), libc::TUNSETVNETHDRSZ, &raw const length))
    }
}

/// Sets whether the device stays when no process uses it.
pub(crate) fn persist(tun: BorrowedFd<'_>, on: bool) -> io::Result<()> {
    // SAFETY: an ioctl whose argument is a number.
    check(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETPERSIST, libc::c_ulong::from(on)) })
}

/// Enables offloads: the kernel passes large packets without segmentation and without final checksums.
pub(crate) fn offload(tun: BorrowedFd<'_>) -> io::Result<Offload> {
    let set = |flags: libc::c_uint| {
        // SAFETY: an ioctl whose argument is a number.
        check(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETOFFLOAD, libc::c_ulong::from(flags)) })
    };
    let tcp = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6;
    if set(tcp | libc::TUN_F_USO4 | libc::TUN_F_USO6).is_ok() {
        return Ok(Offload { udp: true });
    }
    set(tcp)?;
    Ok(Offload { udp: false })
}

/// Lets the kernel fragment datagrams that are too large for the underlay, instead of rejecting them. A tunnel
/// whose `mtu` is too large is then slow, but works.
pub(crate) fn allow_fragments(socket: BorrowedFd<'_>, is_v6: bool) -> io::Result<()> {
    let set = |level: libc::c_int, option: libc::c_int, value: libc::c_int| {
        let length =
            libc::socklen_t::try_from(size_of_val(&value)).map_err(|_| io::ErrorKind::InvalidInput)?;
        // SAFETY: the value is an int, as both options want, and lives until the call is done.
        check(unsafe {
            libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const value).cast(), length)
        })
    };
    set(libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_DONT)?;
    if is_v6 {
        set(libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_DONT)?;
    }
    Ok(())
}
