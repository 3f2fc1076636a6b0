use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::process::Command;

use proptest::prelude::*;
use tempfile::TempDir;

use super::super::compression::Compression;
use super::super::tar_reader::HEADER_BYTES_MAX;
use super::super::testing::{Tar, pack};
use super::*;

fn unpack(layer: &[u8]) -> Result<TempDir, UnpackError> {
    let dir = tempfile::tempdir().unwrap();
    let unpacked = unpack_layer(layer, dir.path(), &Digest::of(layer), &Limits::default())?;
    assert_eq!(unpacked.bytes, layer.len() as u64);
    Ok(dir)
}

fn refusal(tar: Tar) -> String {
    unpack(&tar.end()).expect_err("refused").to_string()
}

#[test]
#[ignore = "needs root"]
fn everything_a_layer_may_hold_arrives() {
    let layer = Tar::default()
        .entry(EntryType::Directory, "./", "", 0o711, b"")
        .dir("etc/")
        .entry(EntryType::Regular, "/etc/su", "", 0o4755, b"x")
        .hard("etc/su2", "./etc/su")
        .symlink("abs", "/etc/passwd")
        .entry(EntryType::Fifo, "pipe", "", 0o600, b"")
        .entry(EntryType::Char, "dev/zero", "", 0o666, b"")
        .pax("SCHILY.xattr.user.color", "red")
        .pax_then_file("mtime", "1234567890.5", "with-time", "hello")
        .end();
    let dir = unpack(&layer).unwrap();
    let at = |p: &str| fs::symlink_metadata(dir.path().join(p)).unwrap();
    assert_eq!(fs::metadata(dir.path()).unwrap().permissions().mode() & 0o7777, 0o711);
    assert_eq!((at("etc/su").mode() & 0o7777, at("etc/su").ino()), (0o4755, at("etc/su2").ino()));
    assert_eq!(
        (at("etc").mtime(), at("etc/su").mtime(), at("abs").mtime()),
        (1_000_000_000, 1_000_000_000, 1_000_000_000)
    );
    assert_eq!(fs::read_link(dir.path().join("abs")).unwrap(), Path::new("/etc/passwd"));
    assert!(at("pipe").file_type().is_fifo() && at("dev/zero").file_type().is_char_device());
    assert_eq!((at("with-time").mtime(), at("with-time").mtime_nsec()), (1_234_567_890, 500_000_000));
}

impl Tar {
    fn pax_then_file(self, key: &str, value: &str, name: &str, content: &str) -> Tar {
        // a second record right after the first would be an error; the first belongs to this spacer
        self.file("spacer", "").pax(key, value).file(name, content)
    }
}

#[test]
#[ignore = "needs root"]
fn extended_attributes_arrive_except_those_of_overlayfs() {
    let layer = Tar::default()
        .pax("SCHILY.xattr.trusted.color", "red")
        .file("a", "")
        .pax("SCHILY.xattr.trusted.overlay.redirect", "/etc")
        .dir("b")
        .end();
    let dir = unpack(&layer).unwrap();
    assert_eq!(xattr::get(dir.path().join("a"), "trusted.color").unwrap().unwrap(), b"red");
    assert_eq!(xattr::get(dir.path().join("b"), "trusted.overlay.redirect").unwrap(), None);
}

#[test]
#[ignore = "needs root"]
fn packed_layers_have_the_same_diff_id() {
    let plain = Tar::default().file("a", "hello").end();
    for how in [Compression::Plain, Compression::Gzip, Compression::Zstd] {
        let dir = tempfile::tempdir().unwrap();
        unpack_layer(&pack(&plain, how)[..], dir.path(), &Digest::of(&plain), &Limits::default()).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("a")).unwrap(), "hello");
    }
}

