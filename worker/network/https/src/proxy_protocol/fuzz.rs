//! Fuzz target `proxy_protocol`: the input is the beginning of a connection.

use std::net::IpAddr;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::{FIXED, LONGEST_LINE, SIGNATURE, TEXT, binary, line};

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        b"PROXY TCP4 192.0.2.9 192.0.2.1 5000 443\r\nGET".into(),
        b"PROXY TCP6 2001:db8::9 2001:db8::1 5000 443\r\nGET".into(),
        b"PROXY UNKNOWN\r\nGET".into(),
        [SIGNATURE, &[0x21, 0x11, 0, 12, 192, 0, 2, 9, 192, 0, 2, 1, 0, 1, 1, 187], b"GET"].concat(),
        [SIGNATURE, &[0x21, 0x21, 0, 40], &[7; 40], b"GET"].concat(),
        [SIGNATURE, &[0x20, 0, 0, 0]].concat(),
    ]
}

/// Checks that exactly the header is read, and that the client is the source address of a complete one.
pub fn check(input: &[u8]) {
    let (is_text, mut rest) = (input.starts_with(TEXT), input);
    if !is_text && !input.starts_with(SIGNATURE) {
        return;
    }
    let read = async { if is_text { line(&mut rest).await } else { binary(&mut rest).await } };
    let Poll::Ready(client) = pin!(read).poll(&mut Context::from_waker(Waker::noop())) else {
        unreachable!("a slice is always ready")
    };
    let Ok(client) = client else { return };
    let header = &input[..input.len() - rest.len()];
    if is_text {
        assert_eq!(input.windows(2).position(|pair| pair == b"\r\n"), Some(header.len() - 2));
        assert!(header.len() <= LONGEST_LINE);
        let text = String::from_utf8_lossy(header);
        assert!(
            client.is_none() || text.split_whitespace().nth(2).and_then(|word| word.parse().ok()) == client
        );
        return;
    }
    assert_eq!(header.len(), FIXED + usize::from(u16::from_be_bytes([header[14], header[15]])));
    let (family, source) = match client {
        None => return,
        Some(IpAddr::V4(addr)) => (1, addr.octets().to_vec()),
        Some(IpAddr::V6(addr)) => (2, addr.octets().to_vec()),
    };
    assert_eq!((header[12], header[13] >> 4), (0x21, family), "only the command PROXY names a client");
    assert!(header[FIXED..].starts_with(&source));
    assert!(header.len() >= FIXED + 2 * source.len() + 4, "an address or a port is missing");
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
