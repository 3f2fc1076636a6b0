use proptest::prelude::*;
use swarm_types::container::health::HealthTest;
use tokio::io::AsyncReadExt;

use super::super::testing::{Tar, config, docker_archive, oci_archive, pack};
use super::*;

fn store() -> (tempfile::TempDir, ImageStore) {
    let dir = tempfile::tempdir().unwrap();
    let store = ImageStore::open(dir.path().join("images")).unwrap();
    (dir, store)
}

fn layers() -> Vec<Vec<u8>> {
    vec![
        Tar::default().file("bin/a", "lower").end(),
        Tar::default().file("b", "upper").file(".wh.bin", "").end(),
    ]
}

/// Checks that nothing of a refused archive is left: neither in the index, nor on disk after a collection.
fn assert_empty(store: &ImageStore) {
    assert!(store.list().is_empty());
    store.prune_if(&|_| true).unwrap();
    for dir in ["layers", "blobs/sha256", "tmp"] {
        assert_eq!(std::fs::read_dir(store.inner.root.join(dir)).unwrap().count(), 0, "{dir}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn docker_archives_load_however_packed() {
    for how in [Compression::Plain, Compression::Gzip, Compression::Zstd] {
        let (_dir, store) = store();
        let archive = pack(&docker_archive(&["web:1", "reg:5000/web:2"], &layers()), how);
        let loaded = store.load_archive(&archive[..]).await.unwrap();
        assert_eq!(loaded[0].lines(), ["Loaded image: web:1", "Loaded image: reg:5000/web:2"]);
        let image = store.resolve("web:1").unwrap();
        assert_eq!((image.id.clone(), image.layers.len()), (Digest::of(&config(&layers())), 2));
        assert_eq!(std::fs::read_to_string(image.layers[0].join("bin/a")).unwrap(), "lower");
        assert_eq!(image.config.healthcheck.as_ref().unwrap().test, HealthTest::Exec(vec!["true".into()]));
        assert_eq!(store.resolve(&image.id.hex()[..6]).unwrap().repo_tags, ["web:1", "reg:5000/web:2"]);
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn layouts_load_with_packed_layers_and_share_what_is_there() {
    let (_dir, store) = store();
    store.load_archive(&docker_archive(&["web:1"], &layers()[..1])[..]).await.unwrap();
    for how in [Compression::Gzip, Compression::Zstd, Compression::Plain] {
        let loaded = store
            .load_archive(&oci_archive("docker.io/library/oci:latest", &layers(), how)[..])
            .await
            .unwrap();
        assert_eq!(loaded[0].lines(), ["Loaded image: oci:latest"]);
    }
    assert_eq!(std::fs::read_dir(store.inner.root.join("layers")).unwrap().count(), 2);
    assert_eq!(store.list().len(), 2);
    assert_eq!(store.resolve("web:1").unwrap().layers[0], store.resolve("oci").unwrap().layers[0]);
}

#[tokio::test]
#[ignore = "needs root"]
async fn broken_archives_are_refused_whole() {
    let good = docker_archive(&["web:1"], &layers());
    let (_dir, store) = store();
    let words = |archive: Vec<u8>| {
        let store = store.clone();
        async move {
            let error = store.load_archive(&archive[..]).await.unwrap_err();
            assert_eq!(error.class(), super::super::ErrorClass::Fatal);
            error.to_string()
        }
    };
    let no_archive = "this is not a docker save archive or an OCI layout";
    for other in [Vec::new(), Tar::default().file("etc/passwd", "").end()] {
        let expected = format!("{no_archive}: it contains neither manifest.json nor index.json");
        assert_eq!(words(other).await, expected);
    }
    for other in [b"no tar at all".repeat(100), br#"{"short":"text"}"#.to_vec()] {
        assert_eq!(words(other).await, no_archive);
    }
    let exported = Tar::default().file(".dockerenv", "").file("etc/passwd", "").end();
    assert!(words(exported).await.contains("created by docker export"));
    let packed = [&[0xfd][..], b"7zXZ and so on"].concat();
    let error = store.load_archive(&packed[..]).await.unwrap_err();
    assert!(std::error::Error::source(&error).unwrap().to_string().contains("compressed with xz"), "{error}");
    let packed = pack(&good, Compression::Gzip);
    for cut in [700, good.len() / 4, good.len() / 2] {
        words(good[..cut].to_vec()).await;
    }
    for cut in [20, packed.len() / 4, packed.len() / 2] {
        words(packed[..cut].to_vec()).await;
    }
    let missing =
        Tar::default().file("manifest.json", r#"[{"Config":"../../etc/passwd","Layers":[]}]"#).end();
    assert_eq!(words(missing).await, "invalid archive: `../../etc/passwd` is missing");
    let named = Tar::default()
        .file(&format!("{}.json", "a".repeat(64)), "{}")
        .file("manifest.json", &format!(r#"[{{"Config":"{}.json"}}]"#, "a".repeat(64)));
    assert!(words(named.end()).await.contains("has digest"));
    let loop_ = Tar::default().symlink("manifest.json", "x").symlink("x", "manifest.json").end();
    assert!(words(loop_).await.contains("neither"));
    let mut evil = layers();
    evil.push(Tar::default().file("../out", "x").end());
    let error = store.load_archive(&docker_archive(&["evil:1"], &evil)[..]).await.unwrap_err();
    assert!(
        matches!(&error, LoadError::Unpack { source, .. } if source.to_string().contains("`../out`")),
        "{error}"
    );
    assert!(words(docker_archive(&["Upper:1"], &layers())).await.contains("name `Upper:1`"));
    assert_empty(&store);
}

/// Returns an archive of `docker save` for an image with several platforms: `manifest.json` lists only the first.
fn saved_elsewhere(machines: &[&str], with_index: bool) -> Vec<u8> {
    let layer = layers().remove(0);
    let (mut files, mut entries, mut first) = (vec![layer.clone()], Vec::new(), String::new());
    let describe = |bytes: &[u8]| serde_json::json!({"digest": Digest::of(bytes), "size": bytes.len()});
    for machine in machines {
        let mut config: serde_json::Value =
            serde_json::from_slice(&config(std::slice::from_ref(&layer))).unwrap();
        config["architecture"] = (*machine).into();
        let config = config.to_string().into_bytes();
        let manifest = serde_json::json!({"schemaVersion": 2, "config": describe(&config), "layers": [describe(&layer)]});
        let manifest = manifest.to_string().into_bytes();
        let mut entry = describe(&manifest);
        entry["platform"] = serde_json::json!({"os": "linux", "architecture": machine});
        entries.push(entry);
        if first.is_empty() {
            first = format!("blobs/sha256/{}", Digest::of(&config).hex());
        }
        files.extend([config, manifest]);
    }
    let index = serde_json::json!({"schemaVersion": 2, "manifests": entries}).to_string().into_bytes();
    let mut top = describe(&index);
    top["annotations"] = serde_json::json!({"io.containerd.image.name": "docker.io/library/two:1"});
    let top = serde_json::json!({"schemaVersion": 2, "manifests": [top]}).to_string();
    files.push(index);
    let layer = format!("blobs/sha256/{}", Digest::of(&layer).hex());
    let manifest =
        serde_json::json!([{"Config": first, "RepoTags": ["two:1"], "Layers": [layer]}]).to_string();
    let mut tar = Tar::default().file("manifest.json", &manifest);
    if with_index {
        tar = tar.file("index.json", &top).file("oci-layout", "{}");
    }
    for file in &files {
        let name = format!("blobs/sha256/{}", Digest::of(file).hex());
        tar = tar.entry(tar::EntryType::Regular, &name, "", 0o644, file);
    }
    tar.end()
}

#[tokio::test]
#[ignore = "needs root"]
async fn of_an_image_for_several_machines_ours_is_taken() {
    let ours = platform::architecture();
    let (_dir, store) = store();
    let loaded = store.load_archive(&saved_elsewhere(&["s390x", ours], true)[..]).await.unwrap();
    assert_eq!(loaded[0].lines(), ["Loaded image: two:1"]);
    assert_eq!(store.resolve("two:1").unwrap().config.architecture, ours);
}

#[tokio::test]
async fn an_image_for_other_machines_alone_is_refused() {
    let (_dir, store) = store();
    for (machines, with_index, others) in [
        (&["s390x"][..], false, "linux/s390x"),
        (&["s390x", "riscv128"], true, "linux/riscv128, linux/s390x"),
    ] {
        let error = store.load_archive(&saved_elsewhere(machines, with_index)[..]).await.unwrap_err();
        let expected = format!("no image for {} in the archive, only for {others}", platform::name());
        assert_eq!(error.to_string(), expected);
    }
    assert_empty(&store);
}

/// Docker 24 omits the layers in its `index.json`, and images without a name.
#[tokio::test]
#[ignore = "needs root"]
async fn what_docker_24_saves_is_loaded_by_its_other_list() {
    let config = config(&layers());
    let blob = |bytes: &[u8]| format!("blobs/sha256/{}", Digest::of(bytes).hex());
    let describe = |bytes: &[u8]| serde_json::json!({"digest": Digest::of(bytes), "size": bytes.len()});
    let manifest =
        serde_json::json!({"schemaVersion": 2, "config": describe(&config), "layers": []}).to_string();
    for manifests in [vec![describe(manifest.as_bytes())], vec![]] {
        let index = serde_json::json!({"schemaVersion": 2, "manifests": manifests}).to_string();
        let paths: Vec<_> = layers().iter().map(|layer| blob(layer)).collect();
        let saved = serde_json::json!([{"Config": blob(&config), "RepoTags": ["old:1"], "Layers": paths}]);
        let mut tar = Tar::default().file("index.json", &index).file("manifest.json", &saved.to_string());
        for file in layers().iter().chain([&config, &manifest.clone().into_bytes()]) {
            tar = tar.entry(tar::EntryType::Regular, &blob(file), "", 0o644, file);
        }
        let (_dir, store) = store();
        let loaded = store.load_archive(&tar.end()[..]).await.unwrap();
        assert_eq!(loaded[0].lines(), ["Loaded image: old:1"]);
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_changed_byte_of_a_blob_is_found() {
    let archive = oci_archive("a:1", &layers(), Compression::Gzip);
    let (_dir, store) = store();
    let needle = pack(&layers()[0], Compression::Gzip);
    let at = archive.windows(needle.len()).position(|w| w == needle).unwrap();
    let mut bad = archive.clone();
    bad[at + 20] ^= 1;
    assert!(matches!(store.load_archive(&bad[..]).await, Err(LoadError::Digest { .. })));
    assert_empty(&store);
    store.load_archive(&archive[..]).await.unwrap();
}

/// Holes of a file in an archive use no space on disk.
#[tokio::test]
async fn holes_of_an_archive_stay_holes() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempfile::tempdir().unwrap();
    std::fs::File::create(dir.path().join("hole")).unwrap().set_len(4 << 20).unwrap();
    let (_store_dir, store) = store();
    for format in ["--format=gnu", "--format=posix"] {
        let tar = std::process::Command::new("tar")
            .args(["-cS", format, "-C"])
            .arg(dir.path())
            .arg("hole")
            .output()
            .unwrap();
        assert!(tar.status.success() && tar.stdout.len() < 20_000);
        let ingest = Ingest::new(&store);
        let staged = Staged::read(&tar.stdout[..], ingest.temp(), &store.inner.settings.limits).unwrap();
        let file = staged.file("hole").unwrap();
        let there = std::fs::metadata(&file.path).unwrap();
        assert_eq!((file.size, there.len()), (4 << 20, 4 << 20), "{format}");
        assert!(there.blocks() < 100, "{format}: {} blocks", there.blocks());
        assert_eq!(file.digest, Digest::of(&std::fs::read(&file.path).unwrap()), "{format}");
    }
}

#[tokio::test]
async fn a_stream_that_fails_is_an_error() {
    let good = docker_archive(&["web:1"], &layers());
    let (_dir, store) = store();
    let failing = tokio_util::io::StreamReader::new(futures::stream::iter([
        Ok(Bytes::copy_from_slice(&good[..2000])),
        Err(io::Error::other("connection reset")),
    ]));
    assert!(matches!(store.load_archive(failing).await, Err(LoadError::Read { .. })));
    assert_empty(&store);
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_exported_image_is_the_same_elsewhere() {
    let (_a, here) = store();
    let (_b, there) = store();
    here.load_archive(&oci_archive("a:1", &layers(), Compression::Gzip)[..]).await.unwrap();
    here.tag("a:1", &Reference::parse("b/c:2").unwrap()).unwrap();
    let mut bytes = Vec::new();
    here.export("a:1").unwrap().read_to_end(&mut bytes).await.unwrap();
    let loaded = there.load_archive(&bytes[..]).await.unwrap();
    assert_eq!(loaded[0].names, ["b/c:2", "a:1"]);
    let (x, y) = (here.resolve("a:1").unwrap(), there.resolve("b/c:2").unwrap());
    assert_eq!((x.id, x.size, x.repo_tags), (y.id, y.size, y.repo_tags));
    assert!(matches!(here.export("nope").map(|_| ()), Err(super::super::ExportError::NoSuchImage(_))));
}

/// The layer came with another image, with another compression: the digest of each image must stay valid on other
/// nodes.
#[tokio::test]
#[ignore = "needs root"]
async fn another_node_gets_an_image_by_its_digest_and_nothing_else() {
    let (_a, here) = store();
    let (_b, there) = store();
    here.load_archive(&docker_archive(&["other:1"], &layers())[..]).await.unwrap();
    here.load_archive(&oci_archive("reg:5000/app:1", &layers(), Compression::Gzip)[..]).await.unwrap();
    let id = here.resolve("other:1").unwrap().id;
    let documents = here.inner.state().index.images[&id].documents.clone();
    assert_eq!(documents.len(), 2);
    for digest in documents {
        let name = Reference::parse("reg:5000/app").unwrap().with_digest(digest.clone()).to_string();
        here.inner.state().index.references.insert(name, id.clone());
        let wanted = Reference::parse(&format!("reg:5000/app:1@{digest}")).unwrap();
        let mut bytes = Vec::new();
        here.export_as(&wanted).unwrap().read_to_end(&mut bytes).await.unwrap();
        there.load_only(&bytes[..], &wanted).await.unwrap();
        let image = there.resolve(&wanted.to_string()).unwrap();
        assert_eq!((image.repo_tags, image.layers.len()), (vec!["reg:5000/app:1".to_owned()], 2));
    }
    let names: Vec<_> = there.list().into_iter().flat_map(|image| image.repo_tags).collect();
    assert_eq!(names, ["reg:5000/app:1"], "other:1 was not asked for");
}

/// The other node may be malicious.
#[tokio::test]
#[ignore = "needs root"]
async fn what_another_node_sends_is_not_taken_for_more_than_it_is() {
    let (_dir, store) = store();
    let wanted = Reference::parse(&format!("app:1@{}", Digest::of(b"good"))).unwrap();
    let name = wanted.canonical().to_string();
    for evil in [
        oci_archive(&name, &layers(), Compression::Gzip),
        docker_archive(&[&name, "nginx:latest"], &layers()),
        docker_archive(&["app:1"], &layers()),
    ] {
        assert!(store.load_only(&evil[..], &wanted).await.is_err());
    }
    let tag = Reference::parse("app:1").unwrap();
    store.load_only(&docker_archive(&["app:1", "nginx:latest"], &layers())[..], &tag).await.unwrap();
    assert!(store.resolve("app:1").is_some() && store.resolve("nginx:latest").is_none());
}

#[tokio::test]
#[ignore = "needs root"]
async fn many_load_the_same_at_once() {
    let (_dir, store) = store();
    let archive = docker_archive(&["web:1"], &layers());
    let loads = (0..6).map(|_| store.load_archive(&archive[..]));
    for done in futures::future::join_all(loads).await {
        done.unwrap();
    }
    assert_eq!((store.list().len(), store.inner.state().pins.len()), (1, 0));
    assert_eq!(std::fs::read_dir(store.inner.root.join("tmp")).unwrap().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn noise_never_panics(noise in proptest::collection::vec(any::<u8>(), 0..2000), at in 0usize..12_000, packed in 0usize..3) {
        let how = [Compression::Plain, Compression::Gzip, Compression::Zstd][packed];
        let (_dir, store) = store();
        drop(load(&store, &noise[..], None, &[]));
        let mut archive = docker_archive(&["web:1"], &layers());
        for (n, byte) in noise.iter().take(40).enumerate() {
            if let Some(place) = archive.get_mut(at + n) { *place = *byte; }
        }
        drop(load(&store, &pack(&archive, how)[..], None, &[]));
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn saved_layers_are_all_of_one_kind() {
    for (has_plain_base, expected) in [(true, Compression::Plain), (false, Compression::Gzip)] {
        let ((_dir, from), (_other, to)) = (store(), store());
        if has_plain_base {
            from.load_archive(&docker_archive(&["base:1"], &layers()[..1])[..]).await.unwrap();
        }
        from.load_archive(&oci_archive("docker.io/library/app:1", &layers(), Compression::Gzip)[..])
            .await
            .unwrap();
        let mut archive = Vec::new();
        from.save(&["app:1".into()]).unwrap().read_to_end(&mut archive).await.unwrap();
        let mut files = std::collections::BTreeMap::new();
        for entry in tar::Archive::new(&archive[..]).entries().unwrap() {
            let (mut entry, mut content) = (entry.unwrap(), Vec::new());
            std::io::copy(&mut entry, &mut content).unwrap();
            files.insert(entry.path().unwrap().display().to_string(), content);
        }
        let table: serde_json::Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        let paths = table[0]["Layers"].as_array().unwrap();
        let saved: Vec<Vec<u8>> = paths.iter().map(|path| files[path.as_str().unwrap()].clone()).collect();
        assert_eq!(saved, layers().iter().map(|layer| pack(layer, expected)).collect::<Vec<_>>());
        to.load_archive(&archive[..]).await.unwrap();
        assert_eq!(to.resolve("app:1").unwrap().id, from.resolve("app:1").unwrap().id);
    }
}

/// Loads `app:1` with compressed layers, and adds the name with its digest, as a pull does. Returns that name.
async fn as_pulled(store: &ImageStore) -> String {
    let archive = oci_archive("docker.io/library/app:1", &layers(), Compression::Gzip);
    let id = store.load_archive(&archive[..]).await.unwrap().remove(0).id;
    let digest = store.inner.state().index.images[&id].documents.first().unwrap().clone();
    let name = format!("app:1@{digest}");
    assert!(store.tag("app:1", &Reference::parse(&name).unwrap()).unwrap());
    name
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_saved_image_keeps_the_digest_that_services_name() {
    // With a plain base, a stored layer is not the one in the manifest.
    for has_plain_base in [false, true] {
        let (_dir, from) = store();
        if has_plain_base {
            from.load_archive(&docker_archive(&["base:1"], &layers()[..1])[..]).await.unwrap();
        }
        let pinned = as_pulled(&from).await;
        let id = from.resolve("app:1").unwrap().id;
        assert!(from.tag("app:1", &Reference::parse("other:1").unwrap()).unwrap());
        for (asked, is_kept) in
            [("app:1", true), (pinned.as_str(), true), (id.as_str(), true), ("other:1", false)]
        {
            let (_other, to) = store();
            let mut archive = Vec::new();
            from.save(&[asked.to_owned()]).unwrap().read_to_end(&mut archive).await.unwrap();
            to.load_archive(&archive[..]).await.unwrap();
            assert_eq!(to.resolve(&pinned).map(|image| image.id), is_kept.then(|| id.clone()), "{asked}");
        }
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_listed_digest_of_another_image_is_not_taken() {
    let ((_dir, from), (_other, to)) = (store(), store());
    let pinned = as_pulled(&from).await;
    let digest = Reference::parse(&pinned).unwrap().digest().unwrap().clone();
    let loaded = from.load_archive(&docker_archive(&["app:2"], &layers()[..1])[..]).await.unwrap();
    from.inner.state().index.images.get_mut(&loaded[0].id).unwrap().documents.insert(digest);
    assert!(from.tag("app:2", &Reference::parse(&pinned).unwrap()).unwrap());
    let mut archive = Vec::new();
    from.save(&["app:2".into()]).unwrap().read_to_end(&mut archive).await.unwrap();
    to.load_archive(&archive[..]).await.unwrap();
    assert!(to.resolve("app:2").is_some() && to.resolve(&pinned).is_none());
}
