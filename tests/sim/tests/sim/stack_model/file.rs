//! The team's stack file. The name of an image says whether it works, and its tag is the number of its release.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use swarm_stack::{Choice, Source, StackSpec};
use swarm_tests_sim::program::{Fault, Program, dice_of};
use swarm_types::defaults::UPDATE_MONITOR;

pub(super) const STACK: &str = "app";
pub(super) const SERVICES: [&str; 5] = ["db", "api", "migrate", "web", "job"];

/// Images of servers without a health check that need 25 s to listen.
pub(super) const SLOW: &str = "good-web:slow";
pub(super) const WRONG_PORT: &str = "bad-web:port";
/// Image of a program that ends before its node reports that it runs.
pub(super) const BRIEF: &str = "good-init:brief";

/// Each commit of the model takes a millisecond, which delays reports.
const MARGIN: Duration = Duration::from_millis(200);

/// Images by the name of the service in the file.
pub(super) type Images = BTreeMap<&'static str, String>;

/// Settings that stay the same in one sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Variant {
    /// True if the migration is a pre-deploy step of `web`, false if it is a service.
    pub(super) has_step: bool,
    pub(super) order: &'static str,
    pub(super) action: &'static str,
    /// Time for which a broken server that never listens tries to start, and a broken job runs longer.
    pub(super) fails_after: Duration,
    /// Scale of `web` in the file.
    pub(super) replicas: u64,
    /// Seed of the programs' timing.
    pub(super) timing: u64,
    /// True if broken servers may outlive the monitoring period, until their health is checked again.
    pub(super) has_late_faults: bool,
    /// True if the worker writes to the database's volume.
    pub(super) has_writer: bool,
}

impl Variant {
    pub(super) fn of(number: u64) -> Variant {
        Variant {
            has_step: number & 1 == 1,
            order: if number & 2 == 0 { "stop-first" } else { "start-first" },
            action: if number & 4 == 0 { "pause" } else { "rollback" },
            fails_after: Duration::from_secs(if number & 8 == 0 { 0 } else { 20 }),
            replicas: 1 + (number >> 4) % 4,
            timing: number,
            has_late_faults: false,
            has_writer: number & 64 != 0,
        }
    }

