//! Explains why the kernel does not execute a file: a file that it needs is missing, or it is for another machine.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

/// Number of bytes that the kernel reads of a script's first line.
const FIRST_LINE: u64 = 256;
/// Number of nested interpreters that are checked.
const DEPTH: u32 = 4;
const ELF: &[u8] = b"\x7fELF";

/// Returns the cause that the file at `path` shows, after the kernel has refused to execute it.
pub(crate) fn explain(path: &str, refusal: &io::Error) -> Option<String> {
    match refusal.raw_os_error()? {
        libc::ENOENT => missing(path, DEPTH),
        libc::ENOEXEC => unreadable(path),
        _ => None,
    }
}

/// True for a script with Windows line ends that `env` has to run: `env` would not find the program.
pub(crate) fn is_for_env_with_carriage_return(path: &str) -> bool {
    let line = first_line(path).unwrap_or_default();
    let Some(text) = line.strip_prefix(b"#!").and_then(|rest| rest.strip_suffix(b"\r")) else { return false };
    let mut words = text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let (program, argument, more) = (words.next(), words.next(), words.next());
    let is_env = program.is_some_and(|program| program.ends_with(b"/env"));
    is_env && more.is_none() && argument.is_some_and(|argument| !argument.starts_with(b"-"))
}

/// Advice for a script with Windows line ends.
pub(crate) const LINE_ENDS: &str = "the script has Windows line endings (CR LF): save it with Unix line endings (LF), \
    for example with `dos2unix`";

/// Explains ENOENT for an existing file: its interpreter or dynamic loader is missing.
fn missing(path: &str, depth: u32) -> Option<String> {
    let line = first_line(path).ok()?;
    let Some(text) = line.strip_prefix(b"#!") else {
        let loader = loader(path)?;
        return (!Path::new(&loader).exists()).then(|| {
            format!(
                "its dynamic loader {loader} is missing: the program was built for a different Linux \
                 distribution than the image's"
            )
        });
    };
    if line.ends_with(b"\r") {
        return Some(LINE_ENDS.to_owned());
    }
    let interpreter = text.split(u8::is_ascii_whitespace).find(|word| !word.is_empty())?;
    let interpreter = String::from_utf8_lossy(interpreter).into_owned();
    if !Path::new(&interpreter).exists() {
        return Some(format!("its interpreter {interpreter} is missing in the image"));
    }
    let cause = missing(&interpreter, depth.checked_sub(1)?)?;
    Some(format!("its interpreter {interpreter} cannot be run: {cause}"))
}

/// Explains ENOEXEC: the kernel does not recognize the file as a program.
fn unreadable(path: &str) -> Option<String> {
    let mut head = Vec::new();
    File::open(path).and_then(|file| file.take(FIRST_LINE).read_to_end(&mut head)).ok()?;
    if let Some(machine) = machine(&head) {
        let own = std::env::consts::ARCH;
        return (machine != own).then(|| format!("the program is for {machine}, and this machine is {own}"));
    }
    let why = match head.as_slice() {
        [] => "the file is empty",
        [0xef, 0xbb, 0xbf, b'#', b'!', ..] => {
            "a byte order mark precedes `#!`: save the script as UTF-8 without it"
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the file is in UTF-16: save the script as UTF-8",
        [b'#', b'!', ..] => "its interpreter is not a valid executable",
        _ => "it is neither a program nor a script that begins with `#!` and its interpreter",
    };
    Some(why.to_owned())
}

fn first_line(path: &str) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    File::open(path)?.take(FIRST_LINE).read_to_end(&mut head)?;
    if let Some(end) = head.iter().position(|byte| *byte == b'\n') {
        head.truncate(end);
    }
    Ok(head)
}

/// Returns the machine of an ELF file, with the name that Rust and `uname -m` use.
fn machine(head: &[u8]) -> Option<String> {
    let number = Elf::of(head)?.number(18, 2)?;
    let name = match number {
        3 => "x86",
        8 => "mips",
        21 => "powerpc64",
        22 => "s390x",
        40 => "arm",
        62 => "x86_64",
        183 => "aarch64",
        243 => "riscv64",
        258 => "loongarch64",
        _ => return Some(format!("ELF machine {number}")),
    };
    Some(name.to_owned())
}

