//! `swarmctl schedule ls`: lists the jobs with a schedule, or the runs of one.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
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
                rows.push(job(service, &schedule.times.to_string(), &next));
            }
            (None, Some(read), Some(program)) => {
                let (program, times) = (&program.annotations.name, read.map(|one| one.times.to_string()));
                rows.push(job(service, &times.unwrap_or_default(), &format!("run by {program}")));
                let note = format!(
                    "To let the cluster schedule the jobs of {program}: swarmctl service rm {program}"
                );
                if !notes.contains(&note) {
                    notes.push(note);
                }
            }
            (None, Some(Ok(schedule)), None) => {
                rows.push(job(service, &schedule.times.to_string(), "not handed over"));
                notes.push(format!("To let the cluster schedule {name}: swarmctl service update {name}"));
            }
            (None, Some(Err(why)), None) => {
                rows.push(job(service, "", "never"));
                notes.push(format!("{name}: {why}"));
            }
            (None, None, _) if service.is_scheduled() => rows.push(job(service, "off", "on request")),
            (None, None, _) => {}
        }
    }
    if !rows.is_empty() {
        notes.push(format!("Time zones: IANA {}", time::zone::version()));
    }
    (job_listing(&rows, now), notes)
}

fn zone(service: &Service) -> TimeZone {
    service.spec.schedule.as_ref().map(|schedule| schedule.times.zone().clone()).unwrap_or_default()
}

fn job<'a>(service: &'a Service, times: &str, next: &str) -> Job<'a> {
    Job { service, times: times.to_owned(), next: next.to_owned() }
}

/// A job, with the texts for its schedule and its next run.
struct Job<'a> {
    service: &'a Service,
    times: String,
    next: String,
}

impl Job<'_> {
    /// Returns a text about the last run; empty if there was none.
    fn last(&self, text: impl FnOnce(&Run) -> String) -> String {
        self.service.runs.as_ref().and_then(|runs| runs.all.last()).map(text).unwrap_or_default()
    }
}

fn job_listing(jobs: &[Job<'_>], now: Timestamp) -> Listing {
    Listing::of(jobs)
        .column("Name", "NAME", |job| &job.service.spec.annotations.name)
        .column("Schedule", "SCHEDULE", |job| &job.times)
        .column("NextRun", "NEXT RUN", |job| &job.next)
        .column("LastRun", "LAST RUN", |job| job.last(|run| zone(job.service).format(run.due)))
        .column("Took", "TOOK", |job| job.last(|run| took(run, now)))
        .column("Result", "RESULT", |job| job.last(|run| run.result.as_str().to_owned()))
        .column("Missed", "MISSED", |job| job.service.runs.as_ref().map_or(0, |runs| runs.missed).to_string())
        .column("Skipped", "SKIPPED", |job| {
            job.service.runs.as_ref().map_or(0, |runs| runs.skipped).to_string()
        })
        .finish()
}

fn runs(service: &Service, now: Timestamp) -> Outcome<Listing> {
    if !service.is_scheduled() {
        let name = &service.spec.annotations.name;
        return Err(Failure::Refused(format!(
            "service {name} has no schedule: `swarmctl schedule ls` lists the jobs"
        )));
    }
    let zone = zone(service);
    Ok(Listing::of(service.runs.iter().flat_map(|runs| runs.all.iter().rev()))
        .column("Due", "DUE", |run| zone.format(run.due))
        .column("Reason", "REASON", |run| if run.is_requested { "request" } else { "schedule" })
        .column("Started", "STARTED", |run| zone.format(run.started_at))
        .column("Took", "TOOK", |run| took(run, now))
        .column("Result", "RESULT", |run| run.outcome())
        .finish())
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
            let format = Format { format: Some("{{.Name}}|{{.Schedule}}|{{.NextRun}}".into()), quiet: false };
            assert_eq!(listing.render(&format).unwrap(), format!("dump|0 0 * * *|{next}\n"));
            assert!(notes[0].ends_with(command), "{notes:?}");
        }
    }
}
