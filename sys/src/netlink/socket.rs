//! [`Socket`]: a netlink socket of one namespace.

use std::cell::Cell;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, getsockname, recv, send,
    setsockopt, socket, sockopt,
};

use super::{Buffer, Message, Writer};
use crate::{netlink, raw};

/// Most bytes of independent requests that are sent to the kernel at once.
const CHUNK: usize = 256 * 1024;
/// Size of the receive buffer in the kernel, in bytes.
const RECEIVE: usize = 8 * 1024 * 1024;
/// Size of one read, in bytes: more than the kernel puts into one answer.
const READ: usize = 128 * 1024;

thread_local! {
    /// Read buffer that all sockets of the thread share (four per namespace): only one socket is read at a time.
    static ANSWERS: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The thread's read buffer, while answers in it are processed.
struct Answers(Vec<u8>);

impl Answers {
    fn take() -> Self {
        let mut buffer = ANSWERS.take();
        buffer.resize(READ, 0);
        Self(buffer)
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        ANSWERS.set(std::mem::take(&mut self.0));
    }
}

/// Error that the kernel returned for a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Error number.
    pub errno: Errno,
    /// Explanation by the kernel, if it sent one.
    pub said: Option<String>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errno = self.errno.desc();
        match &self.said {
            Some(said) => write!(f, "{errno} ({said})"),
            None => f.write_str(errno),
        }
    }
}

impl From<Errno> for Refusal {
    fn from(errno: Errno) -> Self {
        Self { errno, said: None }
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> Self {
        match refusal.said {
            None => refusal.errno.into(),
            Some(_) => io::Error::new(io::Error::from(refusal.errno).kind(), refusal.to_string()),
        }
    }
}

/// A netlink socket.
#[derive(Debug)]
pub struct Socket {
    fd: OwnedFd,
    port: u32,
    number: u32,
    space: usize,
    /// Time spent in system calls so far.
    spent: Duration,
}

impl Socket {
    /// Opens a socket in the network namespace of the calling thread. The socket stays in this namespace.
    ///
    /// # Errors
    /// If the kernel does not support the protocol, or the caller may not use it.
    pub fn open(protocol: SockProtocol) -> io::Result<Self> {
        Self::with_groups(protocol, 0)
    }

