//! Builds 20 projects, each as Docker's classic client sends it and as BuildKit's clients do. Both give the files and
//! settings that `projects/NAME.txt` lists, by the rules of the Dockerfile reference.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use futures::StreamExt;
use serde_json::Value;
use swarm_types::image::path_pattern::PathPatterns;
use swarm_worker_executor::ArchiveStream;
use swarm_worker_executor::build::{Build, BuildEventKind};

use crate::support::build::{Node, context, tagged};
use crate::support::within;

const BASES: [&str; 4] = ["tools", "node", "python", "nginx"];

/// Returns the sections of a project, by name: its files, and what is expected of the image.
fn sections(text: &str) -> BTreeMap<String, String> {
    let mut sections = BTreeMap::new();
    let mut name = "";
    for line in text.split_inclusive('\n') {
        match line.strip_prefix("--- ") {
            Some(next) => name = next.trim_end(),
            None => *sections.entry(name.to_owned()).or_insert_with(String::new) += &line.replace('␍', "\r"),
        }
    }
    sections.remove(""); // the description
    sections
}

/// Returns an archive with these files in a folder.
fn archive<'a>(folder: &str, files: impl Iterator<Item = (&'a String, &'a String)>) -> ArchiveStream {
    let mut tar = tar::Builder::new(Vec::new());
    let mut folders = BTreeSet::new();
    for (name, text) in files {
        let path = Path::new(folder).join(name);
        let parents: Vec<&Path> =
            path.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty()).collect();
        let mut header = tar::Header::new_gnu();
        header.set_mtime(1_000_000_000);
        header.set_mode(0o755);
        header.set_entry_type(tar::EntryType::Directory);
        header.set_size(0);
        for dir in parents.into_iter().rev().filter(|dir| folders.insert(dir.to_path_buf())) {
            tar.append_data(&mut header, dir, std::io::empty()).unwrap();
        }
        header.set_mode(0o644);
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, &path, text.as_bytes()).unwrap();
    }
    let bytes = tar.into_inner().unwrap();
    futures::stream::iter([Ok(Bytes::from(bytes))]).boxed()
}

/// Builds an image. Returns its id and a line for each of its files, by path.
async fn build(node: &Node, build: Build, context: ArchiveStream) -> (String, BTreeMap<String, String>) {
    let mut events = node.builder.build(Build { sends_files: true, ..build }, context);
    let (mut id, mut archive, mut said) = (String::new(), Vec::new(), String::new());
    while let Some(event) = within(events.next()).await {
        match event.unwrap_or_else(|e| panic!("{e}\n{said}")).kind {
            BuildEventKind::Output(text) => said += &String::from_utf8_lossy(&text),
            BuildEventKind::Done(image) => id = image,
            BuildEventKind::Files(bytes) => archive.extend(bytes),
            _ => {}
        }
    }
    let mut archive = tar::Archive::new(&archive[..]);
    let lines = archive.entries().unwrap().map(|entry| line(&mut entry.unwrap()));
    (id, lines.collect())
}

/// Returns the path of a file, and a line with its permissions, owner and content.
fn line(entry: &mut tar::Entry<'_, &[u8]>) -> (String, String) {
    let path = entry.path().unwrap().display().to_string().trim_end_matches('/').to_owned();
    let (header, link) =
        (entry.header().clone(), entry.link_name().unwrap().map(|link| link.display().to_string()));
    let is_of_build = path.ends_with("ockerfile") || path.ends_with(".dockerignore");
    let rest = match (header.entry_type(), link) {
        (tar::EntryType::Directory, _) => "/".to_owned(),
        (_, Some(link)) => format!(" -> {link}"),
        _ if is_of_build || header.size().unwrap() > 100_000 => String::new(),
        _ => {
            let text = std::io::read_to_string(entry).unwrap();
            format!(" = {}", text.trim_end_matches('\n').replace('\n', "\\n").replace('\r', "\\r"))
        }
    };
    let (mode, uid, gid) = (header.mode().unwrap() & 0o7777, header.uid().unwrap(), header.gid().unwrap());
    let line = format!("{mode:o} {uid}:{gid} {path}{rest}");
    (path, line)
}

/// Returns the settings of an image, without those that are empty.
fn settings(node: &Node, id: &str) -> BTreeMap<String, Value> {
    let (_, config, _) = node.images.details(id).unwrap().unwrap();
    let config: Value = serde_json::from_slice(&config).unwrap();
    let is_empty = |value: &Value| ["null", "\"\"", "[]", "{}"].contains(&value.to_string().as_str());
    let settings = config["config"].as_object().unwrap().clone();
    settings.into_iter().filter(|(_, value)| !is_empty(value)).collect()
}

/// Parses the settings of a project: in each line a name and its value in JSON.
fn expected_settings(text: &str) -> BTreeMap<String, Value> {
    let setting = |line: &str| {
        let (name, value) = line.split_once(' ').unwrap();
        (name.to_owned(), serde_json::from_str(value).unwrap())
    };
    text.lines().map(setting).collect()
}

#[tokio::test]
async fn projects_give_the_same_image_by_each_way() {
    let (node, folder) = (Node::new("projects"), std::path::absolute("tests/projects").unwrap());
    let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    let tool = read("tool.sh");
    let mut base_files = BTreeMap::new();
    for name in BASES {
        let base = Build { dockerfile: read("bases.txt").into(), target: name.to_owned(), ..tagged(name) };
        base_files = build(&node, base, context(&[("tool.sh", tool.as_str())])).await.1;
    }
    let mut count = 0;
    for entry in std::fs::read_dir(&folder).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if name == "bases.txt" || name == "tool.sh" {
            continue;
        }
        count += 1;
        let mut files = sections(&read(&name));
        let (wanted, result) = (files.remove("settings").unwrap(), files.remove("result").unwrap());
        let ignored = PathPatterns::parse(files.get(".dockerignore").map_or("", String::as_str));
        // Docker's classic client always sends both files, BuildKit's clients the Dockerfile by itself.
        let is_sent = |name: &str| !ignored.matches(name);
        let classic =
            files.iter().filter(|(n, _)| matches!(n.as_str(), "Dockerfile" | ".dockerignore") || is_sent(n));
        let (id, made) = build(&node, Build::default(), archive("", classic)).await;
        let made: Vec<_> =
            made.into_iter().filter(|(path, line)| base_files.get(path) != Some(line)).collect();
        let lines: String = made.into_iter().map(|(_, line)| line + "\n").collect();
        assert_eq!(lines, result, "{name}");
        assert_eq!(settings(&node, &id), expected_settings(&wanted), "{name}");

        let dockerfile = Bytes::from(files["Dockerfile"].clone());
        let request = Build { dockerfile, context_folder: "context".into(), ..Build::default() };
        let sent = archive("context", files.iter().filter(|(name, _)| is_sent(name)));
        assert_eq!(build(&node, request, sent).await.0, id, "{name} with BuildKit");
    }
    assert_eq!(count, 20);
    node.assert_clean().await;
}
