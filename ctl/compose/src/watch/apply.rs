//! Carries out the work that follows changed files: builds, copies, restarts and commands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_container::cp::upload_each;
use swarm_ctl_container::exec::{Exec, exec, variables};
use swarm_ctl_container::subject::Subject;
use swarm_stack::model::Hook;

use super::Watcher;
use super::rule::Work;
use crate::build::{BuildArgs, build_one};
use crate::create::{Settings, converge};
use crate::plan::{Found, Replace};
use crate::project::{Project, uses};
use crate::state::{self, RestartArgs};
use crate::{image, label, node, start};

impl Watcher<'_> {
    async fn run_hook(&self, id: &str, hook: &Hook) -> Outcome {
        exec(&Subject::Container(self.node.api, id), program(hook)?).await
    }

    /// Builds first, then copies, restarts and runs commands, as Compose does.
    pub(super) async fn apply(&self, work: &Work<'_>) -> Outcome {
        if !work.rebuilt.is_empty() {
            self.rebuild(&work.rebuilt).await?;
        }
        for (service, files) in &work.copied {
            self.print(&format!("Syncing service \"{service}\" after {} changes were detected", files.len()));
            self.copy(service, files).await?;
        }
        if !work.restarted.is_empty() {
            let services = work.restarted.iter().map(|name| (*name).to_owned()).collect();
            state::restart(RestartArgs::of(services), Some(self.project), self.node).await?;
            self.print(&format!("service(s) {} restarted", quoted(&work.restarted)));
        }
        for rule in work.commands.iter().map(|index| &self.rules[*index]) {
            let Some(hook) = &rule.watch.exec else { continue };
            let found = self.node.of_services(&[rule.service.to_owned()]).await?;
            let running = found.iter().filter(|one| one.is_running());
            node::all(running.map(|one| self.run_hook(&one.id, hook))).await?;
        }
        Ok(())
    }

    /// Copies files into all containers of a service, and removes those that no longer exist. Without a running program,
    /// nothing can be removed there.
    pub(super) async fn copy(&self, service: &str, files: &BTreeMap<PathBuf, PathBuf>) -> Outcome {
        let found = self.node.of_services(&[service.to_owned()]).await?;
        let (there, gone): (Vec<_>, Vec<_>) =
            files.iter().partition(|(_, from)| from.symlink_metadata().is_ok());
        let there: Vec<_> = there.into_iter().map(|(to, from)| (from.clone(), to.clone())).collect();
        let gone = topmost(gone.into_iter().map(|(to, _)| to.as_path()));
        node::all(found.iter().map(async |one: &Found| {
            let removed = match gone.is_empty() || !one.is_running() {
                true => Ok(()),
                false => {
                    let paths = gone.iter().map(|path| path.to_string_lossy().into_owned());
                    let command = ["rm", "-rf"].map(str::to_owned).into_iter().chain(paths).collect();
                    let program = Exec { command, ..Exec::default() };
                    exec(&Subject::Container(self.node.api, &one.id), program).await
                }
            };
            // Also into a container without `rm`.
            if !there.is_empty() {
                upload_each(&Subject::Container(self.node.api, &one.id), there.clone()).await?;
            }
            removed
        }))
        .await
    }

    /// Builds the images of services and replaces their containers.
    async fn rebuild(&self, services: &BTreeSet<&str>) -> Outcome {
        let (node, project) = (self.node, self.project);
        let names = quoted(services);
        self.print(&format!("Rebuilding service(s) {names} after changes were detected..."));
        for name in services {
            let service = &project.model.services[*name];
            let Some(build) = &service.build else { continue };
            build_one(node, project, name, service, build, &BuildArgs::of_service(self.is_quiet)).await?;
        }
        self.print(&format!("service(s) {names} successfully built"));
        let found = node.of_services(&[]).await?;
        let chosen = with_dependent(project, services, &found);
        let count = |name: &String| found.iter().filter(|one| one.service == *name).count().max(1) as u64;
        let scales: Vec<_> = chosen.iter().map(|name| (name.clone(), count(name))).collect();
        let wanted = image::Wanted { may_build: true, policy: Some("missing"), ..image::Wanted::default() };
        let replace = |name: &str| match services.contains(name) {
            true => Replace::Always,
            false => Replace::IfChanged,
        };
        let settings = Settings {
            scales: project.scales(&scales)?,
            images: image::ensure(node, project, &chosen, &wanted).await?,
            replace: &replace,
            seconds: None,
            keeps_volumes: true,
        };
        converge(node, project, &chosen, &settings).await?;
        start::start(node, project, &chosen, &|_| ()).await?;
        if self.prunes {
            let filter = ["dangling=true".to_owned(), format!("label={}={}", label::PROJECT, project.name)];
            node.api.post(Route::new(&["images", "prune"]).filtered(&filter)?, &Value::Null).await?;
        }
        Ok(())
    }
}