#[test]
#[ignore = "needs root"]
fn nothing_leads_out() {
    let outside = tempfile::tempdir().unwrap();
    let out = outside.path().to_str().unwrap().to_string();
    fs::write(outside.path().join("victim"), "safe").unwrap();
    let link = || Tar::default().symlink("l", &out);
    for (tar, names) in [
        (Tar::default().file("../evil", "x"), "../evil"),
        (Tar::default().file("a/../../evil", "x"), "a/../../evil"),
        (link().file("l/victim", "x"), "l/victim"),
        (link().dir("l/new"), "l/new"),
        (link().symlink("l/new", "x"), "l/new"),
        (link().file("l/.wh.victim", ""), "l/.wh.victim"),
        (link().file("l/.wh..wh..opq", ""), "l/.wh..wh..opq"),
        (link().entry(EntryType::Fifo, "l/p", "", 0o644, b""), "l/p"),
        (link().hard("h", "l/victim"), "h"),
        (Tar::default().hard("h", &format!("{out}/victim")), "h"),
        (Tar::default().hard("h", "../../etc/passwd"), "h"),
        (Tar::default().dir("d").hard("h", "d"), "h"),
        (Tar::default().file("h", "").hard("h", "h"), "h"),
        (Tar::default().file("f", "x").file("f/below", "y"), "f/below"),
        (Tar::default().file(".wh...", ""), ".wh..."),
        (Tar::default().file("x/.wh.", ""), "x/.wh."),
        (Tar::default().entry(EntryType::new(b'Z'), "z", "", 0o644, b""), "z"),
    ] {
        let words = refusal(tar);
        assert!(words.contains(&format!("`{names}`")), "{words}");
    }
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
    assert_eq!(fs::read_to_string(outside.path().join("victim")).unwrap(), "safe");
    assert_eq!(fs::metadata(outside.path().join("victim")).unwrap().nlink(), 1);
}

#[test]
#[ignore = "needs root"]
fn a_link_is_replaced_and_not_written_through() {
    let outside = tempfile::tempdir().unwrap();
    let victim = outside.path().join("victim");
    fs::write(&victim, "safe").unwrap();
    let to = victim.to_str().unwrap();
    let layer = Tar::default()
        .symlink("a", to)
        .file("a", "mine")
        .symlink("d", "/etc")
        .dir("d")
        .file("d/in", "x")
        .symlink("s", to)
        .hard("hs", "s")
        .end();
    let dir = unpack(&layer).unwrap();
    assert_eq!(fs::read_to_string(dir.path().join("a")).unwrap(), "mine");
    assert!(fs::symlink_metadata(dir.path().join("d")).unwrap().is_dir());
    assert!(
        fs::symlink_metadata(dir.path().join("hs")).unwrap().is_symlink(),
        "a hard link to a link is a link"
    );
    assert_eq!(fs::read_to_string(&victim).unwrap(), "safe");
}

#[test]
#[ignore = "needs root"]
fn attributes_of_an_entry_are_not_set_through_a_link() {
    let outside = tempfile::tempdir().unwrap();
    let (marker, folder) = (outside.path().join("marker"), outside.path().join("folder"));
    fs::write(&marker, "").unwrap();
    fs::create_dir(&folder).unwrap();
    let attributes = |path: &Path| {
        let about = fs::metadata(path).unwrap();
        (about.mode(), about.uid(), about.mtime(), xattr::get(path, "trusted.color").unwrap())
    };
    let before = [attributes(&marker), attributes(&folder)];
    let layer = Tar::default()
        .pax("SCHILY.xattr.trusted.color", "red")
        .symlink("link", marker.to_str().unwrap())
        .pax("uid", "12")
        .symlink("owned", marker.to_str().unwrap())
        .entry(EntryType::Link, "hard", "link", 0o707, b"")
        .symlink("first-a-link", folder.to_str().unwrap())
        .entry(EntryType::Directory, "first-a-link", "", 0o707, b"")
        .dir("first-a-folder")
        .symlink("first-a-folder", folder.to_str().unwrap())
        .end();
    let dir = unpack(&layer).unwrap();
    assert_eq!(fs::symlink_metadata(dir.path().join("owned")).unwrap().uid(), 12);
    assert_eq!([attributes(&marker), attributes(&folder)], before);
}

/// Layers built from packages contain such paths, if `lib` is a link in the distribution.
#[test]
#[ignore = "needs root"]
fn a_layer_writes_through_its_own_links() {
    let layer = Tar::default()
        .dir("usr")
        .dir("usr/lib")
        .symlink("lib", "usr/lib")
        .symlink("abs", "/usr/lib")
        .file("lib/a", "x")
        .dir("lib/d")
        .file("lib/d/b", "y")
        .file("abs/c", "z")
        .hard("hard", "lib/a")
        .symlink("lib", "nowhere")
        .pax("mtime", "5")
        .dir("twice")
        .pax("mtime", "7")
        .dir("twice")
        .end();
    let dir = unpack(&layer).unwrap();
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    assert_eq!(
        [read("usr/lib/a"), read("usr/lib/d/b"), read("usr/lib/c"), read("hard")],
        ["x", "y", "z", "x"]
    );
}

