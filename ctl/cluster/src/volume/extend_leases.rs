//! `swarmctl volume extend-leases`: keeps tasks with standby copies running while the managers are away.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_flags::duration;
use swarm_proto::v1::ExtendLeasesRequest;
use swarm_types::volume::standby::{FAILOVER_MAX, MANAGER_EXTENSION};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl volume extend-leases --for 10m\n\
             \n\
             Prints the volumes whose leases were extended. Until the extension expires, they do not fail over if a node is lost.")]
pub struct Args {
    /// Time from now, at most 1h [default: 5m]
    #[arg(long = "for", value_name = "DURATION", value_parser = extension)]
    time: Option<Duration>,
}

fn extension(text: &str) -> Result<Duration, String> {
    let time = duration::parse_long(text)?;
    if time > FAILOVER_MAX { Err("expected at most 1h".into()) } else { Ok(time) }
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let duration_ms = u64::try_from(args.time.unwrap_or(MANAGER_EXTENSION).as_millis()).unwrap_or(u64::MAX);
    let answer = client.control().extend_leases(ExtendLeasesRequest { duration_ms }).await?.into_inner();
    answer.extended.iter().for_each(|volume| output::line(volume));
    if !answer.not_extended.is_empty() {
        return Err(Failure::Refused(format!(
            "extend the leases for {}: the node has not renewed them, so the tasks stop without managers: see `swarmctl \
             node ls`, and try again",
            human::list(&answer.not_extended)
        )));
    }
    if answer.extended.is_empty() {
        output::note("Note: no task has a volume with a standby copy");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extension_has_limits() {
        assert_eq!(extension("1h"), Ok(FAILOVER_MAX));
        assert!(extension("61m").is_err() && extension("0s").is_err());
    }
}
