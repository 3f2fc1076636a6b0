//! Fuzz target `layer`: each line of the input is an entry, so that mutations reach names and links instead of padding.
//!
//! A line is tar's type flag, the name, and after a space the content or the target of a link. A line of the type `x` is a
//! pax record.

use std::path::Path;

use super::{append, check_unpacking, pax};

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "5./\n5etc\n0etc/a text\n1b etc/a\n6pipe\n0/etc/a new",
        "5usr/lib\n2lib usr/lib\n0lib/x/y 1\n2root /\n0root/z 2\n0lib 3",
        "2up ../outside\n5outside\n0up/file 1\n1copy up/file\n5up\n2file ../outside/file\n0file 2",
        "0a/.wh.b\n0a/.wh..wh..opq\n5a/b\n0.wh.a\n0a 1",
        "xpath=p/q\n0a 1\nxlinkpath=p\n2l\nxSCHILY.xattr.user.a=b\n5l/d\nxmtime=1.5\n0t\nL././@LongLink n\n0m",
    ];
    texts.map(Vec::from).into()
}

/// Checks that nothing is written outside of the target directory. `scratch`: an empty directory.
pub fn check(input: &[u8], scratch: &Path) {
    check_unpacking(&archive(input), scratch);
}

pub(super) fn archive(lines: &[u8]) -> Vec<u8> {
    let mut tar = Vec::new();
    for (kind, line) in lines.split(|byte| *byte == b'\n').filter_map(<[u8]>::split_first) {
        let mut words = line.splitn(2, |byte| *byte == b' ');
        let [name, rest] = [words.next(), words.next()].map(Option::unwrap_or_default);
        match kind {
            b'x' => append(&mut tar, *kind, b"pax", b"", &pax(line)),
            b'1'..=b'6' => append(&mut tar, *kind, name, rest, b""),
            _ => append(&mut tar, *kind, name, b"", rest),
        }
    }
    tar
}

#[test]
#[ignore = "needs root"]
fn seeds_pass_and_are_valid_layers() {
    for seed in seeds() {
        let scratch = tempfile::tempdir().unwrap();
        assert!(check_unpacking(&archive(&seed), scratch.path()), "{}", String::from_utf8_lossy(&seed));
    }
}