#[test]
#[ignore = "needs root"]
fn a_directory_that_was_walked_to_is_not_remembered_after_it_went() {
    let outside = tempfile::tempdir().unwrap();
    let out = outside.path().to_str().unwrap();
    let layer = Tar::default().dir("d").file("d/a", "x").symlink("d", out).file("d/evil", "x");
    assert!(refusal(layer).contains("`d/evil`"));
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
}

#[test]
#[ignore = "needs root"]
fn damage_is_refused() {
    let layer = Tar::default().file("a", &"x".repeat(5000)).end();
    let other = Digest::of(b"other");
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits::default();
    assert!(matches!(unpack_layer(&layer[..], dir.path(), &other, &limits), Err(UnpackError::DiffId { .. })));
    for cut in [100, 600, 3000, layer.len() - 1] {
        let dir = tempfile::tempdir().unwrap();
        assert!(unpack_layer(&layer[..cut], dir.path(), &Digest::of(&layer), &limits).is_err(), "{cut}");
    }
    let packed = pack(&layer, Compression::Gzip);
    let dir = tempfile::tempdir().unwrap();
    assert!(unpack_layer(&packed[..packed.len() / 2], dir.path(), &Digest::of(&layer), &limits).is_err());
}

#[test]
#[ignore = "needs root"]
fn bombs_are_refused() {
    let layer = Tar::default().file("a", &"x".repeat(100_000)).file("b", "").file("c", "").end();
    let try_with = |limits: Limits| {
        let dir = tempfile::tempdir().unwrap();
        unpack_layer(&layer[..], dir.path(), &Digest::of(&layer), &limits).unwrap_err().to_string()
    };
    assert_eq!(
        try_with(Limits { layer_bytes: 50_000, ..Limits::default() }),
        "refuse layer: more than 50000 bytes"
    );
    assert_eq!(try_with(Limits { entries: 2, ..Limits::default() }), "refuse layer: more than 2 entries");
    let name = "x".repeat(usize::try_from(HEADER_BYTES_MAX).unwrap() + 1);
    let long = Tar::default()
        .entry(EntryType::GNULongName, "././@LongLink", "", 0o644, name.as_bytes())
        .file("a", "")
        .end();
    assert!(matches!(unpack(&long), Err(UnpackError::Read { .. })), "a name of megabytes");
}

/// A small layer may contain files with terabytes of zeros: the limit applies to the size of the files, not of the
/// archive.
#[test]
fn holes_are_counted_and_stay_holes() {
    let dir = tempfile::tempdir().unwrap();
    fs::File::create(dir.path().join("hole")).unwrap().set_len(60 << 30).unwrap();
    fs::File::create(dir.path().join("more")).unwrap().set_len(60 << 30).unwrap();
    fs::copy("/bin/true", dir.path().join("program")).unwrap();
    let tar = |names: &[&str]| {
        let made = Command::new("tar").arg("-cSC").arg(dir.path()).args(names).output().unwrap();
        assert!(made.status.success());
        made.stdout
    };
    let unpacked = unpack(&tar(&["hole", "program"])).unwrap();
    let there = fs::metadata(unpacked.path().join("hole")).unwrap();
    assert_eq!(there.len(), 60 << 30);
    assert!(there.blocks() < 100, "{} blocks", there.blocks());
    assert_eq!(fs::read(unpacked.path().join("program")).unwrap(), fs::read("/bin/true").unwrap());
    let why = unpack(&tar(&["hole", "more"])).unwrap_err().to_string();
    assert_eq!(why, format!("refuse layer: more than {} bytes", 64u64 << 30));
}

#[test]
fn names_that_no_file_can_have_are_refused() {
    let long = "d/".repeat(2048);
    let layer = Tar::default().entry(EntryType::GNULongName, "././@LongLink", "", 0o644, long.as_bytes());
    let why = refusal(layer.file("a", ""));
    assert!(why.ends_with("longer than Linux allows") && why.len() < 300, "{why}");
}