    /// Returns the program of a server's image. A broken one fails within its trial.
    pub(super) fn program(&self, image: &str) -> Program {
        let mut dice = dice_of(image, self.timing);
        let (intervals, span) = match self.has_late_faults {
            true => ([10_000, 30_000, 120_000], Duration::from_secs(35)),
            false => ([1000, 1000, 10_000], UPDATE_MONITOR),
        };
        let working = Program::working(&mut dice, &intervals);
        if [SLOW, WRONG_PORT].contains(&image) {
            let (listens_after, has_wrong_port) = (Duration::from_secs(25), image == WRONG_PORT);
            return Program { listens_after, has_wrong_port, check_interval: None, ..working };
        }
        if is_good(image) {
            return working;
        }
        if !self.has_late_faults && dice.below(3) == 0 {
            let listens_after = self.fails_after + Duration::from_secs(1);
            let fault = Some(Fault::Crash(self.fails_after));
            return Program { listens_after, fault, check_interval: None, ..working };
        }
        let fails_in_time = |broken: &Program| {
            let lasts = broken.lasts().unwrap();
            (if self.has_late_faults { lasts.confirmed } else { lasts.running }) < UPDATE_MONITOR - MARGIN
        };
        std::iter::repeat_with(|| working.breaking(&mut dice, span)).find(fails_in_time).unwrap()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct File {
    pub(super) variant: Variant,
    pub(super) images: Images,
    pub(super) domain: String,
    /// Service that has the domain.
    pub(super) holder: &'static str,
    pub(super) has_secret: bool,
    /// Number in the name of the worker, a service that the team renames.
    pub(super) worker: usize,
}

pub(super) fn is_good(image: &str) -> bool {
    image.starts_with("good")
}

impl File {
    pub(super) fn first(variant: Variant) -> File {
        let images = SERVICES.map(|name| (name, format!("good-{name}:0"))).into();
        File { variant, images, domain: "v0.test".into(), holder: "web", has_secret: true, worker: 0 }
    }

    /// Returns the file of another release, in which one service may be broken. `db` and `api` change less often.
    pub(super) fn release(&self, number: usize, broken: &str) -> File {
        let mut file = self.clone();
        for (name, image) in &mut file.images {
            if *name == broken {
                *image = format!("bad-{name}:{number}");
            } else if !is_good(image) || !["db", "api"].contains(name) || number.is_multiple_of(2) {
                *image = format!("good-{name}:{number}");
            }
        }
        file
    }

    pub(super) fn is_good(&self) -> bool {
        self.images.values().all(|image| is_good(image))
    }

    fn text(&self) -> String {
        let [db, api, migrate, web, job] = SERVICES.map(|name| &self.images[name]);
        let Variant { has_step, order, action, replicas, .. } = self.variant;
        let failure = format!("update_config: {{failure_action: {action}}}");
        let update = format!("update_config: {{failure_action: {action}, order: {order}}}");
        let only = |holds: bool, text: &str| if holds { text.to_owned() } else { String::new() };
        let [api_domain, web_domain] = ["api", "web"]
            .map(|name| only(self.holder == name, &format!("x-domains: ['{}:80'],", self.domain)));
        let step = only(has_step, &format!("x-pre_deploy: {{command: '{migrate}'}},"));
        let migrated = only(!has_step, "migrate: {condition: service_completed_successfully},");
        let needs = format!("{migrated} db: {{condition: service_healthy}}");
        let migration = format!(
            "migrate: {{image: '{migrate}', restart: 'no', depends_on: [db], deploy: {{{failure}}}}}"
        );
        let migration = only(!has_step, &migration);
        let key = only(self.has_secret, "secrets: [key],");
        let secrets = only(self.has_secret, "secrets: {key: {environment: KEY}}");
        let (worker, writes) = (self.worker, only(self.variant.has_writer, "volumes: ['data:/data']"));
        format!(
            "
services:
  worker{worker}: {{image: 'good-worker:0', {writes}}}
  db: {{image: '{db}', volumes: ['data:/data'], deploy: {{{failure}}}}}
  api: {{image: '{api}', {api_domain} deploy: {{replicas: 3, placement: {{max_replicas_per_node: 1}}, {update}}}}}
  {migration}
  web: {{image: '{web}', {web_domain} {step} {key} deploy: {{replicas: {replicas}, {update}}},
    depends_on: {{{needs}, api: {{condition: service_healthy}}}}}}
  job: {{image: '{job}', {key} depends_on: {{{needs}}}, deploy: {{mode: replicated-job, restart_policy: {{condition: none}}}}}}
volumes: {{data: }}
{secrets}
"
        )
    }

    pub(super) fn specs(&self) -> StackSpec {
        specs_of(self.text())
    }
}

pub(super) fn specs_of(text: String) -> StackSpec {
    specs_in(Checkout { text, folder: "/app".into(), has_variables: true })
}

pub(super) fn specs_in(source: Checkout) -> StackSpec {
    let loaded =
        swarm_stack::load(&Choice { files: vec!["stack.yaml".into()], ..Choice::default() }, &source);
    let specs = swarm_stack::specs(&loaded, STACK, &source);
    specs.stack.unwrap_or_else(|| panic!("{:?} {:?}", loaded.errors, specs.errors))
}

/// A directory with a stack file.
pub(super) struct Checkout {
    pub(super) text: String,
    pub(super) folder: String,
    pub(super) has_variables: bool,
}

impl Source for Checkout {
    fn read(&self, path: &str, _most: usize) -> io::Result<Vec<u8>> {
        self.is_file(path)
            .then(|| self.text.clone().into_bytes())
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }
    fn variable(&self, name: &str) -> Option<String> {
        (name == "KEY" && self.has_variables).then(|| "first".into())
    }
    fn folder(&self) -> String {
        self.folder.clone()
    }
    fn is_file(&self, path: &str) -> bool {
        path == format!("{}/stack.yaml", self.folder)
    }
}
