//! Flags for the step before a release: `--pre-deploy`, `--pre-deploy-timeout` and `--on-rollback`.

use std::time::Duration;

use swarm_types::service::ServiceSpec;
use swarm_types::service::pre_deploy::{PreDeploy, split_command};

use super::duration;

/// Flags for the step before a release of a service.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct PreDeployFlags {
    /// Command that must succeed with the new image before the first task is replaced, such as a migration ("": none)
    #[arg(long, value_name = "COMMAND")]
    pre_deploy: Option<String>,
    /// Time limit of --pre-deploy and of --on-rollback [default: 5m]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    pre_deploy_timeout: Option<Duration>,
    /// Command that undoes --pre-deploy after a rollback of the release ("": none)
    #[arg(long, value_name = "COMMAND")]
    on_rollback: Option<String>,
}

impl PreDeployFlags {
    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        if let Some(text) = &self.pre_deploy {
            let command = split_command(text).map_err(|why| format!("--pre-deploy: {why}"))?;
            let before = spec.pre_deploy.take().map_or_else(|| PreDeploy::new(Vec::new()), |step| *step);
            spec.pre_deploy = (!command.is_empty()).then(|| Box::new(PreDeploy { command, ..before }));
        }
        let on_rollback = self.on_rollback.as_deref().map(split_command).transpose();
        let on_rollback = on_rollback.map_err(|why| format!("--on-rollback: {why}"))?;
        let Some(step) = &mut spec.pre_deploy else {
            let needs_step =
                self.pre_deploy_timeout.is_some() || on_rollback.is_some_and(|command| !command.is_empty());
            return match needs_step {
                true => Err("--pre-deploy-timeout and --on-rollback need a step: add --pre-deploy".into()),
                false => Ok(()),
            };
        };
        step.timeout = self.pre_deploy_timeout.unwrap_or(step.timeout);
        if let Some(command) = on_rollback {
            step.on_rollback = command;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flag_changes_only_its_setting() {
        let command = |text: &str| PreDeployFlags { pre_deploy: Some(text.into()), ..Default::default() };
        let undo = PreDeployFlags { on_rollback: Some("down".into()), ..Default::default() };
        let mut spec = ServiceSpec::default();
        assert!(undo.apply(&mut spec).unwrap_err().contains("add --pre-deploy"));
        for flags in [command("up"), undo, command("up 'a b'")] {
            flags.apply(&mut spec).unwrap();
        }
        let step = PreDeploy::new(vec!["up".into(), "a b".into()]);
        assert_eq!(spec.pre_deploy.as_deref(), Some(&PreDeploy { on_rollback: vec!["down".into()], ..step }));
        assert!(command("up && seed").apply(&mut spec).unwrap_err().contains("not run by a shell"));
        command("").apply(&mut spec).unwrap();
        assert_eq!(spec.pre_deploy, None);
    }
}