/// Returns the dynamic loader of an ELF file (`PT_INTERP`).
fn loader(path: &str) -> Option<String> {
    const INTERP: u64 = 3;
    const LONGEST: u64 = 4096;
    let mut file = File::open(path).ok()?;
    let mut read = |from: u64, length: u64| -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(from)).ok()?;
        (&file).take(length.min(LONGEST)).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    };
    let head = read(0, 64)?;
    let elf = Elf::of(&head)?;
    // Offsets of the program header table's position, entry size and number of entries; in an entry, of the
    // segment's position and length. The last value is the size of an address.
    let (table, size, count, place, length, word) =
        if elf.is_64 { (32, 54, 56, 8, 32, 8) } else { (28, 42, 44, 4, 16, 4) };
    let (table, size, count) = (elf.number(table, word)?, elf.number(size, 2)?, elf.number(count, 2)?);
    for at in 0..count {
        let bytes = read(table.checked_add(at * size)?, size)?;
        let header = Elf { bytes: &bytes, ..elf };
        if header.number(0, 4)? == INTERP {
            let name = read(header.number(place, word)?, header.number(length, word)?)?;
            return Some(String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned());
        }
    }
    None
}

/// Part of an ELF file, with the file's number format.
#[derive(Clone, Copy)]
struct Elf<'a> {
    bytes: &'a [u8],
    is_64: bool,
    is_little_endian: bool,
}

impl Elf<'_> {
    fn of(head: &[u8]) -> Option<Elf<'_>> {
        let &[class, order] = head.strip_prefix(ELF)?.first_chunk()?;
        Some(Elf { bytes: head, is_64: class == 2, is_little_endian: order == 1 })
    }

    fn number(&self, at: usize, length: usize) -> Option<u64> {
        let bytes = self.bytes.get(at..at + length)?;
        let add = |sum: u64, byte: &u8| sum << 8 | u64::from(*byte);
        Some(if self.is_little_endian { bytes.iter().rev().fold(0, add) } else { bytes.iter().fold(0, add) })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn why(content: &[u8], refusal: i32) -> Option<String> {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("start");
        fs::write(&path, content).expect("write");
        explain(path.to_str().expect("UTF-8"), &io::Error::from_raw_os_error(refusal))
    }

    /// An ELF file of 64 bits for the machine of this number, with this loader.
    fn elf(machine: u8, loader: &str) -> Vec<u8> {
        let mut file = vec![0; 64 + 56];
        file[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
        (file[18], file[32], file[54], file[56]) = (machine, 64, 56, 1);
        (file[64], file[64 + 8]) = (3, 120);
        file[64 + 32] = u8::try_from(loader.len() + 1).expect("short");
        file.extend_from_slice(loader.as_bytes());
        file.push(0);
        file
    }

    #[test]
    fn what_is_missing_is_named() {
        let cases: [(&[u8], &str); 4] = [
            (b"#!/bin/sh\r\nexec true\r\n", "Windows line endings"),
            (b"#! /no/bash -e\nexit\n", "its interpreter /no/bash is missing"),
            (&elf(62, "/no/ld-linux.so.2"), "its dynamic loader /no/ld-linux.so.2 is missing"),
            (b"#!/no/such", "its interpreter /no/such is missing"),
        ];
        for (content, cause) in cases {
            let found = why(content, libc::ENOENT).unwrap_or_default();
            assert!(found.contains(cause), "{found}");
        }
        // This file and all that it needs exist.
        assert_eq!(missing("/proc/self/exe", DEPTH), None);
    }

    #[test]
    fn what_is_no_program_is_named() {
        let own = if cfg!(target_arch = "x86_64") { 62 } else { 183 };
        let cases: [(&[u8], &str); 5] = [
            (&elf(22, "/lib/ld64.so.1"), "the program is for s390x, and this machine is"),
            (b"", "the file is empty"),
            (b"\xef\xbb\xbf#!/bin/sh\n", "byte order mark"),
            (b"\xff\xfe#\0!\0", "UTF-16"),
            (b"echo hello\n", "neither a program nor a script"),
        ];
        for (content, cause) in cases {
            let found = why(content, libc::ENOEXEC).unwrap_or_default();
            assert!(found.contains(cause), "{found}");
        }
        assert_eq!(why(&elf(own, "/lib/ld.so"), libc::ENOEXEC), None);
        assert_eq!(why(b"#!/bin/sh\r\n", libc::EACCES), None);
    }

    #[test]
    fn a_script_for_env_is_known_by_its_line_end() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("start");
        let is = |line: &str| {
            fs::write(&path, format!("{line}\nexit\n")).expect("write");
            is_for_env_with_carriage_return(path.to_str().expect("UTF-8"))
        };
        assert!(is("#!/usr/bin/env bash\r"));
        // The first is correct, `env` can handle the second, and the kernel itself refuses the third.
        assert!(!is("#!/usr/bin/env bash") && !is("#!/usr/bin/env -S bash -e\r") && !is("#!/bin/sh\r"));
    }
}