    /// Opens a socket that receives notifications as well; `groups` is a bit mask, group 1 being the lowest bit.
    ///
    /// # Errors
    /// See [`Socket::open`].
    pub fn with_groups(protocol: SockProtocol, groups: u32) -> io::Result<Self> {
        const CAP_ACK: libc::c_int = 10;
        const EXT_ACK: libc::c_int = 11;
        const STRICT: libc::c_int = 12;
        let fd = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
        raw::set_netlink_option(fd.as_fd(), CAP_ACK)?;
        raw::set_netlink_option(fd.as_fd(), EXT_ACK)?;
        raw::set_netlink_option(fd.as_fd(), STRICT)?;
        setsockopt(&fd, sockopt::RcvBufForce, &RECEIVE)?;
        bind(fd.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        let address: NetlinkAddr = getsockname(fd.as_raw_fd())?;
        Ok(Self { fd, port: address.pid(), number: 1, space: 0, spent: Duration::ZERO })
    }

    /// Returns the port id that the kernel assigned. Notifications of changes that this socket requested carry it.
    pub fn port(&self) -> u32 {
        self.port
    }

    /// Returns the time that requests of this socket have taken in the kernel so far.
    pub fn spent(&self) -> Duration {
        self.spent
    }

    /// Returns the file descriptor: readable when a message can be received.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Sends requests that do not depend on each other's success. Returns the refused ones: index and error.
    ///
    /// # Errors
    /// If the kernel did not receive all requests.
    pub fn send_all(&mut self, requests: &mut Buffer) -> io::Result<Vec<(usize, Refusal)>> {
        let (mut refused, mut first) = (Vec::new(), 0);
        while first < requests.len() {
            let (_, next) = requests.chunk(first, CHUNK);
            let errors = self.send_chunk(requests, first, next, next - 1)?;
            refused.extend(errors.into_iter().map(|(offset, why)| (first + offset, why)));
            first = next;
        }
        Ok(refused)
    }

    /// Sends requests that take effect together or not at all: the first message of `requests` begins a batch and the
    /// last one ends it. Returns the refused ones: index and error.
    ///
    /// # Errors
    /// If the kernel did not receive all requests.
    pub fn send_batch(&mut self, requests: &mut Buffer) -> io::Result<Vec<(usize, Refusal)>> {
        let count = requests.len();
        let acked = count.saturating_sub(2);
        self.send_chunk(requests, 0, count, acked)
    }

    /// The kernel processes requests during the send call: when it returns, all answers can be read.
    fn send_chunk(
        &mut self,
        requests: &mut Buffer,
        first: usize,
        next: usize,
        acked: usize,
    ) -> io::Result<Vec<(usize, Refusal)>> {
        let base = self.take_numbers(next - first);
        requests.number(first, next, base, acked);
        let (start, _) = requests.chunk(first, 0);
        let (last, _) = requests.chunk(next - 1, 0);
        self.write(requests.bytes(start.start..last.end))?;
        let (mut refused, mut confirmed) = (Vec::new(), false);
        let mut answers = Answers::take();
        loop {
            match self.receive(&mut answers, MsgFlags::MSG_DONTWAIT) {
                Ok(0) | Err(Errno::EAGAIN) => break,
                Ok(length) => {
                    for message in netlink::messages(&answers.0[..length]) {
                        let offset = message.number.wrapping_sub(base) as usize;
                        match refusal(&message) {
                            Some(Some(why)) if offset < next - first => refused.push((offset, why)),
                            Some(None) => confirmed |= first + offset == acked,
                            _ => {}
                        }
                    }
                }
                Err(Errno::EINTR) => {}
                Err(err) => return Err(err.into()),
            }
        }
        if refused.is_empty() && !confirmed {
            return Err(io::Error::other("no acknowledgement from the kernel"));
        }
        Ok(refused)
    }

    /// Sends one request and passes all answers to `each`.
    ///
    /// # Errors
    /// If the kernel refuses the request.
    pub fn ask(
        &mut self,
        kind: u16,
        flags: u16,
        fill: impl Fn(&mut Writer<'_>),
        mut each: impl FnMut(Message<'_>),
    ) -> Result<(), Refusal> {
        let mut request = Buffer::default();
        request.message(kind, flags, fill);
        let number = self.take_numbers(1);
        request.number(0, 1, number, if flags & netlink::DUMP == netlink::DUMP { 1 } else { 0 });
        let (range, _) = request.chunk(0, 0);
        self.write(request.bytes(range)).map_err(|err| errno_of(&err))?;
        let mut interrupted = false;
        let mut answers = Answers::take();
        loop {
            let length = match self.receive(&mut answers, MsgFlags::empty()) {
                Err(Errno::EINTR) => continue,
                other => other?,
            };
            for message in netlink::messages(&answers.0[..length]) {
                if message.number != number {
                    continue;
                }
                interrupted |= message.flags & netlink::DUMP_INTERRUPTED != 0;
                match refusal(&message) {
                    Some(Some(why)) => return Err(why),
                    Some(None) if interrupted => return Err(Errno::EINTR.into()),
                    Some(None) => return Ok(()),
                    None => each(message),
                }
            }
        }
    }

    /// Returns all objects of a kind; repeats the request if they change during the dump.
    ///
    /// # Errors
    /// If the kernel refuses the request, or the objects changed during every attempt.
    pub fn dump<T>(
        &mut self,
        kind: u16,
        fill: impl Fn(&mut Writer<'_>),
        read: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<T>, Refusal> {
        const TRIES: usize = 20;
        let mut last = Refusal::from(Errno::EINTR);
        for _ in 0..TRIES {
            let mut found = Vec::new();
            match self.ask(kind, netlink::DUMP, &fill, |message| found.extend(read(message.body))) {
                Ok(()) => return Ok(found),
                Err(why) if why.errno == Errno::EINTR => last = why,
                Err(why) => return Err(why),
            }
        }
        Err(last)
    }

    /// Passes the notifications that have arrived to `each`. Returns `false` if some were lost.
    pub fn news(&mut self, mut each: impl FnMut(Message<'_>)) -> bool {
        let mut complete = true;
        let mut answers = Answers::take();
        loop {
            match self.receive(&mut answers, MsgFlags::MSG_DONTWAIT) {
                Ok(0) | Err(Errno::EAGAIN) => return complete,
                Ok(length) => netlink::messages(&answers.0[..length]).for_each(&mut each),
                Err(Errno::EINTR) => {}
                // ENOBUFS or another socket error: notifications were lost, and the caller must read everything anew
                Err(Errno::ENOBUFS) => complete = false,
                Err(_) => return false,
            }
        }
    }

    fn take_numbers(&mut self, count: usize) -> u32 {
        let base = self.number;
        self.number = base.wrapping_add(u32::try_from(count).unwrap_or(u32::MAX)).max(1);
        base
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() + 4096 > self.space {
            self.space = (bytes.len() + 4096).max(2 * CHUNK);
            setsockopt(&self.fd, sockopt::SndBufForce, &self.space)?;
        }
        let start = Instant::now();
        let sent = send(self.fd.as_raw_fd(), bytes, MsgFlags::empty());
        self.spent += start.elapsed();
        let sent = sent?;
        if sent == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }

    fn receive(&mut self, answers: &mut Answers, flags: MsgFlags) -> Result<usize, Errno> {
        let start = Instant::now();
        let received = recv(self.fd.as_raw_fd(), &mut answers.0, flags);
        self.spent += start.elapsed();
        received
    }
}

/// Converts an I/O error into the form of an error from the kernel.
pub fn errno_of(err: &io::Error) -> Refusal {
    match err.raw_os_error() {
        Some(number) => Errno::from_raw(number).into(),
        None => Refusal { errno: Errno::EIO, said: Some(err.to_string()) },
    }
}

/// Returns `None` if the message does not end an answer, otherwise `Some` with the kernel's error, if any.
fn refusal(message: &Message<'_>) -> Option<Option<Refusal>> {
    const WORDS: u16 = 1;
    let fixed = match message.kind {
        // only the header of the request comes back, see CAP_ACK
        netlink::ERROR => 20,
        netlink::DONE => 4,
        netlink::OVERRUN => return Some(Some(Errno::EOVERFLOW.into())),
        _ => return None,
    };
    let code = netlink::u32_at(message.body, 0).unwrap_or_default().cast_signed();
    if code == 0 {
        return Some(None);
    }
    let words = (message.flags & netlink::ACK_TLVS != 0)
        .then(|| netlink::attributes_after(message.body, fixed).find(|(kind, _)| *kind == WORDS))
        .flatten()
        .map(|(_, value)| netlink::text(value));
    Some(Some(Refusal { errno: Errno::from_raw(-code), said: words }))
}

#[cfg(test)]
mod tests {
    use nix::sys::socket::socketpair;

    use super::*;

    /// Simulates the kernel: each request gets the next of these lists, of one message each and the end of the answer.
    fn dump(answers: &'static [(u16, u8)]) -> (Result<Vec<u8>, Refusal>, usize) {
        let (ours, kernel) =
            socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC).unwrap();
        let play = std::thread::spawn(move || {
            let mut asked = 0;
            for (flags, content) in answers.iter().cycle() {
                let mut request = [0; 64];
                let Ok(1..) = recv(kernel.as_raw_fd(), &mut request, MsgFlags::empty()) else { break };
                asked += 1;
                let mut list = Buffer::default();
                list.message(100, *flags, |w| w.fixed(&[*content; 4]));
                list.message(netlink::DONE, *flags, |w| w.fixed(&[0; 4]));
                let number = netlink::messages(&request).next().unwrap().number;
                (0..2).for_each(|index| list.number(index, index + 1, number, 2));
                let end = list.chunk(0, usize::MAX).0;
                send(kernel.as_raw_fd(), list.bytes(end), MsgFlags::empty()).unwrap();
            }
            asked
        });
        let mut socket = Socket { fd: ours, port: 0, number: 1, space: 0, spent: Duration::ZERO };
        let answer = socket.dump(1, |_| {}, |body| body.first().copied());
        drop(socket);
        (answer, play.join().unwrap())
    }

    #[test]
    #[ignore = "needs root"]
    fn a_list_that_changed_meanwhile_is_asked_for_again() {
        const CHANGED: u16 = netlink::DUMP_INTERRUPTED;
        assert_eq!(dump(&[(CHANGED, 1), (CHANGED, 2), (0, 3)]), (Ok(vec![3]), 3));
        let (never, asked) = dump(&[(CHANGED, 1)]);
        assert_eq!((never.unwrap_err().errno, asked), (Errno::EINTR, 20));
    }
}
