//! Keeps the values with which a stack runs, where 0.5.0 has read its files differently.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_stack::plan::settings;
use swarm_stack::{Kept, Readings, Settings, StackSpec};
use swarm_types::data::DataKind;

use super::cluster;
use super::files::{Checked, warn_of_kept};
use super::prepare::changed_secrets;

/// Returns the specs to deploy, and warns of each line that keeps its value.
pub(super) async fn apply(checked: Checked, client: &Client) -> Outcome<StackSpec> {
    let released = checked.corrections.are_applied().then(|| checked.with_kept(&Kept::All)).flatten();
    let Some((released, corrections)) = released else { return Ok(checked.spec) };
    let running = running(&released, client).await?;
    let readings =
        Readings { corrected: &of_files(&checked.spec), released: &of_files(&released), running: &running };
    let kept = corrections.in_use(readings, |kept| Some(of_files(&checked.with_kept(kept)?.0)));
    let (spec, corrections) = checked.with_kept(&kept).unwrap_or((released, corrections));
    warn_of_kept(&corrections);
    Ok(spec)
}

fn of_files(stack: &StackSpec) -> Settings {
    let data = stack.data.iter().map(|(kind, spec)| (*kind, spec));
    settings(stack.services.iter().map(|service| &service.spec), data)
}

/// Returns the settings in the cluster. Managers never return a secret, so it has only those that are as in `released`.
async fn running(released: &StackSpec, client: &Client) -> Outcome<Settings> {
    let cluster = cluster::read(client).await?;
    let changed = changed_secrets(released, &cluster, client).await?;
    let is_stored = |kind: DataKind, name: &String| {
        cluster.data.iter().any(|data| data.kind == kind && data.spec.annotations.name == *name)
    };
    let secrets = released.data.iter().filter(|(kind, spec)| {
        let name = &spec.annotations.name;
        *kind == DataKind::Secret && is_stored(*kind, name) && !changed.contains(name)
    });
    let configs = cluster.data.iter().filter(|data| data.kind == DataKind::Config);
    let data = secrets.map(|(kind, spec)| (*kind, spec)).chain(configs.map(|data| (data.kind, &data.spec)));
    Ok(settings(cluster.services_of(&released.name).map(|service| &service.spec), data))
}
