mod fake_registry;

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::super::compression::Compression;
use super::super::testing::real_registry::RealRegistry;
use super::super::testing::{Tar, config, pack};
use super::super::{ErrorClass, RegistrySettings, Settings};
use super::*;
use fake_registry::{Answer, FakeRegistry};

fn settings() -> RegistrySettings {
    let short = Duration::from_millis(600);
    RegistrySettings {
        stall: short,
        attempts: 3,
        backoff: Duration::from_millis(10),
        ..RegistrySettings::default()
    }
}

fn store_with(registry: RegistrySettings) -> (tempfile::TempDir, ImageStore) {
    let dir = tempfile::tempdir().unwrap();
    let store =
        ImageStore::open_with(dir.path().join("s"), Settings { registry, ..Settings::default() }).unwrap();
    (dir, store)
}

fn quiet(_: PullProgress) {}

/// Checks that a failed pull has left no image, pin or file, after waiting for a layer that is still being unpacked.
async fn assert_nothing_left(store: &ImageStore) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !store.inner.state().pins.is_empty() {
        assert!(Instant::now() < deadline, "pins are given back");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(store.list().is_empty());
    assert_eq!(std::fs::read_dir(store.inner.root.join("tmp")).unwrap().count(), 0);
    store.prune_if(&|_| true).unwrap();
    for dir in ["layers", "blobs/sha256"] {
        assert_eq!(std::fs::read_dir(store.inner.root.join(dir)).unwrap().count(), 0, "{dir}");
    }
}

fn layers(texts: &[&str]) -> Vec<Vec<u8>> {
    texts
        .iter()
        .map(|t| Tar::default().file("f", t).file("big", &"0123456789".repeat(20_000)).end())
        .collect()
}

fn provider() {
    swarm_sys::tls::install_provider();
}

#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn a_real_registry_gives_images_whose_layers_are_shared() {
    provider();
    let registry = RealRegistry::start("").await;
    registry.push("team/a:1", &layers(&["base", "a"]), Compression::Gzip, None).await;
    registry.push("team/b:1", &layers(&["base", "b"]), Compression::Zstd, None).await;
    let (_dir, store) = store_with(settings());
    let seen = Mutex::new(Vec::new());
    let note = |p: PullProgress| seen.lock().unwrap().push(p);
    let a = registry.reference("team/a:1");
    let pulled = store.pull(&a, None, &note).await.unwrap();
    let image = store.resolve(&a.familiar()).unwrap();
    assert_eq!((&image.id, &image.repo_digests[0]), (&pulled.id, &pulled.repo_digest));
    assert_eq!(std::fs::read_to_string(image.layers[1].join("f")).unwrap(), "a");
    assert_eq!(seen.lock().unwrap().iter().filter(|p| matches!(p, PullProgress::Done { .. })).count(), 2);
    seen.lock().unwrap().clear();
    let b = store.pull(&registry.reference("team/b:1"), None, &note).await.unwrap();
    assert_eq!(seen.lock().unwrap().iter().filter(|p| matches!(p, PullProgress::Exists { .. })).count(), 1);
    // by digest: no tag, and the same image
    let digest = Reference::parse(&b.repo_digest).unwrap();
    store.remove(&registry.reference("team/b:1").familiar(), false).unwrap();
    assert!(store.resolve(&b.repo_digest).is_none());
    assert_eq!(store.pull(&digest, None, &quiet).await.unwrap().id, b.id);
    assert!(store.resolve(&b.repo_digest).unwrap().repo_tags.is_empty());
    // another pull of the same image is a new time, and a removed container's use is not
    let old = std::time::SystemTime::UNIX_EPOCH;
    for blob in std::fs::read_dir(store.inner.root.join("blobs/sha256")).unwrap() {
        std::fs::File::open(blob.unwrap().path()).unwrap().set_modified(old).unwrap();
    }
    store.note_use(&pulled.id);
    assert_eq!(store.pulled(&pulled.id), Some(old));
    store.pull(&a, None, &quiet).await.unwrap();
    assert!(store.pulled(&pulled.id) > Some(old));
    // an unknown tag
    let error = store.pull(&registry.reference("team/a:nope"), None, &quiet).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("manifest for {}/team/a:nope not found: manifest unknown", registry.address)
    );
    assert_eq!(error.class(), ErrorClass::Fatal);
    // the copy on another node has the same digests, although one layer has another compression here than in b's
    // manifest
    let (_other, there) = store_with(settings());
    for name in [a.familiar(), b.repo_digest.clone()] {
        let mut bytes = Vec::new();
        store.export(&name).unwrap().read_to_end(&mut bytes).await.unwrap();
        there.load_archive(&bytes[..]).await.unwrap();
    }
    assert_eq!(there.resolve(&pulled.repo_digest).unwrap().id, pulled.id);
    assert!(there.resolve(b.id.as_str()).is_some());
}