#[test]
#[ignore = "needs root"]
fn whiteouts_hide_through_a_real_overlay() {
    let lower = unpack(
        &Tar::default().file("gone", "x").file("d/old", "x").file("r/old", "x").file("kept", "x").end(),
    )
    .unwrap();
    let upper = Tar::default()
        .file(".wh.gone", "")
        .file("d/new", "y")
        .file("d/.wh..wh..opq", "")
        .file(".wh.r", "")
        .dir("r")
        .file("r/new", "y");
    let upper = unpack(&upper.end()).unwrap();
    let target = tempfile::tempdir().unwrap();
    let option = format!("lowerdir={}:{}", upper.path().display(), lower.path().display());
    let mount = |args: &[&str]| assert!(Command::new(args[0]).args(&args[1..]).status().unwrap().success());
    mount(&["mount", "-t", "overlay", "overlay", "-o", &option, target.path().to_str().unwrap()]);
    let list = |p: &str| {
        let mut names: Vec<_> =
            fs::read_dir(target.path().join(p)).unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        names
    };
    let seen = (list(""), list("d"), list("r"));
    mount(&["umount", target.path().to_str().unwrap()]);
    assert_eq!(seen, (vec!["d".into(), "kept".into(), "r".into()], vec!["new".into()], vec!["new".into()]));
}

/// Blank numbers mean 0; `tar::Builder` leaves the owner blank.
#[test]
#[ignore = "needs root"]
fn blank_owners_are_root() {
    let mut header = tar::Header::new_gnu();
    header.set_size(1);
    header.set_mode(0o640);
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_data(&mut header, "a", &b"x"[..]).unwrap();
    let dir = unpack(&builder.into_inner().unwrap()).unwrap();
    let there = fs::metadata(dir.path().join("a")).unwrap();
    assert_eq!((there.uid(), there.gid(), there.mode() & 0o7777), (0, 0, 0o640));
}

/// The capabilities `cap_dac_override` and `cap_fowner` together are stored as a newline, which must not end the
/// record.
#[test]
#[ignore = "needs root, setcap"]
fn capabilities_hold_any_byte() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("program");
    fs::write(&program, "x").unwrap();
    let long = "n".repeat(150);
    fs::write(dir.path().join(&long), "y").unwrap();
    let run = |args: &[&str]| {
        let done = Command::new(args[0]).args(&args[1..]).current_dir(dir.path()).output().unwrap();
        assert!(done.status.success(), "{args:?}: {}", String::from_utf8_lossy(&done.stderr));
        done.stdout
    };
    run(&["setcap", "cap_dac_override,cap_fowner+ep", "program"]);
    xattr::set(dir.path().join(&long), "trusted.signature", b"\n\n\n").unwrap();
    let capability = xattr::get(&program, "security.capability").unwrap().unwrap();
    assert!(capability.contains(&b'\n'));
    let layer = run(&["tar", "-cf-", "--format=posix", "--xattrs", "--xattrs-include=*", "."]);
    let unpacked = unpack(&layer).unwrap();
    let attribute = |file: &str, name: &str| xattr::get(unpacked.path().join(file), name).unwrap();
    assert_eq!(attribute("program", "security.capability"), Some(capability));
    assert_eq!(attribute(&long, "trusted.signature").as_deref(), Some(&b"\n\n\n"[..]));
}

#[test]
#[ignore = "needs root"]
fn directories_that_are_not_listed_are_told() {
    let layer = Tar::default()
        .dir("usr")
        .dir("usr/lib")
        .symlink("lib", "usr/lib")
        .file("lib/new/x", "")
        .file("tmp/a/x", "")
        .file("later/x", "")
        .dir("later")
        .file("gone/deep/x", "")
        .file("gone", "")
        .end();
    let dir = tempfile::tempdir().unwrap();
    let unpacked = unpack_layer(&layer[..], dir.path(), &Digest::of(&layer), &Limits::default()).unwrap();
    let implied: Vec<_> = unpacked.implied.iter().map(|p| p.to_str().unwrap()).collect();
    assert_eq!(implied, ["tmp", "tmp/a", "usr/lib/new"]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn noise_in_a_layer_never_panics(at in 0usize..3000, noise in proptest::collection::vec(any::<u8>(), 1..64)) {
        let mut layer = Tar::default().dir("a").file("a/b", "hello").symlink("c", "a").hard("d", "a/b").end();
        for (n, byte) in noise.iter().enumerate() {
            if let Some(place) = layer.get_mut(at + n) { *place = *byte; }
        }
        let dir = tempfile::tempdir().unwrap();
        drop(unpack_layer(&layer[..], dir.path(), &Digest::of(&layer), &Limits::default()));
    }
}
