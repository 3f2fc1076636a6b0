//! Images from one store to another, with sources that break off, hang or send wrong data.

use std::sync::atomic::{AtomicU64, Ordering};

use swarm_worker_executor::ExecError;
use swarm_worker_executor::layer::{LayerStore, Presence};

use super::super::compression::Compression;
use super::super::download::Expectation;
use super::super::store::ImageStore;
use super::super::testing::real_registry::RealRegistry;
use super::super::testing::{Tar, oci_archive};
use super::*;

const IMAGE: &str = "app:1";
/// Bytes of a chunk.
const CHUNK: u64 = 64 << 10;

struct Node {
    store: ImageStore,
    dir: tempfile::TempDir,
}

fn node() -> Node {
    let dir = tempfile::tempdir().unwrap();
    Node { store: ImageStore::open(dir.path().to_owned()).unwrap(), dir }
}

/// A layer of five chunks.
fn layer() -> Vec<u8> {
    Tar::default().file("large", &"0123456789".repeat(30_000)).end()
}

/// Returns a node with [`IMAGE`], and the digest of that.
async fn holder(how: Compression) -> (Node, Digest) {
    let holder = node();
    holder.store.load_archive(&oci_archive(IMAGE, &[layer()], how)[..]).await.unwrap();
    let Presence::Complete(top) = holder.store.presence(IMAGE) else { panic!("it is not stored") };
    (holder, Digest::parse(&top).unwrap())
}

fn name() -> Reference {
    Reference::parse(IMAGE).unwrap()
}

async fn receive(to: &Node, source: &dyn LayerReader, top: &Digest) -> Result<(), ReceiveError> {
    let ingest = Arc::new(Ingest::new(&to.store));
    Box::pin(Receiver::new(&ingest, source, IMAGE).receive_image(&name(), top)).await
}

fn has_the_file(node: &Node, image: &str) -> bool {
    let file = node.store.resolve(image).map(|image| image.layers[0].join("large"));
    file.is_some_and(|file| std::fs::read_to_string(file).unwrap() == "0123456789".repeat(30_000))
}

/// A source whose streams of layers are changed. It counts the bytes of the store's streams.
struct Changed {
    store: ImageStore,
    change: fn(LayerStream) -> LayerStream,
    bytes: Arc<AtomicU64>,
}

fn changed(node: &Node, change: fn(LayerStream) -> LayerStream) -> Changed {
    Changed { store: node.store.clone(), change, bytes: Arc::default() }
}

impl LayerReader for Changed {
    fn manifests(&self, request: GetManifestsRequest) -> BoxFuture<'_, Result<Vec<Bytes>, ExecError>> {
        self.store.manifests(request)
    }

    fn read_layer(&self, request: ReadLayerRequest) -> LayerStream {
        let bytes = Arc::clone(&self.bytes);
        let count = move |chunk: &LayerChunk| {
            bytes.fetch_add(chunk.data.len() as u64, Ordering::Relaxed);
        };
        (self.change)(self.store.read_layer(request).inspect_ok(count).boxed())
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_node_passes_on_what_it_has_and_goes_on_with_another_source() {
    let ((first, top), second, third) = (holder(Compression::Plain).await, node(), node());
    let expected = [&second, &third].map(|node| Expectation::new(&node.store, &name()));
    assert_eq!(second.store.presence(IMAGE), Presence::Fetching);
    let (cut, whole) = (changed(&first, |chunks| chunks.take(2).boxed()), changed(&first, |chunks| chunks));
    let (behind, ()) = tokio::join!(receive(&third, &second.store, &top), async {
        let broken = receive(&second, &cut, &top).await.unwrap_err();
        assert_eq!(broken.to_string(), "a layer is truncated");
        let passed_on = async {
            while expected[1].progress() != (2 * CHUNK, layer().len() as u64) {
                tokio::time::sleep(PAUSE).await;
            }
        };
        timeout(Duration::from_secs(30), passed_on).await.expect("the third node gets the first chunks");
        receive(&second, &whole, &top).await.unwrap();
    });
    behind.unwrap();
    assert_eq!(whole.bytes.load(Ordering::Relaxed), layer().len() as u64 - 2 * CHUNK, "only the rest");
    drop(expected);
    for node in [&second, &third] {
        assert!(has_the_file(node, IMAGE));
        assert_eq!(node.store.presence(IMAGE), Presence::Complete(top.to_string()));
        assert_eq!(std::fs::read_dir(node.dir.path().join("tmp")).unwrap().count(), 0);
    }
}

#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn a_pull_goes_on_where_a_node_stopped_and_begins_again_after_wrong_bytes() {
    let registry = RealRegistry::start("").await;
    registry.push("a:1", &[layer()], Compression::Plain, None).await;
    let first = node();
    let image = first.store.pull(&registry.reference("a:1"), None, &|_| {}).await.unwrap().repo_digest;
    let name = Reference::parse(&image).unwrap();
    let sources = [
        changed(&first, |chunks| chunks.take(2).boxed()),
        changed(&first, |chunks| chunks.take(2).map_ok(zeroed).boxed()),
    ];
    for source in &sources {
        let second = node();
        let expected = Expectation::new(&second.store, &name);
        let ingest = Arc::new(Ingest::new(&second.store));
        let receiver = Receiver::new(&ingest, source, &image);
        Box::pin(receiver.receive_image(&name, name.digest().unwrap())).await.unwrap_err();
        assert_eq!(expected.progress().0, 2 * CHUNK);
        second.store.pull(&name, None, &|_| {}).await.unwrap();
        assert!(has_the_file(&second, &image));
    }
}

