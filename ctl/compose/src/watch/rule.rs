//! Rules of `develop.watch`: the changed files that concern a service, and the actions that follow.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use swarm_stack::model::{MountKind, Service, Watch};
use swarm_types::image::path_pattern::PathPatterns;

/// Files whose changes never count, as in Compose: those of git and the temporary ones of editors.
const NEVER: [&str; 14] = [
    "**/.git",
    "**/*___jb_old___",
    "**/*___jb_tmp___",
    "**/.idea",
    "**/.#*",
    "**/#*#",
    "**/4913",
    "**/*~",
    "**/.*.swp",
    "**/.*.swx",
    "**/.*.swo",
    "**/.*.swn",
    "**/.*.kate-swp",
    "**/*-go-tmp-umask",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Rebuild,
    Restart,
    Sync,
    SyncRestart,
    SyncExec,
}

impl Action {
    /// Returns the action with this name in Compose files.
    fn named(name: &str) -> Option<Action> {
        Some(match name {
            "rebuild" => Action::Rebuild,
            "restart" => Action::Restart,
            "sync" => Action::Sync,
            "sync+restart" => Action::SyncRestart,
            "sync+exec" => Action::SyncExec,
            _ => return None,
        })
    }

    /// True if changed files are copied into the containers.
    fn copies(self) -> bool {
        matches!(self, Action::Sync | Action::SyncRestart | Action::SyncExec)
    }
}

/// Patterns for the paths below a folder.
#[derive(Debug, Clone)]
struct Below {
    folder: PathBuf,
    patterns: PathPatterns,
}

impl Below {
    fn new(folder: &Path, patterns: &[String]) -> Below {
        let patterns = PathPatterns::new(patterns.iter().map(String::as_str));
        Below { folder: folder.to_owned(), patterns }
    }

    fn matches(&self, path: &Path) -> bool {
        let path = path.strip_prefix(&self.folder);
        path.is_ok_and(|path| self.patterns.matches(&path.to_string_lossy()))
    }
}

#[derive(Debug)]
pub(super) struct Rule<'a> {
    pub(super) service: &'a str,
    /// File or folder, absolute.
    pub(super) path: &'a Path,
    pub(super) action: Action,
    pub(super) watch: &'a Watch,
    ignored: Vec<Below>,
    included: Option<Below>,
}

impl<'a> Rule<'a> {
    /// Returns the rules of a service. `ignore`: the text of the `.dockerignore` of its build context.
    ///
    /// # Errors
    /// A rule is not complete. The text names the service.
    pub(super) fn all(name: &'a str, service: &'a Service, ignore: &str) -> Result<Vec<Rule<'a>>, String> {
        let context = service.build.as_ref().and_then(|build| build.context.as_deref());
        // As in Compose, `*` turns the other patterns off: projects that mount their files use it to keep the context empty.
        let ignore = if ignore.lines().any(|line| line.trim() == "*") { "" } else { ignore };
        let of_context =
            context.map(|folder| Below { folder: folder.into(), patterns: PathPatterns::parse(ignore) });
        let never = Below { folder: "/".into(), patterns: PathPatterns::new(NEVER) };
        let all = service.develop.iter().flat_map(|develop| &develop.watch);
        let rule = |watch: &'a Watch| {
            let (action, path) =
                checked(service, watch).map_err(|why| format!("service {name}: develop.watch: {why}"))?;
            let own = Below::new(path, &watch.ignore.0);
            Ok(Rule {
                service: name,
                path,
                action,
                watch,
                ignored: of_context.iter().cloned().chain([never.clone(), own]).collect(),
                included: Some(&watch.include.0)
                    .filter(|all| !all.is_empty())
                    .map(|all| Below::new(path, all)),
            })
        };
        all.map(rule).collect()
    }

    /// True if a change of this file counts.
    fn covers(&self, path: &Path) -> bool {
        path.starts_with(self.path)
            && self.included.as_ref().is_none_or(|included| included.matches(path))
            && !self.ignored.iter().any(|ignored| ignored.matches(path))
    }

    /// Returns the path of a file in the containers.
    fn target(&self, path: &Path) -> PathBuf {
        let target = Path::new("/").join(self.watch.target.as_deref().unwrap_or_default());
        match path.strip_prefix(self.path) {
            // `join` would add a slash.
            Ok(rest) if rest.as_os_str().is_empty() => target,
            Ok(rest) => target.join(rest),
            Err(_) => target,
        }
    }

    /// True if the containers have the path by a mount, so that nothing has to be copied.
    pub(super) fn is_mounted(&self, service: &Service) -> bool {
        let binds = service.volumes.iter().filter(|mount| mount.kind() == MountKind::Bind);
        self.action.copies()
            && binds.filter_map(|mount| mount.source.as_ref()).any(|source| self.path.starts_with(source))
    }

    /// True if all files are copied at the start.
    pub(super) fn copies_first(&self) -> bool {
        self.action.copies() && self.watch.initial_sync
    }
}