/// Returns names as Compose prints a list.
fn quoted(names: &BTreeSet<&str>) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("\"{name}\"")).collect();
    format!("[{}]", names.join(" "))
}

/// Returns rebuilt services, with those that have containers and restart with a rebuilt one, or use its network, processes or
/// volumes.
fn with_dependent(project: &Project, rebuilt: &BTreeSet<&str>, found: &[Found]) -> BTreeSet<String> {
    let depends = |name: &String| {
        let service = &project.model.services[name];
        let mut needed = service.depends_on.iter().filter(|(_, needed)| needed.restart);
        needed.any(|(other, _)| rebuilt.contains(other.as_str()))
            || uses(service).iter().any(|other| rebuilt.contains(other.as_str()))
    };
    let is_chosen = |name: &&String| {
        rebuilt.contains(name.as_str()) || found.iter().any(|one| one.service == **name) && depends(name)
    };
    project.model.services.keys().filter(is_chosen).cloned().collect()
}

/// Returns sorted paths without those below another one.
fn topmost<'a>(paths: impl Iterator<Item = &'a Path>) -> Vec<&'a Path> {
    let mut top: Vec<&Path> = Vec::new();
    for path in paths {
        if !top.last().is_some_and(|last| path.starts_with(last)) {
            top.push(path);
        }
    }
    top
}

/// Returns the program for the command of a rule.
fn program(hook: &Hook) -> Outcome<Exec> {
    let variable = |(name, value): (&String, &Option<String>)| match value {
        Some(value) => format!("{name}={value}"),
        None => name.clone(),
    };
    let pairs: Vec<String> = hook.environment.0.iter().map(variable).collect();
    Ok(Exec {
        command: hook.command.iter().flat_map(|command| command.0.clone()).collect(),
        env: variables(&[], &pairs)?,
        user: hook.user.clone().unwrap_or_default(),
        dir: hook.working_dir.clone().unwrap_or_default(),
        is_privileged: hook.privileged,
        ..Exec::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_folder_stands_for_its_files() {
        let paths = ["/a", "/a/b", "/a/b/c", "/ab", "/b/c"].map(Path::new);
        assert_eq!(topmost(paths.into_iter()), ["/a", "/ab", "/b/c"].map(Path::new));
    }

    #[test]
    fn services_follow_the_one_that_is_rebuilt() {
        let project = Project::of(
            "
services:
  api: {build: .}
  vpn: {image: a, network_mode: 'service:api'}
  web: {image: a, depends_on: {api: {condition: service_started, restart: true}}}
  other: {image: a, depends_on: [api]}
  idle: {image: a, network_mode: 'service:api'}
",
        );
        let found = |service: &str| Found { service: service.into(), ..Found::default() };
        let found = ["api", "vpn", "web", "other"].map(found);
        let chosen = with_dependent(&project, &BTreeSet::from(["api"]), &found);
        assert_eq!(Vec::from_iter(chosen), ["api", "vpn", "web"]);
    }

    #[test]
    fn commands_have_their_settings() {
        let project = Project::of(
            "
services:
  web:
    image: a
    develop:
      watch:
        - action: sync+exec
          path: .
          target: /
          exec: {command: nginx -s reload, user: root, working_dir: /srv, environment: [A=1]}
",
        );
        let hook = project.model.services["web"].develop.as_ref().unwrap().watch[0].exec.as_ref().unwrap();
        let Exec { command, env, user, dir, is_privileged, .. } = program(hook).unwrap();
        assert_eq!([user, dir, env.join(" "), command.join(" ")], ["root", "/srv", "A=1", "nginx -s reload"]);
        assert!(!is_privileged);
    }
}