#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn credentials_are_asked_for_and_checked() {
    provider();
    let registry = RealRegistry::start("auth: {htpasswd: {realm: r, path: @DIR@/users}}").await;
    let auth = |p: &str| RegistryAuth { username: "bob".into(), password: p.into() };
    registry.push("a:1", &layers(&["x"]), Compression::Gzip, Some(&auth("secret"))).await;
    let (_dir, store) = store_with(RegistrySettings { stall: Duration::from_secs(5), ..settings() });
    let a = registry.reference("a:1");
    let words = store.pull(&a, None, &quiet).await.unwrap_err().to_string();
    assert!(
        words.starts_with("pull access denied for 127.0.0.1:") && words.contains("repository does not exist"),
        "{words}"
    );
    let words = store.pull(&a, Some(&auth("wrong")), &quiet).await.unwrap_err().to_string();
    assert!(words.starts_with("unauthorized: "), "{words}");
    assert_nothing_left(&store).await;
    store.pull(&a, Some(&auth("secret")), &quiet).await.unwrap();
}

#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn a_damaged_blob_is_refused() {
    provider();
    let registry = RealRegistry::start("").await;
    let layers = layers(&["good", "bad"]);
    registry.push("a:1", &layers, Compression::Gzip, None).await;
    let packed = pack(&layers[1], Compression::Gzip);
    let hex = Digest::of(&packed).hex().to_string();
    let path =
        registry.dir.path().join(format!("data/docker/registry/v2/blobs/sha256/{}/{hex}/data", &hex[..2]));
    let mut bytes = std::fs::read(&path).unwrap();
    assert_eq!(bytes, packed);
    bytes[30] ^= 0x40;
    std::fs::write(&path, &bytes).unwrap();
    let (_dir, store) = store_with(settings());
    let error = store.pull(&registry.reference("a:1"), None, &quiet).await.unwrap_err();
    assert!(matches!(&error, PullError::Digest { wanted, .. } if wanted.hex() == hex), "{error}");
    assert_nothing_left(&store).await;
}

