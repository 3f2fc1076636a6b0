//! The floors of `manager/core`, and the few files that may do what a slot does.

use std::collections::BTreeMap;

use crate::{before_tests, no_complaints, sources};

/// From the bottom to the top. A module imports only from its own floor and those below.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Floor {
    Store,
    Questions,
    CommandsAndLoops,
    Monitoring,
    Leader,
}

/// Modules with their submodules. All others are commands and loops.
const FLOORS: [(Floor, &[&str]); 4] = [
    (Floor::Store, &["store", "plan", "context", "control_loop", "reason", "shell"]),
    (
        Floor::Questions,
        &[
            "image::build_source",
            "image::transfer",
            "node::absence",
            "node::own_address",
            "service::dependency",
            "service::template",
            "service::versions",
            "slot::awaited",
            "slot::proof",
            "slot::state",
            "task::dirty",
            "task::rules",
            "volume::backup::obstacle",
            "volume::backup::timetable",
        ],
    ),
    (Floor::Monitoring, &["monitoring", "dry_run"]),
    (Floor::Leader, &["leader"]),
];

/// Modules that create or stop tasks: those of services, of the runs of jobs, and of pre-deploy steps.
const WRITERS: [&str; 3] = ["job::task", "service::pre_deploy::task", "slot::action"];
/// Modules that may read `Task.relieves`. The others get the state of a slot.
const READERS: [&str; 8] = [
    "slot",
    "scheduler",
    "allocator",
    "node::dispatcher",
    "task::reaper",
    "job",
    "monitoring",
    "plan::invariant",
];

/// Returns the code of each module of the core, without comments and tests.
fn modules() -> BTreeMap<String, String> {
    let module = |(path, text): (String, String)| {
        let name = path.strip_prefix("manager/core/src/")?.strip_suffix(".rs")?.trim_end_matches("/mod");
        let code = before_tests(&text).lines().filter(|line| !line.trim_start().starts_with("//"));
        Some((name.replace('/', "::"), Vec::from_iter(code).join("\n")))
    };
    sources().into_iter().filter_map(module).filter(|(name, _)| name != "lib").collect()
}

fn is_in(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn floor(path: &str) -> Floor {
    let found = FLOORS.iter().find(|(_, modules)| modules.iter().any(|module| is_in(path, module)));
    found.map_or(Floor::CommandsAndLoops, |(floor, _)| *floor)
}

/// Returns the paths from the root of the crate that the code of a module names with `crate` or `super`.
fn imports(module: &str, code: &str) -> Vec<String> {
    let is_path = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let starts = code.match_indices("crate::").chain(code.match_indices("super::")).map(|(at, _)| at);
    let mut found = Vec::new();
    // `pub(in crate::…)` imports nothing.
    for at in starts.filter(|at| !code[..*at].ends_with(is_path) && !code[..*at].ends_with("(in ")) {
        let (path, rest) = code[at..].split_at(code[at..].find(|c| !is_path(c)).unwrap_or(code.len() - at));
        let group =
            rest.strip_prefix('{').filter(|_| path.ends_with("::")).and_then(|rest| rest.split_once('}'));
        let items = group.map_or(vec![""], |(items, _)| {
            items.split(',').flat_map(|one| one.split_whitespace().next()).collect()
        });
        for item in items {
            let mut names = Vec::from_iter(module.split("::"));
            let whole = format!("{path}{item}");
            for name in whole.split("::") {
                match name {
                    "crate" => names.clear(),
                    "super" => drop(names.pop()),
                    "self" => {}
                    name => names.push(name),
                }
            }
            found.push(names.join("::"));
        }
    }
    found
}

#[test]
fn no_module_of_the_core_imports_from_above() {
    let (modules, mut complaints) = (modules(), Vec::new());
    for listed in FLOORS.iter().flat_map(|(_, modules)| *modules).chain(&WRITERS).chain(&READERS) {
        assert!(modules.contains_key(*listed), "{listed} is no module");
    }
    for (name, code) in &modules {
        let above = imports(name, code).into_iter().filter(|path| floor(path) > floor(name));
        complaints.extend(
            above.map(|path| format!("{name} ({:?}) imports {path} ({:?})", floor(name), floor(&path))),
        );
        let writes = imports(name, code).iter().any(|path| path == "store::Draft" || is_in(path, "plan"));
        if writes && floor(name) == Floor::Questions {
            complaints.push(format!("{name} is a question, and can write"));
        }
    }
    no_complaints(
        "move what is shared to the lower floor (docs/contributing/architecture.md#floors)",
        &complaints,
    );
}

#[test]
fn imports_are_resolved() {
    let code =
        "use super::{self as b, c::D};\nuse crate::e::f;\npub(in crate::a) fn g() { super::super::h(); }";
    assert_eq!(imports("a::b::own", code), ["e::f", "a::b", "a::b::c::D", "a::h"]);
}

#[test]
fn few_modules_create_or_stop_tasks() {
    let marks = ["set_desired(", " new_task(", "desired_state = ", "Task { desired_state"];
    // The dispatcher lowers the desired state only in the copy that it sends.
    let writes = |name: &str, code: &str| {
        !is_in(name, "node::dispatcher") && marks.iter().any(|mark| code.contains(mark))
    };
    let found = modules().into_iter().filter(|(name, code)| writes(name, code)).map(|(name, _)| name);
    assert_eq!(Vec::from_iter(found), WRITERS, "give the slot a cause instead: manager/core/src/slot.rs");
}

#[test]
fn few_modules_read_which_task_another_relieves() {
    let found = modules().into_iter().filter(|(_, code)| code.contains(".relieves")).map(|(name, _)| name);
    let odd = found.filter(|name| !READERS.iter().any(|module| is_in(name, module)));
    no_complaints("use Slot::state instead of Task.relieves", &Vec::from_iter(odd));
}
