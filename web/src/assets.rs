//! The files of the page.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::LazyLock;

use bytes::Bytes;

macro_rules! files {
    ($($name:literal $kind:literal,)+) => { &[$(($name, $kind, include_bytes!(concat!("../gen/", $name)))),+] };
}

/// Name, media type and content of each file. The first one is the page itself.
const FILES: &[(&str, &str, &[u8])] = files![
    "index.html" "text/html; charset=utf-8",
    "main.js" "text/javascript; charset=utf-8",
    "terminal.js" "text/javascript; charset=utf-8",
    "editor.js" "text/javascript; charset=utf-8",
    "main.css" "text/css; charset=utf-8",
    "icon.svg" "image/svg+xml",
    "inter.woff2" "font/woff2",
    "jetbrains-mono.woff2" "font/woff2",
    "licenses.txt" "text/plain; charset=utf-8",
];

/// A number that changes with the files.
pub(crate) static VERSION: LazyLock<u64> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    FILES.hash(&mut hasher);
    hasher.finish()
});

/// Returns the media type and the content for a path. Every path outside of `/assets/` is a screen of the page.
pub(crate) async fn find(path: &str, directory: Option<&Path>) -> Option<(&'static str, Bytes)> {
    let (name, kind, embedded) = match path.strip_prefix("/assets/") {
        Some(name) => *FILES.iter().find(|(known, ..)| *known == name)?,
        None => FILES[0],
    };
    let content = match directory {
        Some(directory) => tokio::fs::read(directory.join(name)).await.ok()?.into(),
        None => Bytes::from_static(embedded),
    };
    Some((kind, content))
}
