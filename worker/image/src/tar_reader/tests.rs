use std::fs;
use std::os::unix::fs::FileExt;
use std::process::Command;

use super::*;

/// Returns name and content of every file in an archive.
fn files(archive: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut reader = TarReader::new(archive);
    let mut files = Vec::new();
    while let Some(entry) = reader.next_entry().unwrap() {
        let (mut content, mut buffer) = (Vec::new(), [0; 1000]);
        loop {
            match reader.next_piece(&mut buffer).unwrap() {
                Piece::Hole(bytes) => content.resize(content.len() + usize::try_from(bytes).unwrap(), 0),
                Piece::Data(0) => break,
                Piece::Data(bytes) => content.extend_from_slice(&buffer[..bytes]),
            }
        }
        assert_eq!(content.len() as u64, entry.size);
        files.push((String::from_utf8(entry.name).unwrap(), content));
    }
    files
}

fn gnu_tar(dir: &std::path::Path, options: &[&str]) -> Vec<u8> {
    let made = Command::new("tar")
        .args(["-c", "-f", "-"])
        .args(options)
        .arg("-C")
        .arg(dir)
        .arg(".")
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    made.stdout
}

#[test]
fn sparse_files_of_every_format_are_whole() {
    let dir = tempfile::tempdir().unwrap();
    let file = fs::File::create(dir.path().join("sparse")).unwrap();
    // More pieces than fit into the header and the first block after it.
    for n in 0..40u64 {
        file.write_all_at(format!("piece {n}").as_bytes(), n * 65536 + 100).unwrap();
    }
    file.set_len(4_000_000).unwrap();
    fs::write(dir.path().join("whole"), "after it").unwrap();
    let wanted = fs::read(dir.path().join("sparse")).unwrap();
    for format in [
        &["-S", "--format=gnu"][..],
        &["-S", "--format=posix", "--sparse-version=0.0"],
        &["-S", "--format=posix", "--sparse-version=0.1"],
        &["-S", "--format=posix", "--sparse-version=1.0"],
    ] {
        let archive = gnu_tar(dir.path(), format);
        assert!(archive.len() < 1_000_000, "{format:?} has no holes");
        let found = files(&archive);
        let content = |name: &str| &found.iter().find(|(n, _)| n == name).unwrap().1;
        assert!(*content("./sparse") == wanted, "{format:?}");
        assert_eq!(content("./whole"), b"after it", "{format:?}");
    }
}

#[test]
fn long_names_of_every_format_are_whole() {
    let dir = tempfile::tempdir().unwrap();
    let (part, file) = ("d".repeat(90), "f".repeat(60));
    fs::create_dir(dir.path().join(&part)).unwrap();
    fs::write(dir.path().join(&part).join(&file), "x").unwrap();
    for format in ["--format=gnu", "--format=posix", "--format=ustar"] {
        let found = files(&gnu_tar(dir.path(), &[format]));
        assert!(found.contains(&(format!("./{part}/{file}"), b"x".to_vec())), "{format}: {found:?}");
    }
}

#[test]
fn numbers_are_octal_or_binary_or_blank() {
    for (field, expected) in [
        (&b"0000644\0"[..], 0o644),
        (b"   644 \0", 0o644),
        (b"\0\0\0\0\0\0\0\0", 0),
        (b"        ", 0),
        (b"\x80\0\0\0\0\0\x01\x02", 258),
        (b"\xff\xff\xff\xff\xff\xff\xff\xfe", -2),
    ] {
        assert_eq!(number(field).unwrap(), expected, "{field:?}");
    }
    for bad in [&b"0000648\0"[..], b"-1\0\0\0\0\0\0", b"\x80\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"] {
        assert!(number(bad).is_err(), "{bad:?}");
    }
}

#[test]
fn what_is_no_tar_is_told_from_a_damaged_one() {
    let is_none = |bytes: &[u8]| {
        let error = TarReader::new(bytes).next_entry().unwrap_err();
        error.get_ref().is_some_and(|e| e.is::<NoHeader>())
    };
    assert!(is_none(br#"{"a":1}"#) && is_none(&b"text ".repeat(1000)));
    assert!(TarReader::new(&b""[..]).next_entry().unwrap().is_none());
}

/// `docker build -f - .` sends such an archive.
#[test]
fn an_archive_may_end_with_its_last_content() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("f"), "hi").unwrap();
    let archive = gnu_tar(dir.path(), &["--format=ustar"]);
    let at = archive.windows(2).position(|two| two == b"hi").unwrap();
    let expected = [("./".to_owned(), Vec::new()), ("./f".to_owned(), b"hi".to_vec())];
    assert_eq!(files(&archive[..at + 2]), expected);
    let mut reader = TarReader::new(&archive[..at + 3]);
    let (_, _) = (reader.next_entry().unwrap(), reader.next_entry().unwrap());
    assert!(reader.next_entry().is_err(), "cut off within the padding");
}