/// Returns the action and the path of a rule that is complete.
fn checked<'a>(service: &Service, watch: &'a Watch) -> Result<(Action, &'a Path), String> {
    let name = watch.action.as_deref().ok_or("`action` is missing")?;
    let action = Action::named(name).ok_or_else(|| {
        format!("unknown action \"{name}\": use rebuild, restart, sync, sync+restart or sync+exec")
    })?;
    let path = watch.path.as_ref().ok_or("`path` is missing")?;
    if action.copies() && watch.target.as_ref().is_none_or(String::is_empty) {
        return Err(format!("{name} needs a `target`, the path in the container"));
    }
    if action == Action::Rebuild && service.build.is_none() {
        return Err("rebuild needs `build` in the service".into());
    }
    let has_command = watch.exec.as_ref().is_some_and(|hook| hook.command.is_some());
    if action == Action::SyncExec && !has_command {
        return Err("sync+exec needs `exec.command`".into());
    }
    Ok((action, Path::new(&path.0)))
}

/// Actions that follow a burst of changes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Work<'a> {
    pub(super) rebuilt: BTreeSet<&'a str>,
    /// Files by service and by their path in its containers.
    pub(super) copied: BTreeMap<&'a str, BTreeMap<PathBuf, PathBuf>>,
    pub(super) restarted: BTreeSet<&'a str>,
    /// Indexes of the rules whose commands run.
    pub(super) commands: BTreeSet<usize>,
}

impl<'a> Work<'a> {
    pub(super) fn new(rules: &[Rule<'a>], changed: &BTreeSet<PathBuf>) -> Work<'a> {
        let mut work = Work::default();
        for (index, rule) in rules.iter().enumerate() {
            let covered: Vec<&PathBuf> = changed.iter().filter(|path| rule.covers(path)).collect();
            if covered.is_empty() {
                continue;
            }
            match rule.action {
                Action::Rebuild => {
                    work.rebuilt.insert(rule.service);
                }
                Action::Restart | Action::SyncRestart => {
                    work.restarted.insert(rule.service);
                }
                Action::SyncExec => {
                    work.commands.insert(index);
                }
                Action::Sync => {}
            }
            if rule.action.copies() {
                let files = covered.into_iter().map(|path| (rule.target(path), path.clone()));
                work.copied.entry(rule.service).or_default().extend(files);
            }
        }
        work
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Work::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::Project;

    /// Returns the work for changed files of a service, whose folder is `/srv/shop`.
    fn shown(watch: &str, ignore: &str, changed: &[&str]) -> String {
        let text = format!("services: {{web: {{build: ., develop: {{watch: [{watch}]}}}}}}");
        let project = Project::of(&text);
        let rules = match Rule::all("web", &project.model.services["web"], ignore) {
            Ok(rules) => rules,
            Err(why) => return why,
        };
        let changed = changed.iter().map(|path| Path::new("/srv/shop").join(path)).collect();
        let work = Work::new(&rules, &changed);
        let files = work.copied.values().flat_map(BTreeMap::keys).map(|path| path.display().to_string());
        let rebuilt = work.rebuilt.iter().map(|name| format!("rebuild {name}"));
        let restarted = work.restarted.iter().map(|name| format!("restart {name}"));
        let commands = work.commands.iter().map(|index| format!("exec {index}"));
        rebuilt.chain(files).chain(restarted).chain(commands).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn each_action_follows_a_change_of_its_files() {
        let watch = "
            {action: rebuild, path: package.json},
            {action: sync, path: ./src, target: /app/src},
            {action: sync+restart, path: nginx.conf, target: /etc/nginx.conf},
            {action: sync+exec, path: hooks, target: /hooks, exec: {command: reload}},
            {action: restart, path: secret}";
        let show = |changed: &[&str]| shown(watch, "", changed);
        assert_eq!(show(&["package.json"]), "rebuild web");
        assert_eq!(show(&["src/a.js", "src/b/c.js", "other.js"]), "/app/src/a.js, /app/src/b/c.js");
        assert_eq!(show(&["nginx.conf"]), "/etc/nginx.conf, restart web");
        assert_eq!(show(&["hooks/a", "hooks/b"]), "/hooks/a, /hooks/b, exec 3");
        assert_eq!(show(&["secret", "srcs"]), "restart web");
    }

    #[test]
    fn ignored_files_do_not_count() {
        let all = ["a.js", "a.css", "node_modules/x/a.js", "sub/a.js", ".git/HEAD", ".a.js.swp", "a.js~"];
        let show = |more: &str, ignore: &str| {
            shown(&format!("{{action: sync, path: ., target: /, {more}}}"), ignore, &all)
        };
        assert_eq!(show("ignore: [node_modules/]", ""), "/a.css, /a.js, /sub/a.js");
        assert_eq!(show("", "node_modules\n**/*.css\n"), "/a.js, /sub/a.js");
        assert_eq!(show("include: ['*.js']", ""), "/a.js");
        assert_eq!(show("include: ['**/*.js'], ignore: sub", "node_modules"), "/a.js");
        assert_eq!(show("ignore: sub", "*\n!a.js"), "/a.css, /a.js, /node_modules/x/a.js");
    }

    #[test]
    fn rules_are_complete() {
        let refused = |watch: &str, part: &str| {
            let why = shown(watch, "", &[]);
            assert!(why.starts_with("service web: develop.watch: ") && why.contains(part), "{why}");
        };
        refused("{action: sync, path: .}", "`target`");
        refused("{action: copy, path: .}", "unknown action \"copy\"");
        refused("{action: sync+exec, path: ., target: /x}", "exec.command");
        refused("{action: rebuild}", "`path`");
    }
}