#[tokio::test]
#[ignore = "needs root, openssl, docker-registry"]
async fn a_private_authority_must_be_known() {
    provider();
    let keys = tempfile::tempdir().unwrap();
    let (key, cert) = (keys.path().join("k"), keys.path().join("c"));
    let made = Command::new("openssl")
        .args([
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-days",
            "2",
        ])
        .args([
            "-subj",
            "/CN=registry",
            "-addext",
            "subjectAltName=IP:0.0.0.0",
            "-addext",
            "basicConstraints=critical,CA:FALSE",
        ])
        .arg("-keyout")
        .arg(&key)
        .arg("-out")
        .arg(&cert)
        .stderr(Stdio::null())
        .status();
    assert!(made.unwrap().success());
    let tls = format!("  tls: {{certificate: {}, key: {}}}", cert.display(), key.display());
    let registry = RealRegistry::start(&tls).await;
    // An address of this machine that is not trusted as loopback.
    let host = registry.address.replace("127.0.0.1", "0.0.0.0");
    let a = Reference::parse(&format!("{host}/a:1")).unwrap();
    let (_dir, stranger) = store_with(settings());
    let error = stranger.pull(&a, None, &quiet).await.unwrap_err();
    assert!(matches!(error, PullError::Unreached { .. }), "{error}");
    assert!(error.to_string().contains(&format!("/etc/docker/certs.d/{host}/ca.crt")), "{error}");
    std::fs::create_dir(keys.path().join(&host)).unwrap();
    std::fs::copy(&cert, keys.path().join(&host).join("ca.crt")).unwrap();
    for friend in [
        RegistrySettings { ca_pems: vec![std::fs::read(&cert).unwrap()], ..settings() },
        RegistrySettings { certificates: keys.path().into(), ..settings() },
        RegistrySettings { insecure_registries: vec![host.clone()], ..settings() },
        RegistrySettings { insecure_registries: vec!["0.0.0.0/8".into()], ..settings() },
    ] {
        let (_dir, friend) = store_with(friend);
        // TLS works, but the image does not exist
        let error = friend.pull(&a, None, &quiet).await.unwrap_err();
        assert!(matches!(error, PullError::ManifestUnknown { .. }), "{error}");
    }
    let error = stranger.pull(&registry.reference("a:1"), None, &quiet).await.unwrap_err();
    assert!(matches!(error, PullError::ManifestUnknown { .. }), "of this machine itself: {error}");
}

/// Parts of an image with one layer.
struct Parts {
    layer: Vec<u8>,
    config: Vec<u8>,
    manifest: Vec<u8>,
}

impl Parts {
    fn new(text: &str) -> Parts {
        let plain = layers(&[text]);
        let (layer, config) = (pack(&plain[0], Compression::Zstd), config(&plain));
        let manifest = serde_json::json!({"schemaVersion": 2,
            "config": {"mediaType": "c", "digest": Digest::of(&config), "size": config.len()},
            "layers": [{"mediaType": "l", "digest": Digest::of(&layer), "size": layer.len()}]});
        Parts { layer, config, manifest: serde_json::to_vec(&manifest).unwrap() }
    }

    /// Returns the correct answer for a path.
    fn answer(&self, path: &str) -> Answer {
        if path == "/v2/" {
            return Answer::Full(b"{}".to_vec());
        }
        let found = [&self.layer, &self.config, &self.manifest]
            .into_iter()
            .find(|b| path.ends_with(Digest::of(b).hex()));
        match found {
            Some(bytes) => Answer::Full(bytes.clone()),
            None if path.contains("/manifests/") => Answer::Full(self.manifest.clone()),
            None => Answer::Status(404),
        }
    }

    fn layer_hex(&self) -> String {
        Digest::of(&self.layer).hex().to_string()
    }
}

/// Starts a registry whose answers are correct, except for the layer.
async fn with_layer(
    parts: &Arc<Parts>,
    layer: impl Fn(&Parts, u32) -> Answer + Send + Sync + 'static,
) -> FakeRegistry {
    let parts = Arc::clone(parts);
    let hex = parts.layer_hex();
    FakeRegistry::start(Arc::new(
        move |path, n| if path.ends_with(&hex) { layer(&parts, n) } else { parts.answer(path) },
    ))
    .await
}

#[tokio::test]
async fn a_search_returns_what_the_registry_has_found() {
    let registry = FakeRegistry::start(Arc::new(|path, _| match path {
        "/v1/search?q=web+shop&n=5" => Answer::Full(
            br#"{"results":[{"name":"team/shop","description":null,"star_count":3,"is_official":false}]}"#
                .to_vec(),
        ),
        _ => Answer::Status(404),
    }))
    .await;
    let (_dir, store) = store_with(settings());
    let found = store.search(&format!("{}/web shop", registry.address), 5, None).await.unwrap();
    assert_eq!((found.len(), found[0].name.as_str(), found[0].star_count), (1, "team/shop", 3));
    let missing = store.search(&format!("{}/other", registry.address), 5, None).await.unwrap_err();
    assert!(missing.to_string().contains("search for images"), "{missing}");
}

