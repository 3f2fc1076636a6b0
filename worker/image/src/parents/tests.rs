use std::process::Command;

use tar::EntryType;

use super::super::testing::{Tar, docker_archive};
use super::*;

async fn store_with(layers: &[Vec<u8>]) -> (tempfile::TempDir, ImageStore) {
    let dir = tempfile::tempdir().unwrap();
    let store = ImageStore::open(dir.path().join("s")).unwrap();
    store.load_archive(&docker_archive(&["a:1"], layers)[..]).await.unwrap();
    (dir, store)
}

/// Returns mode and owner of each path in a container of the image; an empty text if the path does not exist.
fn seen(image: &super::super::Image, paths: &[&str]) -> Vec<String> {
    let root = tempfile::tempdir().unwrap();
    let lower: Vec<_> = image.layers.iter().rev().map(|layer| layer.display().to_string()).collect();
    let run = |args: &[&str]| assert!(Command::new(args[0]).args(&args[1..]).status().unwrap().success());
    let at = root.path().to_str().unwrap();
    run(&["mount", "-t", "overlay", "overlay", "-o", &format!("lowerdir={}", lower.join(":")), at]);
    let look = |path: &&str| match fs::symlink_metadata(root.path().join(path)) {
        Ok(about) => format!("{:o} {}", about.mode() & 0o7777, about.uid()),
        Err(_) => String::new(),
    };
    let seen = paths.iter().map(look).collect();
    run(&["umount", at]);
    seen
}

fn base() -> Vec<u8> {
    Tar::default()
        .entry(EntryType::Directory, "tmp", "", 0o1777, b"")
        .entry(EntryType::Directory, "home", "", 0o711, b"")
        .pax("uid", "1000")
        .entry(EntryType::Directory, "home/app", "", 0o750, b"")
        .dir("usr")
        .entry(EntryType::Directory, "usr/lib", "", 0o700, b"")
        .entry(EntryType::Directory, "old", "", 0o700, b"")
        .end()
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_directory_that_is_not_listed_stays_as_it_was() {
    let upper = Tar::default().file("tmp/x", "").file("home/app/y", "").file("new/z", "").end();
    let more = Tar::default().file("home/app/more", "").end();
    let (_dir, store) = store_with(&[base(), upper, more]).await;
    let image = store.resolve("a:1").unwrap();
    let paths = ["tmp", "tmp/x", "home", "home/app", "home/app/y", "home/app/more", "new"];
    let expected = ["1777 0", "644 0", "711 0", "750 1000", "644 0", "644 0", "755 0"];
    assert_eq!(seen(&image, &paths), expected);
    store.remove("a:1", false).unwrap();
    assert!(!store.inner.parents_dir(&image.id).exists());
}

#[tokio::test]
#[ignore = "needs root"]
async fn what_was_removed_or_replaced_is_not_brought_back() {
    let upper =
        Tar::default().file("tmp/x", "").file("home/app/y", "").file("usr/lib/z", "").file("old/x", "").end();
    let top = Tar::default()
        .file(".wh.tmp", "")
        .dir("home")
        .file("home/.wh..wh..opq", "")
        .dir("usr")
        .symlink("usr/lib", "../lib")
        .entry(EntryType::Directory, "old", "", 0o711, b"")
        .end();
    let (_dir, store) = store_with(&[base(), upper, top]).await;
    let seen = seen(&store.resolve("a:1").unwrap(), &["tmp", "home", "home/app", "usr/lib", "old"]);
    assert_eq!(seen, ["", "755 0", "", "777 0", "711 0"]);
}

/// Version 0.1 did not record the directories that layers do not list.
#[tokio::test]
#[ignore = "needs root"]
async fn images_of_an_older_store_are_mended_when_they_are_used() {
    let upper = Tar::default().dir("etc").file("tmp/x", "").end();
    let (dir, store) = store_with(&[base(), upper]).await;
    let id = store.resolve("a:1").unwrap().id;
    drop(store);
    let root = dir.path().join("s");
    fs::remove_dir_all(root.join("parents")).unwrap();
    for layer in fs::read_dir(root.join("layers")).unwrap() {
        fs::remove_file(layer.unwrap().path().join(IMPLIED)).unwrap();
    }
    let store = ImageStore::open(root).unwrap();
    assert_eq!(store.resolve("a:1").unwrap().layers.len(), 2);
    let image = store.lease("task", id.as_str()).unwrap();
    assert_eq!(seen(&image, &["tmp", "etc", "home"]), ["1777 0", "755 0", "711 0"]);
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_image_whose_layers_list_all_has_none_of_its_own() {
    let upper = Tar::default().dir("tmp").file("tmp/x", "").end();
    let (_dir, store) = store_with(&[base(), upper]).await;
    assert_eq!(store.resolve("a:1").unwrap().layers.len(), 2);
}
