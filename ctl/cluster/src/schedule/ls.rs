//! `swarmctl schedule ls`: lists the jobs with a schedule, or the runs of one.

use std::time::Duration;

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_types::job::cronjob_label;
use swarm_types::job::run::Run;
use swarm_types::service::Service;
use swarm_types::time::zone::TimeZone;
use swarm_types::time::{self, Timestamp};

use crate::service;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
    /// List the runs of this job
    service: Option<String>,
}

const JOBS: &[Column] = &[
    Column { field: "Name", header: "NAME" },
    Column { field: "Schedule", header: "SCHEDULE" },
    Column { field: "NextRun", header: "NEXT RUN" },
    Column { field: "LastRun", header: "LAST RUN" },
    Column { field: "Took", header: "TOOK" },
    Column { field: "Result", header: "RESULT" },
    Column { field: "Missed", header: "MISSED" },
    Column { field: "Skipped", header: "SKIPPED" },
];

const RUNS: &[Column] = &[
    Column { field: "Due", header: "DUE" },
    Column { field: "Reason", header: "REASON" },
    Column { field: "Started", header: "STARTED" },
    Column { field: "Took", header: "TOOK" },
    Column { field: "Result", header: "RESULT" },
];

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let now = system::now();
    let (listing, notes) = match &args.service {
        Some(reference) => (runs(&service::get(client, reference).await?, now)?, Vec::new()),
        None => jobs(service::list(client).await?, now),
    };
    output::text(&listing.render(&args.format)?);
    if !args.format.quiet && args.format.format.is_none() {
        notes.iter().for_each(|note| output::note(note));
    }
    Ok(())
}

/// Returns the list of jobs, and the lines below it.
fn jobs(mut services: Vec<Service>, now: Timestamp) -> (Listing, Vec<String>) {
    services.sort_by(|a, b| a.spec.annotations.name.cmp(&b.spec.annotations.name));
    let program = services.iter().map(|service| &service.spec).find(|spec| cronjob_label::is_program(spec));
    let zone = program.map(cronjob_label::zone_of).unwrap_or_default();
    let (mut rows, mut notes) = (Vec::new(), Vec::new());
    for service in &services {
        let name = &service.spec.annotations.name;
        match (&service.spec.schedule, cronjob_label::read(&service.spec, &zone), program) {
            (Some(schedule), ..) => {
                let next = output::schedule::next_run(service, schedule, now);
                rows.push(job(service, &schedule.times.to_string(), &next, now));
            }
            (None, Some(read), Some(program)) => {
                let (program, times) = (&program.annotations.name, read.map(|one| one.times.to_string()));
                rows.push(job(service, &times.unwrap_or_default(), &format!("run by {program}"), now));
                let note = format!(
                    "To let the cluster schedule the jobs of {program}: swarmctl service rm {program}"
                );
                if !notes.contains(&note) {
                    notes.push(note);
                }
            }
            (None, Some(Ok(schedule)), None) => {
                rows.push(job(service, &schedule.times.to_string(), "not handed over", now));
                notes.push(format!("To let the cluster schedule {name}: swarmctl service update {name}"));
            }
            (None, Some(Err(why)), None) => {
                rows.push(job(service, "", "never", now));
                notes.push(format!("{name}: {why}"));
            }
            (None, None, _) if service.is_scheduled() => rows.push(job(service, "off", "on request", now)),
            (None, None, _) => {}
        }
    }
    if !rows.is_empty() {
        notes.push(format!("Time zones: IANA {}", time::zone::version()));
    }
    (Listing { columns: JOBS, rows }, notes)
}

fn zone(service: &Service) -> TimeZone {
    service.spec.schedule.as_ref().map(|schedule| schedule.times.zone().clone()).unwrap_or_default()
}

fn job(service: &Service, times: &str, next: &str, now: Timestamp) -> Row {
    let runs = service.runs.as_deref();
    let last = runs.and_then(|runs| runs.all.last());
    let values = vec![
        json!(service.spec.annotations.name),
        json!(times),
        json!(next),
        json!(last.map(|run| zone(service).format(run.due)).unwrap_or_default()),
        json!(last.map(|run| took(run, now)).unwrap_or_default()),
        json!(last.map(|run| run.result.as_str()).unwrap_or_default()),
        json!(runs.map_or(0, |runs| runs.missed).to_string()),
        json!(runs.map_or(0, |runs| runs.skipped).to_string()),
    ];
    Row { values, shown: None }
}

fn runs(service: &Service, now: Timestamp) -> Outcome<Listing> {
    if !service.is_scheduled() {
        let name = &service.spec.annotations.name;
        return Err(Failure::Refused(format!(
            "service {name} has no schedule: `swarmctl schedule ls` lists the jobs"
        )));
    }
    let zone = zone(service);
    let row = |run: &Run| Row {
        values: vec![
            json!(zone.format(run.due)),
            json!(if run.is_requested { "request" } else { "schedule" }),
            json!(zone.format(run.started_at)),
            json!(took(run, now)),
            json!(run.outcome()),
        ],
        shown: None,
    };
    let rows = service.runs.iter().flat_map(|runs| runs.all.iter().rev()).map(row).collect();
    Ok(Listing { columns: RUNS, rows })
}

fn took(run: &Run, now: Timestamp) -> String {
    let end = if run.is_open() { now } else { run.ended_at };
    human::go_duration(Duration::from_secs(end.since(run.started_at).as_secs()))
}

#[cfg(test)]
mod tests {
    use swarm_types::testing;

    use super::*;

    #[test]
    fn labels_are_shown_with_the_command_that_hands_them_over() {
        let service = |spec: testing::SpecBuilder| Service { spec: spec.build(), ..Service::default() };
        let mut dump = service(testing::service("dump"));
        let labels = [("swarm.cronjob.enable", "true"), ("swarm.cronjob.schedule", "@daily")];
        dump.spec.annotations.labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let program = service(testing::service("cron").image("crazymax/swarm-cronjob"));
        for (services, next, command) in [
            (vec![dump.clone(), program], "run by cron", "swarmctl service rm cron"),
            (vec![dump], "not handed over", "swarmctl service update dump"),
        ] {
            let (listing, notes) = jobs(services, Timestamp::ZERO);
            assert_eq!(listing.rows.len(), 1);
            assert_eq!(listing.rows[0].values[..3], [json!("dump"), json!("0 0 * * *"), json!(next)]);
            assert!(notes[0].ends_with(command), "{notes:?}");
        }
    }
}
