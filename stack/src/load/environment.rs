//! The values that services, secrets and configs take from variables and from files with variables.

use std::collections::BTreeMap;

use super::Loader;
use crate::model::{Project, Service};
use crate::node::Node;

impl Loader<'_> {
    /// Stores the variables that contain the content of secrets and configs.
    pub(super) fn read_contents(&mut self, project: &Project) {
        let secrets = project.secrets.values().map(|secret| (secret.at, &secret.environment));
        let configs = project.configs.values().map(|config| (config.at, &config.environment));
        let named = secrets.chain(configs).filter_map(|(at, name)| Some((at, name.as_ref()?)));
        for (_, name) in named.clone() {
            self.used_variables.entry(name.clone()).or_default();
        }
        let found =
            named.filter_map(|(at, name)| Some((name.clone(), self.variable(self.scope_of(at), name)?)));
        self.contents = found.collect();
    }

    /// Adds the variables in the files of `env_file` to `environment`, and looks up those without a value.
    fn read_environment(&mut self, name: &str, service: &mut Service, written: Option<&Node>) {
        let mut own = std::mem::take(&mut service.environment.0);
        for (variable, value) in own.iter_mut().filter(|(_, value)| value.is_none()) {
            *value = self.variable(self.scope_of(service.at), variable);
            self.used_variables.entry(variable.clone()).or_default();
            if value.is_none() && !self.is_local {
                let entry = written.and_then(|all| all.as_map()?.get(variable));
                self.note_valueless(variable.clone(), entry.map_or(service.at, |entry| entry.at));
            }
        }
        let mut found = BTreeMap::new();
        for file in std::mem::take(&mut service.env_file.0) {
            let variables = self.env_file(name, &file, &own, &found);
            found.extend(variables);
        }
        found.extend(own);
        service.environment.0 = found;
    }

    /// Reads the files in `env_file` and `label_file`, and looks up variables without a value.
    pub(super) fn read_variables(&mut self, project: &mut Project, tree: &Node) {
        for (name, service) in &mut project.services {
            if !self.unresolved.env_files {
                let written = tree.get("services").and_then(|all| all.get(name)?.get("environment"));
                self.read_environment(name, service, written);
            }
            if self.is_local {
                let scope = self.scope_of(service.at);
                for (variable, value) in service.build.iter_mut().flat_map(|build| &mut build.args.0) {
                    *value = value.take().or_else(|| self.variable(scope, variable));
                }
            }
            for file in std::mem::take(&mut service.label_file.0) {
                let labels = self.label_file(name, service.at, &file.0);
                for (label, value) in labels {
                    service.labels.0.entry(label).or_insert(value);
                }
            }
        }
    }
}