#[tokio::test]
async fn a_registry_that_never_answers_is_given_up_by_all_at_once() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let reference = Reference::parse(&format!("{}/a:1", listener.local_addr().unwrap())).unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let mut held = Vec::new();
        while let Ok((socket, _)) = listener.accept().await {
            held.push(socket);
        }
    });
    let (_dir, store) = store_with(settings());
    let start = Instant::now();
    let pulls = (0..5).map(|_| store.pull(&reference, None, &quiet));
    for done in futures::future::join_all(pulls).await {
        let error = done.unwrap_err();
        assert_eq!(error.class(), ErrorClass::Temporary);
        assert!(error.to_string().contains(&format!("registry {} timed out", reference.domain())), "{error}");
    }
    assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
    assert_nothing_left(&store).await;
}

#[tokio::test]
async fn a_registry_that_hangs_or_dies_midway_leaves_nothing() {
    let parts = Arc::new(Parts::new("x"));
    let (_dir, store) = store_with(settings());
    let hangs = with_layer(&parts, |p, _| Answer::Hang(p.layer.clone(), 100)).await;
    let error = store.pull(&hangs.reference("a:1"), None, &quiet).await.unwrap_err();
    assert!(matches!(error, PullError::Stalled { .. }), "{error}");
    assert_nothing_left(&store).await;
    let dies = with_layer(&parts, |p, _| Answer::Cut(p.layer.clone(), 100)).await;
    let error = store.pull(&dies.reference("a:1"), None, &quiet).await.unwrap_err();
    assert!(matches!(error, PullError::Registry { class: ErrorClass::Temporary, .. }), "{error}");
    assert!((2..=4).contains(&dies.hits(&parts.layer_hex())), "{}", dies.hits(&parts.layer_hex()));
    assert_nothing_left(&store).await;
    let gone = dies.reference("a:1");
    drop(dies);
    assert_eq!(store.pull(&gone, None, &quiet).await.unwrap_err().class(), ErrorClass::Temporary);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_broken_download_is_taken_up_where_it_broke() {
    let parts = Arc::new(Parts::new("x"));
    let registry = with_layer(&parts, |p, n| match n {
        1 => Answer::Status(503),
        2 => Answer::Cut(p.layer.clone(), p.layer.len() / 2),
        _ => Answer::Full(p.layer.clone()),
    })
    .await;
    let (_dir, store) = store_with(RegistrySettings { attempts: 4, ..settings() });
    store.pull(&registry.reference("a:1"), None, &quiet).await.unwrap();
    assert_eq!(registry.hits(&parts.layer_hex()), 3);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_download_goes_on_as_long_as_each_try_brings_something() {
    let parts = Arc::new(Parts::new("x"));
    // The connection is closed, or hangs, after each eighth of the layer.
    let registry = with_layer(&parts, |p, n| {
        let end = usize::try_from(n).unwrap() * p.layer.len().div_ceil(8);
        match n {
            8.. => Answer::Full(p.layer.clone()),
            5 => Answer::Hang(p.layer.clone(), end),
            _ => Answer::Cut(p.layer.clone(), end),
        }
    })
    .await;
    let (_dir, store) = store_with(RegistrySettings { attempts: 1, ..settings() });
    store.pull(&registry.reference("a:1"), None, &quiet).await.unwrap();
    assert_eq!(registry.hits(&parts.layer_hex()), 8);
}

#[tokio::test]
#[ignore = "needs root"]
async fn many_pulls_fetch_once() {
    let parts = Arc::new(Parts::new("x"));
    let registry = with_layer(&parts, |p, _| Answer::Full(p.layer.clone())).await;
    let (_dir, store) = store_with(settings());
    let names: Vec<_> = (0..9).map(|n| registry.reference(&format!("a:{}", n % 3))).collect();
    for done in futures::future::join_all(names.iter().map(|n| store.pull(n, None, &quiet))).await {
        done.unwrap();
    }
    assert_eq!(registry.hits(&parts.layer_hex()), 1, "three tags, nine pulls, one layer");
    assert_eq!(registry.hits("/manifests/"), 3);
    assert_eq!((store.list().len(), store.resolve(&names[0].familiar()).unwrap().repo_tags.len()), (1, 3));
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_dropped_pull_leaves_nothing_and_another_takes_over() {
    let parts = Arc::new(Parts::new("x"));
    let registry = with_layer(&parts, |p, n| {
        if n == 1 { Answer::Hang(p.layer.clone(), 10) } else { Answer::Full(p.layer.clone()) }
    })
    .await;
    let (_dir, store) = store_with(RegistrySettings { stall: Duration::from_secs(30), ..settings() });
    let name = registry.reference("a:1");
    // Waits for the request whose answer hangs: otherwise the next pull would get that answer.
    let asked = async {
        while registry.hits(&parts.layer_hex()) == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        done = store.pull(&name, None, &quiet) => panic!("the registry hangs: {:?}", done.err()),
        () = asked => {}
    }
    assert_nothing_left(&store).await;
    store.pull(&name, None, &quiet).await.unwrap();
}

#[tokio::test]
async fn lies_of_a_registry_are_found() {
    let parts = Arc::new(Parts::new("x"));
    let (_dir, store) = store_with(settings());
    let longer = with_layer(&parts, |p, _| Answer::Full([&p.layer[..], b"more"].concat())).await;
    assert!(matches!(store.pull(&longer.reference("a:1"), None, &quiet).await, Err(PullError::Size { .. })));
    let other = Arc::clone(&parts);
    let swapped = FakeRegistry::start(Arc::new(move |path, _| match other.answer(path) {
        Answer::Full(_) if path.contains("/manifests/") => Answer::Full(b"{\"schemaVersion\":2}".to_vec()),
        honest => honest,
    }))
    .await;
    assert!(matches!(store.pull(&swapped.reference("a:1"), None, &quiet).await, Err(PullError::Json { .. })));
    let by_digest = swapped.reference("a").with_digest(Digest::of(&parts.manifest));
    assert!(store.pull(&by_digest, None, &quiet).await.is_err());
    assert_nothing_left(&store).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_index_gives_this_platform_and_only_it() {
    let parts = Arc::new(Parts::new("x"));
    let index = |arch: &str| {
        serde_json::to_vec(&serde_json::json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [
            {"mediaType": "m", "size": 3, "digest": Digest::of(b"other"), "platform": {"os": "linux", "architecture": "s390x"}},
            {"mediaType": "m", "size": parts.manifest.len(), "digest": Digest::of(&parts.manifest), "platform": {"os": "linux", "architecture": arch}}
        ]}))
        .unwrap()
    };
    let (ours, theirs) = (index(platform::architecture()), index("riscv128"));
    let top = Digest::of(&ours);
    let honest = Arc::clone(&parts);
    let registry = FakeRegistry::start(Arc::new(move |path, _| match path {
        p if p.ends_with("manifests/ours") || p.ends_with(Digest::of(&ours).hex()) => {
            Answer::Full(ours.clone())
        }
        p if p.ends_with("manifests/theirs") => Answer::Full(theirs.clone()),
        p => honest.answer(p),
    }))
    .await;
    let (_dir, store) = store_with(settings());
    let pulled = store.pull(&registry.reference("a:ours"), None, &quiet).await.unwrap();
    assert_eq!(
        (pulled.manifest, pulled.repo_digest.ends_with(top.as_str())),
        (Digest::of(&parts.manifest), true)
    );
    let words = store.pull(&registry.reference("a:theirs"), None, &quiet).await.unwrap_err().to_string();
    assert!(words.starts_with("no matching manifest for linux/"), "{words}");
    // a copy includes the index, so that its digest is valid on the other node
    let (_other, there) = store_with(settings());
    let mut bytes = Vec::new();
    store.export(&pulled.repo_digest).unwrap().read_to_end(&mut bytes).await.unwrap();
    there.load_archive(&bytes[..]).await.unwrap();
    assert_eq!(there.resolve(&pulled.repo_digest).unwrap().id, pulled.id);
    // so does a saved image
    let (_third, restored) = store_with(settings());
    let mut bytes = Vec::new();
    store.save(&[registry.reference("a:ours").familiar()]).unwrap().read_to_end(&mut bytes).await.unwrap();
    restored.load_archive(&bytes[..]).await.unwrap();
    assert_eq!(restored.resolve(&pulled.repo_digest).unwrap().id, pulled.id);
}

/// Starts a registry that requires a token of `service` for which `is_good` returns true.
async fn with_tokens(
    parts: &Arc<Parts>,
    service: &FakeRegistry,
    is_good: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> FakeRegistry {
    let (parts, realm) = (Arc::clone(parts), format!("http://{}/token", service.address));
    FakeRegistry::start(Arc::new(move |request, _| match request.split_once(' ') {
        Some((path, shown)) if is_good(shown) => parts.answer(path),
        _ => Answer::Head(format!("401 X\r\nWWW-Authenticate: Bearer realm=\"{realm}\",service=\"s\"")),
    }))
    .await
}

#[tokio::test]
async fn a_token_service_that_fails_has_refused_nobody() {
    let parts = Arc::new(Parts::new("x"));
    let (_dir, store) = store_with(settings());
    for (status, class, expected) in [
        (503, ErrorClass::Temporary, "its token service answered 503"),
        (429, ErrorClass::Temporary, "its token service answered 429"),
        (401, ErrorClass::Fatal, "pull access denied"),
        (403, ErrorClass::Fatal, "pull access denied"),
    ] {
        let service = FakeRegistry::start(Arc::new(move |_, _| Answer::Status(status))).await;
        let registry = with_tokens(&parts, &service, |_| true).await;
        let error = store.pull(&registry.reference("a:1"), None, &quiet).await.unwrap_err();
        let source = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
        assert_eq!(error.class(), class, "{status}: {error}: {source}");
        assert!(format!("{error}: {source}").contains(expected), "{status}: {error}: {source}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_token_that_has_run_out_is_replaced() {
    let parts = Arc::new(Parts::new("x"));
    let service = FakeRegistry::start(Arc::new(|path, n| {
        assert!(path.contains("scope=repository%3Aa%3Apull") && path.contains("service=s"), "{path}");
        Answer::Full(format!(r#"{{"access_token":"t{n}"}}"#).into_bytes())
    }))
    .await;
    // Each token is valid for one request.
    let used = Mutex::new(std::collections::BTreeSet::new());
    let registry =
        with_tokens(&parts, &service, move |token| used.lock().unwrap().insert(token.to_owned())).await;
    let (_dir, store) = store_with(settings());
    store.pull(&registry.reference("a:1"), None, &quiet).await.unwrap();
    assert_eq!(service.hits("/token"), 3, "manifest, configuration and layer");
}

#[tokio::test]
async fn the_target_of_a_redirect_cannot_request_the_password() {
    let parts = Arc::new(Parts::new("x"));
    let service = FakeRegistry::start(Arc::new(|_, _| Answer::Full(br#"{"token":"t"}"#.to_vec()))).await;
    let other = with_tokens(&parts, &service, |_| false).await;
    let redirect = format!("307 X\r\nLocation: http://{}/blob", other.address);
    let registry = with_layer(&parts, move |_, _| Answer::Head(redirect.clone())).await;
    let (_dir, store) = store_with(settings());
    let auth = RegistryAuth { username: "bob".into(), password: "secret".into() };
    store.pull(&registry.reference("a:1"), Some(&auth), &quiet).await.unwrap_err();
    assert_eq!((other.hits("/blob") > 0, service.hits("/token")), (true, 0));
}

/// Some registries require no login for `/v2/`, but a password for single repositories.
#[tokio::test]
#[ignore = "needs root"]
async fn the_refused_request_says_what_is_wanted() {
    let parts = Arc::new(Parts::new("x"));
    let honest = Arc::clone(&parts);
    let registry = FakeRegistry::start(Arc::new(move |request, _| match request.split_once(' ') {
        None if request != "/v2/" => Answer::Head("401 X\r\nWWW-Authenticate: Basic realm=\"r\"".into()),
        // bob:secret
        Some((path, "Basic Ym9iOnNlY3JldA==")) => honest.answer(path),
        Some(_) => Answer::Status(401),
        None => honest.answer(request),
    }))
    .await;
    let (_dir, store) = store_with(settings());
    let auth = |password: &str| RegistryAuth { username: "bob".into(), password: password.into() };
    let a = registry.reference("a:1");
    assert!(matches!(store.pull(&a, None, &quiet).await, Err(PullError::Denied { .. })));
    let error = store.pull(&a, Some(&auth("wrong")), &quiet).await.unwrap_err();
    assert!(matches!(error, PullError::Unauthorized { .. }), "{error}");
    store.pull(&a, Some(&auth("secret")), &quiet).await.unwrap();
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_registry_is_left_alone_for_as_long_as_it_says() {
    let registry =
        FakeRegistry::start(Arc::new(|_, _| Answer::Head("429 X\r\nRetry-After: 100".into()))).await;
    let (_dir, store) = store_with(settings());
    for name in ["a:1", "b:1"] {
        let error = store.pull(&registry.reference(name), None, &quiet).await.unwrap_err();
        assert!(matches!(error, PullError::TooManyRequests { seconds: 90..=100, .. }), "{error}");
        assert_eq!(error.class(), ErrorClass::Temporary);
    }
    assert_eq!(registry.hits(""), 1);
    let parts = Parts::new("x");
    let soon = FakeRegistry::start(Arc::new(move |path, n| match n {
        1 => Answer::Head("429 X\r\nRetry-After: 0".into()),
        _ => parts.answer(path),
    }))
    .await;
    store.pull(&soon.reference("a:1"), None, &quiet).await.unwrap();
}

/// Only the name in the mirror is tested: no request goes to Docker Hub.
#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn a_mirror_gives_images_under_their_own_names() {
    provider();
    let registry = RealRegistry::start("").await;
    registry.push("library/nginx:1", &layers(&["nginx"]), Compression::Gzip, None).await;
    let mirrors = vec![format!("http://{}/", registry.address)];
    let (_dir, store) = store_with(RegistrySettings { mirrors, ..settings() });
    let name = Reference::parse("nginx:1").unwrap();
    let found = store.inner.settings.registry.mirrors_of(&name);
    assert_eq!(found, [registry.reference("library/nginx:1")]);
    let pulled = store.pull_from(&found[0], &name, None, &quiet).await.unwrap();
    assert!(pulled.repo_digest.starts_with("nginx@sha256:"), "{}", pulled.repo_digest);
    assert_eq!(store.resolve("nginx:1").unwrap().repo_tags, ["nginx:1"]);
    let other = registry.reference("library/nginx:1");
    assert!(store.inner.settings.registry.mirrors_of(&other).is_empty(), "only Docker Hub has mirrors");
}

/// Variables name the certificates of the system, so the test runs again in a process of its own.
#[tokio::test]
async fn a_host_without_ca_certificates_gets_the_name_of_their_package() {
    const NOTHING: &str = "/dev/null";
    if std::env::var_os("SSL_CERT_FILE").is_none_or(|file| file != NOTHING) {
        let mut again = Command::new(std::env::current_exe().unwrap());
        again.arg("a_host_without_ca_certificates").env("SSL_CERT_FILE", NOTHING).env_remove("SSL_CERT_DIR");
        let output = String::from_utf8(again.output().unwrap().stdout).unwrap();
        assert!(output.contains("ok. 1 passed"), "{output}");
        return;
    }
    let registry = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // An address of this machine that is not trusted as loopback.
    let image = Reference::parse(&format!("0.0.0.0:{}/a:1", registry.local_addr().unwrap().port())).unwrap();
    let (_dir, store) = store_with(settings());
    let error = store.pull(&image, None, &quiet).await.unwrap_err();
    assert!(error.to_string().ends_with("install the package ca-certificates"), "{error}");
    assert_eq!(error.class(), ErrorClass::Temporary);
}
