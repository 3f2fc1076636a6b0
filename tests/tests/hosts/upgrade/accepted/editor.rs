//! The editor of the web interface accepts every public stack file that the command line accepts.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use swarm_tests::hosts::Hosts;

use super::{FIELD, File, add_users, files_in, provide, repository, variables};

#[test]
fn the_editor_accepts_public_stack_files() {
    if !repository().join(FIELD).is_dir() {
        return swarm_sys::testing::skip_missing(&format!("{FIELD} does not exist"));
    }
    let h = Hosts::up(1, 0);
    let ctl = PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap()).join("swarmctl");
    add_users(&h);
    let files = files_in(FIELD);
    let accepted = Vec::from_iter(files.iter().filter(|file| provide(&h, &ctl, file)));
    println!("the command line accepts {} of {} files", accepted.len(), files.len());
    assert!(accepted.len() > files.len() / 2, "too few files are compared");
    let refusal = |file: &File| upload(&h, &ctl, file).err().map(|errors| format!("{}: {errors}", file.name));
    let refusals = Vec::from_iter(accepted.into_iter().filter_map(refusal));
    assert!(refusals.is_empty(), "{}", refusals.join("\n"));
    h.end();
}

/// Adds what the editor asks for, until it accepts the file. Returns the errors if it asks for nothing more.
fn upload(h: &Hosts, ctl: &Path, file: &File) -> Result<(), String> {
    let request = h.scratch().join("upload.json");
    let command = format!(
        "SWARM_UI_MESSAGES=1 SWARM_CONFIG_DIR={} {} --context admin stack deploy --dry-run --resolve-image never --upload -c - app <{}",
        h.scratch().display(),
        ctl.display(),
        request.display()
    );
    let mut files = BTreeMap::from([(".env".to_owned(), BASE64_STANDARD.encode(variables(&file.text)))]);
    let mut volumes = Vec::new();
    loop {
        let json = json!({ "text": file.text, "files": files, "volumes": volumes });
        fs::write(&request, json.to_string()).unwrap();
        let result = h.sh("m1", &command);
        if result.code == 0 {
            return Ok(());
        }
        let before = files.len() + volumes.len();
        let messages = result.err.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let paths = messages.filter_map(|message| message["needs"]["paths"].as_array().cloned()).flatten();
        for missing in paths.filter(|path| path["isMissing"] == true) {
            let path = missing["path"].as_str().unwrap().to_owned();
            let is_directory = missing["isMount"] == true && Path::new(&path).extension().is_none();
            if !is_directory {
                files.insert(path, BASE64_STANDARD.encode("A=1\n"));
            } else if !volumes.contains(&path) {
                volumes.push(path);
            }
        }
        if files.len() + volumes.len() == before {
            return Err(result.err);
        }
    }
}
