//! Flags and commands of buildx that only Docker's plugin has.

use std::ffi::OsString;

use swarm_ctl_base::error::{Failure, Outcome};

/// Commands of the plugin, with their alternatives.
const COMMANDS: &[(&str, &str)] = &[
    ("bake", "`docker buildx build` builds one image at a time"),
    ("create", "this node has one builder, which is always available"),
    ("dap", "`docker buildx build --progress plain` shows the output of each step"),
    ("dial-stdio", "this node has one builder"),
    ("history", "build output is not stored"),
    ("imagetools create", "use `docker tag` and `docker push` to add a tag in a registry"),
    ("install", "`docker build` always uses the node's builder"),
    ("policy", "builds are not restricted by policies"),
    ("rm", "the builder belongs to the node; `docker buildx prune` removes its cache"),
    ("stop", "the builder belongs to the node, and runs only during builds"),
    ("uninstall", "`docker build` always uses the node's builder"),
];

/// Flags of `buildx build` that need the plugin.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Requires Docker's plugin")]
pub(super) struct PluginFlags {
    #[arg(long, value_name = "WORD", hide = true)]
    allow: Vec<String>,
    #[arg(long, value_name = "KEY=VALUE", hide = true)]
    annotation: Vec<String>,
    #[arg(long, value_name = "SETTINGS", hide = true)]
    attest: Vec<String>,
    #[arg(id = "other_context", long = "build-context", value_name = "NAME=PATH", hide = true)]
    build_context: Vec<String>,
    #[arg(long, value_name = "SETTINGS", hide = true)]
    cache_to: Vec<String>,
    #[arg(long, value_name = "METHOD", hide = true)]
    call: Option<String>,
    #[arg(long, hide = true)]
    check: bool,
    #[arg(long, value_name = "FILE", hide = true)]
    metadata_file: Option<String>,
    #[arg(long, value_name = "STAGE", hide = true)]
    no_cache_filter: Vec<String>,
    #[arg(short, long, value_name = "SETTINGS", hide = true)]
    output: Vec<String>,
    /// Scripts switch it off for registries that do not accept attestations.
    #[arg(long, value_name = "SETTINGS", hide = true)]
    provenance: Option<String>,
    #[arg(long, value_name = "SETTINGS", hide = true)]
    sbom: Option<String>,
    #[arg(long, value_name = "SETTINGS", hide = true)]
    ssh: Vec<String>,
}

impl PluginFlags {
    /// Fails if one of the flags would have an effect.
    pub(super) fn check(&self) -> Outcome {
        let is_on = |value: &Option<String>| value.as_deref().is_some_and(|value| value != "false");
        let outputs = self.output.iter().filter(|output| *output != "type=docker").count();
        let given = [
            ("allow", !self.allow.is_empty()),
            ("annotation", !self.annotation.is_empty()),
            ("attest", !self.attest.is_empty()),
            ("build-context", !self.build_context.is_empty()),
            ("cache-to", !self.cache_to.is_empty()),
            ("call", self.call.as_deref().is_some_and(|call| call != "build")),
            ("check", self.check),
            ("metadata-file", self.metadata_file.is_some()),
            ("no-cache-filter", !self.no_cache_filter.is_empty()),
            ("output", outputs > 0),
            ("provenance", is_on(&self.provenance)),
            ("sbom", is_on(&self.sbom)),
            ("ssh", !self.ssh.is_empty()),
        ];
        match given.iter().find(|(_, is_given)| *is_given) {
            Some((name, _)) => Err(failure(&format!("`docker buildx build --{name}` is not supported"))),
            None => Ok(()),
        }
    }
}

/// Returns the error for something that needs the plugin.
pub(super) fn failure(what: &str) -> Failure {
    Failure::Refused(format!(
        "{what}. For more features, use Docker's buildx plugin: install the package docker-buildx-plugin or docker-buildx, or \
         put the docker-buildx binary in ~/.docker/cli-plugins"
    ))
}

/// Returns the error for a command that is missing here.
pub(super) fn command(group: &str, words: &[OsString]) -> Failure {
    let name = words.first().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let name = format!("{group}{name}");
    match COMMANDS.iter().find(|(known, _)| *known == name) {
        Some((_, instead)) => failure(&format!("`docker buildx {name}` is not supported: {instead}")),
        None => failure(&format!("unknown command `docker buildx {name}`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_that_are_off_are_accepted() {
        let off = || Some("false".to_owned());
        let flags = PluginFlags { provenance: off(), sbom: off(), ..PluginFlags::default() };
        assert!(flags.check().is_ok());
        let flags = PluginFlags { output: vec!["type=docker".into()], ..PluginFlags::default() };
        assert!(flags.check().is_ok());
        let flags = PluginFlags { ssh: vec!["default".into()], ..PluginFlags::default() };
        assert!(flags.check().unwrap_err().to_string().contains("--ssh"));
    }

    #[test]
    fn a_refused_command_names_the_plugin() {
        for (group, word, part) in [
            ("", "bake", "one image at a time"),
            ("imagetools ", "create", "docker tag"),
            ("", "frobnicate", "unknown command"),
        ] {
            let why = command(group, &[word.into()]).to_string();
            assert!(why.contains(part) && why.contains("docker-buildx-plugin"), "{why}");
        }
    }
}
