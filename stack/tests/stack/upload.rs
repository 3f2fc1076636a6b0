//! Stack files from a browser, with what the user has added.

use std::collections::BTreeMap;

use swarm_stack::{Choice, Loaded, StackSpec, Upload, load, specs};
use swarm_types::data::DataKind;

/// What a user has added.
#[derive(Default)]
struct Added {
    variables: BTreeMap<String, String>,
    files: BTreeMap<String, Vec<u8>>,
    volumes: Vec<String>,
}

struct Outcome {
    upload: Upload,
    loaded: Loaded,
    stack: Result<StackSpec, String>,
}

impl Added {
    fn file(mut self, path: &str, content: &str) -> Added {
        self.files.insert(path.into(), content.into());
        self
    }

    fn load(&self, text: &str) -> Outcome {
        let upload = Upload::new(text.into(), self.variables.clone(), self.files.clone(), &self.volumes);
        let loaded = load(&Choice { files: vec!["-".into()], ..Choice::default() }, &upload);
        let made = specs(&loaded, "shop", &upload);
        let stack = made
            .stack
            .ok_or_else(|| Upload::shown(&(super::lines(&loaded.errors) + &super::lines(&made.errors))));
        Outcome { upload, loaded, stack }
    }
}

fn service(lines: &str) -> String {
    format!("services:\n  web:\n    image: web:1\n{lines}\n")
}

#[test]
fn each_named_file_is_requested_and_none_is_read_from_this_machine() {
    for (line, path) in [
        ("    env_file: /etc/passwd", "/etc/passwd"),
        ("    env_file: stack.env", "stack.env"),
        ("    env_file: ../../../../../../../../../../etc/passwd", "/etc/passwd"),
        ("    label_file: Cargo.toml", "Cargo.toml"),
        ("    extends: {file: ../base.yml, service: root}", "../base.yml"),
        ("    volumes: ['./data:/data']", "data"),
        ("    volumes: ['.:/app']", "."),
        ("include: [parts/db.yaml]", "parts/db.yaml"),
        ("configs: {a: {file: $PWD/conf/a}}", "conf/a"),
        ("secrets: {a: {file: /etc/passwd}}", "/etc/passwd"),
    ] {
        let Outcome { upload, stack, .. } = Added::default().load(&service(line));
        let errors = stack.unwrap_err();
        assert!(
            errors.trim().lines().count() == 1 && errors.contains(&format!(" {path}: ")),
            "{line}: {errors}"
        );
        let named = Vec::from_iter(upload.named_paths().into_iter().map(|one| (one.path, one.is_missing)));
        assert_eq!(named, [(path.to_owned(), true)], "{line}");
    }
}

#[test]
fn variables_come_from_the_form_and_the_env_text_which_is_also_an_env_file() {
    let mut added = Added::default().file(".env", "\u{feff}USER=ann\r\nPW=old # text");
    added.variables.insert("PW".into(), "a'\"$b\\\nc".into());
    let lines = "    env_file: stack.env\n    environment:\n    - URL=${USER}@${HOST:-db}$PATH\n    - TZ";
    let Outcome { loaded, stack, .. } = added.load(&service(lines));
    let stack = stack.unwrap();
    assert_eq!(stack.services[0].spec.task.container.env, ["PW=a'\"$b\\\nc", "TZ", "URL=ann@db", "USER=ann"]);
    assert_eq!(Vec::from_iter(loaded.used_variables.keys()), ["HOST", "PATH", "TZ", "USER"]);
    assert_eq!(loaded.used_variables["HOST"].default, "db");
    let warnings = super::lines(&loaded.warnings);
    assert!(warnings.contains("-:7:7: environment: TZ has no value"), "{warnings}");
}

#[test]
fn mounted_files_become_configs_and_directories_volumes() {
    let mut added = Added::default()
        .file("./init.sh", "#!/bin/sh")
        .file("conf/a.conf", "a")
        .file("conf/tls/key.pem", "-----BEGIN PRIVATE KEY-----")
        .file("conf.d", "not mounted");
    added.volumes = ["data", "db/data", "db_data", "cache"].map(Into::into).to_vec();
    let mounts =
        "./data:/a, ./db/data:/b:ro, ./db_data:/c, ./cache:/d, /srv:/e, ./init.sh:/init.sh, ./conf:/etc/app/";
    let stack =
        added.load(&service(&format!("    volumes: [{mounts}]\nvolumes: {{cache: }}"))).stack.unwrap();
    let container = &stack.services[0].spec.task.container;
    let sources =
        Vec::from_iter(container.mounts.iter().map(|mount| mount.source.split('-').next().unwrap()));
    assert_eq!(sources, ["shop_data", "shop_db_data", "shop_db_data", "shop_cache", "/srv"]);
    assert!(container.mounts[1].read_only && container.mounts[2].source != container.mounts[1].source);
    assert_ne!(container.mounts[3].source, "shop_cache");
    let files = Vec::from_iter(container.data.iter().map(|one| (one.kind, one.target.as_str(), one.mode)));
    assert_eq!(
        files,
        [
            (DataKind::Secret, "/etc/app/tls/key.pem", 0o444),
            (DataKind::Config, "/init.sh", 0o555),
            (DataKind::Config, "/etc/app/a.conf", 0o444)
        ]
    );
}

#[test]
fn the_form_is_added_to_an_env_file_in_utf_16() {
    let mut added = Added::default();
    added.files.insert(".env".into(), "\u{feff}A=1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect());
    added.variables.insert("B".into(), "2".into());
    let project = added.load(&service("    env_file: stack.env")).loaded.project.unwrap();
    let found = &project.services["web"].environment.0;
    assert_eq!(*found, [("A".into(), Some("1".into())), ("B".into(), Some("2".into()))].into());
}
