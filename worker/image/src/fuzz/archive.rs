//! Fuzz target `archive`: the input is a tar archive, in which the checksums of ustar headers need not be right.

use std::fs;
use std::path::Path;

use tar::{EntryType, Header};

use super::{LIMITS, append, check_unpacking, confined, layer, pax};
use crate::archive::Staged;
use crate::digest::Digest;
use crate::ingest::Temp;
use crate::tar_reader::{Piece, TarReader};

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let with_records = |records: &[&str], content: &[u8]| {
        let records: Vec<u8> = records.iter().flat_map(|record| pax(record.as_bytes())).collect();
        let mut tar = Vec::new();
        append(&mut tar, b'x', b"pax", b"", &records);
        append(&mut tar, b'0', b"manifest.json", b"", content);
        tar
    };
    let mut sparse = Header::new_gnu();
    sparse.set_entry_type(EntryType::GNUSparse);
    sparse.as_old_mut().name[0] = b's';
    sparse.set_size(2);
    let gnu = sparse.as_gnu_mut().expect("a GNU header");
    gnu.set_real_size(9);
    gnu.sparse[0].set_offset(4);
    gnu.sparse[0].set_length(2);
    let map = [&b"1\n4\n2\n"[..], &[0; 506], b"ab"].concat();
    vec![
        layer::archive(b"0a/b text\n2manifest.json a/b"),
        with_records(&["mtime=-1.25", "size=2", "uid=0", "SCHILY.xattr.user.a=b"], b"ab"),
        with_records(&["GNU.sparse.size=9", "GNU.sparse.offset=4", "GNU.sparse.numbytes=2"], b"ab"),
        with_records(&["GNU.sparse.size=9", "GNU.sparse.map=0,1,4,1"], b"ab"),
        with_records(&["GNU.sparse.major=1", "GNU.sparse.realsize=9", "GNU.sparse.name=s"], &map),
        [sparse.as_bytes(), &b"ab"[..]].concat(),
        zstd::encode_all(&layer::archive(b"0a text")[..], 1).expect("memory for a short archive"),
    ]
}

/// Checks that entries have the size in their headers, and that nothing is written outside of the target directory.
/// `scratch`: an empty directory.
pub fn check(input: &[u8], scratch: &Path) {
    let tar = with_checksums(input);
    drop(check_entries(&tar));
    check_unpacking(&tar, scratch);
    confined(&scratch.join("image"), |target| {
        let Ok(staged) = Staged::read(&tar[..], Temp(target.join("staged")), &LIMITS) else { return };
        if let Ok(file) = staged.file("manifest.json") {
            let content = fs::read(&file.path).expect("a staged file exists");
            assert_eq!((content.len() as u64, &Digest::of(&content)), (file.size, &file.digest));
        }
    });
}

fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut tar = input.to_vec();
    for block in tar.as_chunks_mut::<512>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = Header::from_byte_slice(block).clone();
        header.set_cksum();
        *block = *header.as_bytes();
    }
    tar
}

/// Returns the number of entries.
fn check_entries(tar: &[u8]) -> std::io::Result<usize> {
    let (mut reader, mut count) = (TarReader::new(tar), 0);
    while let Some(entry) = reader.next_entry()? {
        assert!((0..1_000_000_000).contains(&entry.time.tv_nsec()), "{entry:?}");
        let mut size = 0;
        loop {
            size += match reader.next_piece(&mut [0; 100])? {
                Piece::Data(0) => break,
                Piece::Data(bytes) => bytes as u64,
                Piece::Hole(bytes) => bytes,
            };
        }
        assert_eq!(size, entry.size, "{entry:?}");
        count += 1;
    }
    Ok(count)
}

#[test]
#[ignore = "needs root"]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed, tempfile::tempdir().unwrap().path()));
}

#[test]
fn uncompressed_seeds_have_entries() {
    for seed in seeds().split_last().unwrap().1 {
        assert_ne!(check_entries(&with_checksums(seed)).unwrap(), 0);
    }
}
