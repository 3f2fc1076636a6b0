//! Every stack file that the previous release accepts is still accepted, from an admin and from a user who is limited to the stack.
//!
//! The deploys are dry runs: the managers admit them in the same way, and no image is pulled.

mod editor;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use swarm_tests::hosts::{Hosts, until};
use swarm_types::cluster::version::Version;

use super::{Programs, install, stop, with_previous_release};

/// Directories of this repository with stack files, and with other YAML files.
const OWN: [&str; 7] = [
    "deploy/stacks/monitoring",
    "deploy/stacks/shop",
    "stack/tests/stack",
    "tests/clients",
    "tests/tests/hosts/adopt",
    "tests/tests/hosts/soak",
    "tests/tests/hosts/upgrade/accepted",
];
/// Directory beside the checkout with public stack files.
const FIELD: &str = "../shared/field/stacks";

#[test]
fn our_stack_files_stay_accepted() {
    with_previous_release(|programs| {
        let mut files = Vec::from_iter(OWN.into_iter().flat_map(files_in));
        let documents = include_str!("accepted.yaml").split("---\n").enumerate();
        files.extend(
            documents.map(|(number, text)| File { name: format!("accepted-{number}"), text: text.into() }),
        );
        compare(&programs, &files);
    });
}

#[test]
fn public_stack_files_stay_accepted() {
    if !repository().join(FIELD).is_dir() {
        return swarm_sys::testing::skip_missing(&format!("{FIELD} does not exist"));
    }
    with_previous_release(|programs| compare(&programs, &files_in(FIELD)));
}

struct File {
    name: String,
    text: String,
}

fn repository() -> PathBuf {
    PathBuf::from("..")
}

fn files_in(dir: &str) -> Vec<File> {
    let paths = fs::read_dir(repository().join(dir)).unwrap().map(|entry| entry.unwrap().path());
    let yaml =
        paths.filter(|path| path.extension().is_some_and(|ending| ending == "yml" || ending == "yaml"));
    let read = |path: PathBuf| File {
        name: format!("{}-{}", dir.replace(['/', '.'], ""), path.file_stem().unwrap().display()),
        text: fs::read_to_string(path).unwrap(),
    };
    yaml.map(read).collect()
}

fn compare(programs: &Programs, files: &[File]) {
    ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
    let mut h = programs.hosts(1, programs.old().join("swarmctl"));
    add_users(&h);
    let (old, new) = (programs.old().join("swarmctl"), programs.new.join("swarmctl"));
    let mut accepted = Vec::new();
    for file in files {
        let is_accepted = provide(&h, &old, file);
        accepted.extend(is_accepted.then_some((file, "admin")));
        accepted.extend(deploy(&h, &old, file, "limited").is_ok().then_some((file, "limited")));
    }
    let limited = accepted.iter().filter(|(_, user)| *user == "limited").count();
    println!(
        "{}: of {} files, {} for admins and {limited} for limited users",
        Version::PREVIOUS,
        files.len(),
        accepted.len() - limited
    );
    assert!(limited > 0 && accepted.len() - limited > files.len() / 2, "too few files are compared");

    for host in ["w1", "m1"] {
        install(&programs.new, &programs.of(host));
        stop(&h, host);
        h.cluster.start(host).unwrap();
    }
    h.use_swarmctl(new.clone());
    until("the manager works", || h.ctl("m1", "update --task-history-limit 4").code == 0);
    let refusal = |(file, user): (&File, &str)| {
        deploy(&h, &new, file, user).err().map(|errors| format!("{} as {user}: {errors}", file.name))
    };
    let refusals = Vec::from_iter(accepted.into_iter().filter_map(refusal));
    assert!(refusals.is_empty(), "{} has accepted these:\n{}", Version::PREVIOUS, refusals.join("\n"));
    h.end();
}

fn add_users(h: &Hosts) {
    let dir = h.scratch().display();
    for (user, flags) in [("admin", ""), ("limited", "--role operator --stack app")] {
        h.ok("m1", &format!("admin-cert {user} {flags} -o {dir}/{user}.pem"));
        h.ok("m1", &format!("context import {user} {dir}/{user}.pem"));
    }
}

/// Returns the errors if the deploy is refused.
fn deploy(h: &Hosts, ctl: &Path, file: &File, user: &str) -> Result<(), String> {
    let (dir, ctl) = (h.scratch().display(), ctl.display());
    let command =
        format!("{ctl} --context {user} stack deploy --dry-run --resolve-image never -c compose.yaml app");
    let result =
        h.sh("m1", &format!("cd {dir}/{0}/app && HOME={dir} SWARM_CONFIG_DIR={dir} {command}", file.name));
    if result.code == 0 { Ok(()) } else { Err(result.err) }
}

/// Writes a stack file, and creates the variables, files and external objects that it needs. True if an admin can deploy it then.
fn provide(h: &Hosts, ctl: &Path, file: &File) -> bool {
    let dir = h.scratch().join(&file.name).join("app");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("compose.yaml"), &file.text).unwrap();
    fs::write(dir.join(".env"), variables(&file.text)).unwrap();
    // Errors about env files come first, then those about secrets and configs, then those about the cluster.
    for _ in 0..4 {
        let Err(errors) = deploy(h, ctl, file, "admin") else { return true };
        let paths = errors.split(" read ").filter_map(|rest| rest.split(':').next()).map(Path::new);
        let missing = BTreeSet::from_iter(paths.filter(|path| path.starts_with(h.scratch())));
        for path in &missing {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "A=1\n").unwrap();
        }
        let external =
            Vec::from_iter(errors.lines().filter_map(|line| line.split_once(" is declared as external")));
        for (object, _) in &external {
            let mut words = object.rsplit(' ');
            let (name, kind) = (words.next().unwrap().trim_matches('"'), words.next().unwrap());
            let content = if ["network", "volume"].contains(&kind) {
                String::new()
            } else {
                dir.join("compose.yaml").display().to_string()
            };
            h.ok("m1", &format!("{kind} create {name} {content}"));
        }
        if missing.is_empty() && external.is_empty() {
            println!("{} is not compared: {errors}", file.name);
            return false;
        }
    }
    panic!("{} still lacks something: {:?}", file.name, deploy(h, ctl, file, "admin"));
}

/// Returns an env file with a plausible value for each variable that has no default.
fn variables(text: &str) -> String {
    const VALUES: [(&[&str], &str); 4] = [
        (&["PATH", "DIR", "FOLDER", "DATA"], "/srv/app"),
        (&["INTERVAL", "TIMEOUT", "PERIOD"], "1s"),
        (&["RESTART"], "always"),
        (&["IMAGE", "HOST", "DOMAIN"], "app.test"),
    ];
    let line = |rest: &str| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|end| *end > 0)?;
        let (name, after) = rest.split_at(end);
        let known = VALUES.iter().find(|(words, _)| words.iter().any(|word| name.contains(word)));
        let has_default = after.trim_start_matches(':').starts_with(['-', '+']);
        (!has_default).then(|| format!("{name}={}\n", known.map_or("1", |(_, value)| value)))
    };
    // The content of a secret can be a variable too.
    text.replace("${", "$").replace("environment: ", "$").split('$').skip(1).filter_map(line).collect()
}