fn zeroed(chunk: LayerChunk) -> LayerChunk {
    LayerChunk { data: vec![0; chunk.data.len()].into(), ..chunk }
}

/// Another layer, with the right digest of its blob.
fn other_layer(_: LayerStream) -> LayerStream {
    let data = Bytes::from(Tar::default().file("large", "other").end());
    let chunk = LayerChunk { blob: Digest::of(&data).to_string(), size: data.len() as u64, offset: 0, data };
    stream::iter([Ok(chunk)]).boxed()
}

#[tokio::test]
#[ignore = "needs root"]
async fn wrong_data_is_refused() {
    let (first, top) = holder(Compression::Plain).await;
    let sources = [
        changed(&first, |chunks| chunks.map_ok(zeroed).boxed()),
        changed(&first, |chunks| chunks.skip(1).boxed()),
        changed(&first, other_layer),
    ];
    let second = node();
    for (source, why) in sources.iter().zip(["has digest", "out of place", "unpack layer"]) {
        let refused = receive(&second, source, &top).await.unwrap_err();
        assert!(matches!(&refused, ReceiveError::Source(text) if text.contains(why)), "{why}: {refused}");
    }
    assert!(second.store.list().is_empty());
    let request = GetManifestsRequest { image: IMAGE.into(), digest: top.to_string() };
    let documents = first.store.manifests(request).await.unwrap();
    assert!(verify(documents.clone(), &top).is_ok());
    assert!(verify(documents, &Digest::of(b"another manifest")).is_err());
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_layer_may_come_in_another_compression() {
    let (first, _) = holder(Compression::Gzip).await;
    let plain = oci_archive("app:2", &[layer()], Compression::Plain);
    first.store.load_archive(&plain[..]).await.unwrap();
    let second = node();
    let ingest = Arc::new(Ingest::new(&second.store));
    let diff_id = Digest::of(&layer());
    let receiver = Receiver::new(&ingest, &first.store, "app:2");
    Box::pin(receiver.receive_layer(&diff_id, &diff_id, layer().len() as u64)).await.unwrap();
    assert!(second.store.layer_files(&diff_id).join("large").exists());
}

#[tokio::test]
#[ignore = "needs root"]
async fn only_layers_of_the_named_image_are_sent() {
    let (first, _) = holder(Compression::Plain).await;
    let secret = [Tar::default().file("secret", "1").end()];
    first.store.load_archive(&oci_archive("secret:1", &secret, Compression::Plain)[..]).await.unwrap();
    let diff_id = Digest::of(&secret[0]).to_string();
    let id = first.store.resolve("secret:1").unwrap().id.to_string();
    for (image, is_sent) in [("secret:1", true), (IMAGE, false), (id.as_str(), false), ("", false)] {
        let request =
            ReadLayerRequest { image: image.into(), diff_id: diff_id.clone(), ..Default::default() };
        let chunk = first.store.read_layer(request).next().await.unwrap();
        assert_eq!(chunk.is_ok(), is_sent, "{image}");
    }
}

/// Chunks of a source that waits for the layer itself.
fn keepalives() -> LayerStream {
    let keepalive = |()| async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Some((Ok(LayerChunk::default()), ()))
    };
    stream::unfold((), keepalive).boxed()
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_silent_source_is_given_up_sooner_than_one_that_waits() {
    let (first, top) = holder(Compression::Plain).await;
    let silent = changed(&first, |_| stream::pending().boxed());
    let waiting = changed(&first, |_| keepalives());
    tokio::time::pause();
    for (source, limit) in [(silent, SILENCE), (waiting, STARVATION)] {
        let began = Instant::now();
        let given_up = receive(&node(), &source, &top).await.unwrap_err();
        assert!(given_up.to_string().starts_with("nothing received"), "{given_up}");
        assert!((limit..limit + Duration::from_secs(2)).contains(&began.elapsed()), "{:?}", began.elapsed());
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_registry_is_preferred_only_to_a_source_that_has_sent_nothing() {
    let (first, top) = holder(Compression::Plain).await;
    let behind = changed(&first, |_| keepalives());
    let begun = changed(&first, |chunks| chunks.take(1).chain(keepalives()).boxed());
    tokio::time::pause();
    for (source, limit, is_behind) in [(behind, FIRST_DATA, true), (begun, STARVATION, false)] {
        let (second, name, began) = (node(), name(), Instant::now());
        let ingest = Arc::new(Ingest::new(&second.store));
        let receiver = Receiver::new(&ingest, &source, IMAGE).with_registry(true);
        let given_up = Box::pin(receiver.receive_image(&name, &top)).await.unwrap_err();
        assert_eq!(matches!(given_up, ReceiveError::Behind), is_behind, "{given_up}");
        assert!((limit..limit + Duration::from_secs(2)).contains(&began.elapsed()), "{:?}", began.elapsed());
    }
}
