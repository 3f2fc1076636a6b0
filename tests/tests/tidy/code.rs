//! What code must have, and what only one module may do.

use swarm_types::cluster::version::Version;

use crate::{CORES, before_tests, files, no_complaints, sources};

/// Entries of the header that each file of the cores has.
const HEADER: [&str; 4] = ["Reads:", "Writes:", "Never:", "Start:"];

#[test]
fn files_of_the_cores_have_a_header() {
    let mut complaints = Vec::new();
    let mut seen = 0;
    for (path, text) in sources() {
        let is_core = CORES.iter().any(|core| path.starts_with(&format!("{core}/src/")));
        if !is_core || path.ends_with("/src/lib.rs") {
            continue;
        }
        seen += 1;
        let head: Vec<&str> = text.lines().map_while(|line| line.strip_prefix("//!")).collect();
        for word in
            HEADER.iter().filter(|word| !head.iter().any(|line| line.trim_start().starts_with(**word)))
        {
            complaints.push(format!("{path}: no `//! {word}` before the code"));
        }
    }
    assert!(seen > 30, "only {seen} files of the cores were found");
    no_complaints("headers", &complaints);
}

#[test]
fn no_code_is_unfinished() {
    let words = [concat!("to", "do!("), concat!("unimple", "mented!("), concat!("d", "bg!(")];
    let mut complaints = Vec::new();
    for (path, text) in files(&[".rs"]) {
        for (number, line) in text.lines().enumerate() {
            for word in words.iter().filter(|word| line.contains(**word)) {
                complaints.push(format!("{path}:{}: {word}…)", number + 1));
            }
        }
    }
    no_complaints("unfinished", &complaints);
}

/// Checkouts that share a target directory share test binaries, so the path would name another checkout.
#[test]
fn tests_do_not_contain_the_path_of_the_checkout() {
    let word = concat!("env!(\"CARGO_", "MANIFEST_DIR\")");
    let found =
        files(&[".rs"]).into_iter().filter(|(path, text)| !path.starts_with("xtask/") && text.contains(word));
    let complaints: Vec<String> = found.map(|(path, _)| path).collect();
    no_complaints("use a relative path: tests run in the directory of their package", &complaints);
}

#[test]
fn unsafe_code_is_in_one_file_of_a_crate() {
    let crates = ["network/kernel", "network/node", "network/wireguard", "runtime", "shim", "volume"];
    let mut allowed = crates.map(|name| format!("worker/{name}/src/sys.rs")).to_vec();
    allowed.push("sys/src/raw.rs".to_owned());
    let allows = concat!("allow(", "unsafe_code");
    let found = files(&[".rs"]).into_iter().filter(|(_, text)| text.contains(allows));
    let odd = found.map(|(path, _)| path).filter(|path| !allowed.contains(path));
    no_complaints("files that allow unsafe code", &odd.collect::<Vec<_>>());
}

/// Calls that can delete or overwrite a directory tree.
const DESTRUCTIVE: [&str; 7] = [
    "tree::remove",
    "remove_dir_all(",
    " exchange(",
    "sys::exchange",
    "fs::rename(",
    ".remove_snapshot(",
    ".remove_snapshots_if(",
];
/// Files of the volume code in `worker`, except for the module `retire`, with such calls: their number, and what they are for.
const NO_VOLUME_DATA: [(&str, usize, &str); 11] = [
    ("runtime/src/executor/volumes/commands.rs", 2, "records of backup commands"),
    ("volume/src/delta.rs", 1, "scratch directory of a mirror"),
    ("volume/src/directory.rs", 1, "a new volume, whose rename fails if the name is taken"),
    ("volume/src/pool/image.rs", 1, "a new pool"),
    ("volume/src/saved/process.rs", 1, "cache of a repository"),
    ("volume/src/snapshot.rs", 2, "a snapshot that has no record yet"),
    ("volume/src/snapshot/pin.rs", 1, "a snapshot that has no record any more"),
    ("volume/src/snapshot/reuse.rs", 1, "the same, as the start of the next one"),
    ("volume/src/snapshot/take.rs", 1, "links of a snapshot that is being taken"),
    ("volume/src/snapshot/tree.rs", 1, "files of a snapshot that is being taken"),
    ("volume/src/sys.rs", 1, "the definition of the system call"),
];

#[test]
fn one_module_knows_the_names_of_docker_hub() {
    let mut odd = Vec::new();
    for (path, text) in sources() {
        let code = before_tests(&text).lines().filter(|line| !line.trim_start().starts_with("//"));
        let mut literals = code.flat_map(|line| line.split('"').skip(1).step_by(2));
        let is_name = |literal: &str| {
            !literal.contains(' ') && (literal.contains("docker.io") || literal.starts_with("library/"))
        };
        // In `xtask`, docker.io is Debian's package.
        if path != "types/src/image/name.rs"
            && !path.starts_with("xtask/")
            && !path.contains("/testing")
            && let Some(found) = literals.find(|one| is_name(one))
        {
            odd.push(format!("{path} has {found}: use types/src/image/name.rs"));
        }
    }
    no_complaints("names of Docker Hub", &odd);
}

#[test]
fn one_module_deletes_and_replaces_volume_data() {
    let (sources, mut odd) = (sources(), Vec::new());
    for (file, ..) in NO_VOLUME_DATA {
        assert!(sources.contains_key(&format!("worker/{file}")), "{file} of NO_VOLUME_DATA does not exist");
    }
    for (path, text) in sources {
        let Some(own) = path.strip_prefix("worker/") else { continue };
        if !(own.starts_with("volume/") || own.starts_with("runtime/src/executor/volumes"))
            || own.starts_with("volume/src/retire")
        {
            continue;
        }
        let found: usize = DESTRUCTIVE.iter().map(|call| before_tests(&text).matches(call).count()).sum();
        let allowed = NO_VOLUME_DATA.iter().find(|(file, ..)| *file == own).map_or(0, |(_, count, _)| *count);
        if found != allowed {
            odd.push(format!(
                "{path} has {found} of {DESTRUCTIVE:?}, not {allowed}: use worker/volume/src/retire.rs"
            ));
        }
    }
    no_complaints("calls that can destroy volume data", &odd);
}

/// Code and manual describe the data that they read, not the release that wrote it. The changelog has that history.
#[test]
fn no_comment_or_page_names_a_release_before_the_previous_one() {
    let minors = (1..Version::PREVIOUS.0 - 1).map(|minor| format!("0.{minor}.0"));
    let names = Vec::from_iter(minors.chain(["80a0fc7", "207b6d1", "ff0f340"].map(str::to_owned)));
    let may_name = |path: &str| {
        ["CHANGELOG.md", "docs/upgrading.md"].contains(&path)
            || path.ends_with("/migration.rs")
            || path.starts_with("tests/releases/")
            || path.starts_with("tests/tests/cluster/stored")
    };
    let mut complaints = Vec::new();
    for (path, text) in files(&[".rs", ".proto", ".md"]).into_iter().filter(|(path, _)| !may_name(path)) {
        let is_prose = |line: &str| path.ends_with(".md") || line.trim_start().starts_with("//");
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| is_prose(line)) {
            let words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
            let old = words
                .map(|word| word.trim_end_matches('.'))
                .filter(|word| names.iter().any(|name| name == word));
            complaints.extend(old.map(|word| format!("{path}:{number}: {word}")));
        }
    }
    no_complaints("old releases", &complaints);
}
