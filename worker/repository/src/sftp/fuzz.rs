//! Fuzz target `sftp`: the first byte of the input selects a call, and the rest is what the server replies.
//!
//! Each reply is a byte with its length, its type, and its fields without the number of the request. With [`RAW`] in the
//! first byte, the rest is sent as it is.

use std::io::{self, Cursor};

use super::add_files;
use super::session::Session;
use super::wire::{kind, put};

const RAW: u8 = 0x80;

pub(super) const OK: &[u8] = &[kind::STATUS, 0, 0, 0, 0];
pub(super) const END: &[u8] = &[kind::STATUS, 0, 0, 0, 1, 0, 0, 0, 1, b'e'];
pub(super) const HANDLE: &[u8] = &[kind::HANDLE, 0, 0, 0, 1, b'h'];

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let data = &[kind::DATA, 0, 0, 0, 2, b'a', b'b'][..];
    let about = [&[kind::ATTRS, 0x80, 0, 0, 0x0f][..], &4u64.to_be_bytes(), &[0; 20], &[0, 0, 0, 1], &[0; 8]];
    let listing = framed(&[HANDLE, &folder_entry(true), END, OK, HANDLE, &folder_entry(false), END, OK]);
    let calls = [
        (0, framed(&[&about.concat(), HANDLE, data, data, OK])),
        (RAW | 1, stream(&listing)),
        (1, listing),
        (2, framed(&[HANDLE, OK, OK, OK, OK])),
    ];
    calls.map(|(call, replies)| [vec![call], replies].concat()).into()
}

/// Returns a listing with one name.
pub(super) fn folder_entry(is_folder: bool) -> [u8; 22] {
    let mode = if is_folder { 0x40 } else { 0x80 };
    [kind::NAME, 0, 0, 0, 1, 0, 0, 0, 1, b'n', 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, mode, 0]
}

/// Returns replies, each after a byte with its length.
pub(super) fn framed(replies: &[&[u8]]) -> Vec<u8> {
    replies.iter().flat_map(|reply| u8::try_from(reply.len()).into_iter().chain(reply.to_vec())).collect()
}

/// Checks that a read returns exactly the requested bytes, and that results are no larger than the replies.
pub fn check(input: &[u8]) {
    let Some((call, replies)) = input.split_first() else { return };
    let Ok(mut session) = session(if call & RAW == 0 { stream(replies) } else { replies.to_vec() }) else {
        return;
    };
    match call & 3 {
        0 => {
            let Ok(about) = session.look("f") else { return };
            if let Ok(data) = session.read("f", 0, about.size) {
                assert_eq!(data.len() as u64, about.size);
            }
        }
        1 => {
            let mut files = Vec::new();
            drop(add_files(&mut session, "d", 0, &mut files));
            assert!(files.len() <= replies.len() / 12, "{} files", files.len());
        }
        _ => drop(session.write("f", b"data").and_then(|()| session.rename("f", "g"))),
    }
}

/// Returns a session with a server that sends these bytes.
pub(super) fn session(stream: Vec<u8>) -> io::Result<Session> {
    Session::begin(None, Box::new(io::sink()), Box::new(Cursor::new(stream)))
}

/// Returns the greeting of a server, and the replies with their lengths and numbers.
pub(super) fn stream(mut replies: &[u8]) -> Vec<u8> {
    let (mut stream, mut greeting) = (Vec::new(), vec![kind::VERSION, 0, 0, 0, 3]);
    for text in ["fsync@openssh.com", "1", "posix-rename@openssh.com", "1"] {
        put(&mut greeting, text.as_bytes());
    }
    put(&mut stream, &greeting);
    for number in 1u32.. {
        let split = replies.split_first().and_then(|(length, rest)| rest.split_at_checked((*length).into()));
        let Some(([kind, fields @ ..], rest)) = split else { break };
        put(&mut stream, &[&[*kind], &number.to_be_bytes()[..], fields].concat());
        replies = rest;
    }
    stream
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
