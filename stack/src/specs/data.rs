//! Secrets and configs of a stack, with their content.

use std::collections::BTreeSet;

use swarm_types::data::{Content, DataKind, DataReference, DataSpec};
use swarm_types::valid;

use super::{External, Scope, StackSpec};
use crate::extension::Extension;
use crate::message::Position;
use crate::model::{FileReference, Service};
use crate::node::quoted;
use crate::value::Context;
use crate::value::pairs::Labels;

/// Common fields of secrets and configs.
struct Wanted<'a> {
    kind: DataKind,
    at: Position,
    name: Option<&'a String>,
    file: Option<&'a str>,
    environment: Option<&'a str>,
    content: Option<&'a str>,
    is_external: bool,
    labels: &'a Labels,
    template_driver: Option<&'a str>,
    driver: Option<&'a str>,
}

impl Scope<'_> {
    pub(super) fn data(&self, stack: &mut StackSpec, context: &mut Context<'_>) {
        let secrets = self.project.secrets.keys().map(|name| (DataKind::Secret, name));
        let configs = self.project.configs.keys().map(|name| (DataKind::Config, name));
        for (kind, name) in secrets.chain(configs) {
            let Some(wanted) = self.wanted(kind, name) else { continue };
            if wanted.is_external {
                stack.external.insert(External::Data(kind, self.data_name(kind, name)));
                continue;
            }
            let spec = context.below(section(kind), |context| {
                context.below(name, |context| self.data_spec(name, &wanted, context))
            });
            stack.data.extend(spec.map(|spec| (kind, spec)));
        }
    }

    fn wanted(&self, kind: DataKind, name: &str) -> Option<Wanted<'_>> {
        Some(match kind {
            DataKind::Secret => {
                let secret = self.project.secrets.get(name)?;
                Wanted {
                    kind,
                    at: secret.at,
                    name: secret.name.as_ref(),
                    file: secret.file.as_ref().map(|file| file.0.as_str()),
                    environment: secret.environment.as_deref(),
                    content: None,
                    is_external: secret.external,
                    labels: &secret.labels,
                    template_driver: secret.template_driver.as_deref(),
                    driver: secret.driver.as_deref(),
                }
            }
            DataKind::Config => {
                let config = self.project.configs.get(name)?;
                Wanted {
                    kind,
                    at: config.at,
                    name: config.name.as_ref(),
                    file: config.file.as_ref().map(|file| file.0.as_str()),
                    environment: config.environment.as_deref(),
                    content: config.content.as_deref(),
                    is_external: config.external,
                    labels: &config.labels,
                    template_driver: config.template_driver.as_deref(),
                    driver: None,
                }
            }
        })
    }

    /// Returns the name of a secret or config in the cluster.
    fn data_name(&self, kind: DataKind, name: &str) -> String {
        match self.wanted(kind, name) {
            Some(Wanted { name: None, is_external: true, .. }) | None => name.to_owned(),
            Some(wanted) => self.scoped(name, wanted.name),
        }
    }

    fn data_spec(&self, name: &str, wanted: &Wanted<'_>, context: &mut Context<'_>) -> Option<DataSpec> {
        if let Some(driver) = wanted.driver {
            let text = format!(
                "unsupported secret driver {}: the cluster stores secrets itself; use `file` or `external`",
                quoted(driver)
            );
            context.error(wanted.at, text);
            return None;
        }
        let is_template = match wanted.template_driver {
            None => false,
            Some("golang") => true,
            Some(other) => {
                let text =
                    format!("template_driver: unknown driver {}: only golang is supported", quoted(other));
                context.error(wanted.at, text);
                return None;
            }
        };
        let content = self.content(wanted).map_err(|problem| context.error(wanted.at, problem)).ok()?;
        let annotations = self.annotations(self.data_name(wanted.kind, name), wanted.labels);
        let spec = DataSpec { annotations, content: Content::from(content), is_template };
        match valid::data(wanted.kind, &spec) {
            Ok(()) => Some(spec),
            Err(error) => {
                context.error(wanted.at, error.to_string());
                None
            }
        }
    }

    /// Returns the secrets and configs that the containers of a service get as files.
    pub(super) fn references(&self, service: &Service, context: &mut Context<'_>) -> Vec<DataReference> {
        all_of(service).filter_map(|(kind, reference)| self.reference(kind, reference, context)).collect()
    }

    /// Returns the secrets and configs of a service that have `x-keep_version`.
    pub(super) fn kept_versions(
        &self,
        service: &Service,
        context: &mut Context<'_>,
    ) -> BTreeSet<(DataKind, String)> {
        let kept = all_of(service).filter(|(_, one)| one.extensions.is_on(Extension::KeepVersion, context));
        kept.map(|(kind, one)| (kind, self.data_name(kind, &one.source))).collect()
    }

    fn reference(
        &self,
        kind: DataKind,
        reference: &FileReference,
        context: &mut Context<'_>,
    ) -> Option<DataReference> {
        let mut owner = |key: &str, text: &Option<String>| match text.as_deref().map(str::parse) {
            None => Some(0),
            Some(Ok(id)) => Some(id),
            Some(Err(_)) => {
                let text = text.as_deref().unwrap_or_default();
                let text = format!(
                    "{}.{key}: {} is not a numeric ID: names differ between images",
                    section(kind),
                    quoted(text)
                );
                context.error(reference.at, text);
                None
            }
        };
        let target = reference.target.clone().filter(|target| !target.is_empty());
        Some(DataReference {
            kind,
            name: self.data_name(kind, &reference.source),
            // Docker puts a config without a target into the root directory, under its name in the stack file.
            target: target.unwrap_or_else(|| reference.source.clone()),
            uid: owner("uid", &reference.uid)?,
            gid: owner("gid", &reference.gid)?,
            mode: reference.mode.map_or(0o444, |mode| mode.0),
            is_pinned: reference.pinned,
            ..DataReference::default()
        })
    }
}

impl Scope<'_> {
    fn content(&self, wanted: &Wanted<'_>) -> Result<Vec<u8>, String> {
        if let Some(path) = wanted.file {
            let read = self.source.read(path, wanted.kind.max_bytes() + 1);
            return read.map_err(|error| format!("read {path}: {error}"));
        }
        if let Some(variable) = wanted.environment {
            let missing = || format!("the variable {variable} that provides its content is not set");
            return self.contents.get(variable).map(|text| text.clone().into_bytes()).ok_or_else(missing);
        }
        Ok(wanted.content.unwrap_or_default().as_bytes().to_vec())
    }
}

fn all_of(service: &Service) -> impl Iterator<Item = (DataKind, &FileReference)> {
    let secrets = service.secrets.iter().map(|reference| (DataKind::Secret, reference));
    secrets.chain(service.configs.iter().map(|reference| (DataKind::Config, reference)))
}

fn section(kind: DataKind) -> &'static str {
    match kind {
        DataKind::Secret => "secrets",
        DataKind::Config => "configs",
    }
}
