//! Checks that no compiler makes: dependencies between crates, headers, sizes, floors, links, lints.
//!
//! They read the repository as text and through `cargo metadata`. Each failure names the remedy.

mod code;
mod crates;
mod documents;
mod floors;
mod phases;
mod sizes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Folders of the cores.
const CORES: [&str; 4] = ["manager/core", "manager/traefik", "worker/core", "worker/network/plan"];

fn root() -> PathBuf {
    std::fs::canonicalize("..").expect("tests is a folder of the repository")
}

/// Returns the files of the repository with these endings, by their path from the root.
fn files(endings: &[&str]) -> BTreeMap<String, String> {
    let root = root();
    let mut found = BTreeMap::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("readable folder") {
            let path = entry.expect("readable entry").path();
            let name = path.file_name().expect("named").to_string_lossy().into_owned();
            if path.is_dir() {
                let skipped =
                    ["target", "gen", "node_modules"].contains(&name.as_str()) || name.starts_with('.');
                if !skipped {
                    folders.push(path);
                }
            } else if endings.iter().any(|ending| name.ends_with(ending)) {
                let own = path.strip_prefix(&root).expect("below the root").to_string_lossy().into_owned();
                found.insert(own, fs::read_to_string(&path).expect("text"));
            }
        }
    }
    assert!(found.len() > 5, "nothing to look at below {}", root.display());
    found
}

/// Returns the Rust files that are no tests: outside of folders of tests and examples, and of modules under `cfg(test)`.
fn sources() -> BTreeMap<String, String> {
    let all = files(&[".rs"]);
    let mut tests = BTreeSet::new();
    for (path, text) in &all {
        let folder = module_folder(path);
        let lines: Vec<&str> = text.lines().collect();
        for pair in lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]") {
            let module = pair[1].trim_start_matches("pub(crate) ").strip_prefix("mod ");
            if let Some(name) = module.and_then(|m| m.strip_suffix(';')) {
                tests.insert(format!("{folder}/{name}.rs"));
                // And all modules below it.
                tests.insert(format!("{folder}/{name}/"));
            }
        }
    }
    let is_test = |path: &str| tests.iter().any(|test| path.starts_with(test.as_str()));
    let is_source = |path: &str| path.contains("/src/") && !is_test(path) && !path.starts_with("tests/");
    all.into_iter().filter(|(path, _)| is_source(path)).collect()
}

/// Returns the folder of the modules that `path` declares.
fn module_folder(path: &str) -> String {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    match name {
        "mod.rs" | "lib.rs" | "main.rs" => folder.to_owned(),
        _ => format!("{folder}/{}", name.trim_end_matches(".rs")),
    }
}

fn no_complaints(what: &str, complaints: &[String]) {
    assert!(complaints.is_empty(), "{what}:\n  {}\n", complaints.join("\n  "));
}

/// A package of the workspace. `dependencies` are names and kinds (`""`, `dev`, `build`).
struct Package {
    folder: String,
    dependencies: Vec<(String, String)>,
    features: Vec<String>,
    /// Names of the integration test binaries.
    tests: Vec<String>,
}

fn packages() -> BTreeMap<String, Package> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["metadata", "--no-deps", "--offline", "--format-version", "1"]).current_dir(root());
    let output = command.output().expect("cargo runs");
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("json");
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let listed = metadata["packages"].as_array().expect("packages").iter().map(|package| {
        let manifest = PathBuf::from(text(&package["manifest_path"]));
        let folder = manifest.parent().expect("in a folder").strip_prefix(root()).expect("ours");
        let dependencies = package["dependencies"].as_array().expect("dependencies").iter();
        let targets = package["targets"].as_array().expect("targets").iter();
        let package_of = Package {
            folder: folder.to_string_lossy().into_owned(),
            dependencies: dependencies.map(|d| (text(&d["name"]), text(&d["kind"]))).collect(),
            features: package["features"].as_object().expect("features").keys().cloned().collect(),
            tests: targets.filter(|t| t["kind"][0] == "test").map(|t| text(&t["name"])).collect(),
        };
        (text(&package["name"]), package_of)
    });
    listed.collect()
}

/// Returns the part of a file before its tests.
fn before_tests(text: &str) -> &str {
    text.find("\n#[cfg(test)]\nmod tests {").map_or(text, |at| &text[..=at])
}
