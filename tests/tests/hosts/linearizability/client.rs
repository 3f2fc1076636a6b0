//! A client that makes random calls to one manager, and records them.

use std::error::Error;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use swarm_proto::{LEADER_METADATA, v1};
use swarm_tests::harness::wire::local_channel;
use swarm_tests::harness::{Control, service};
use swarm_tests::history::{Action, Entry, History, KEYS, Operation, Outcome, State};
use swarm_tests::hosts::Hosts;
use tonic::{Code, Status};

use crate::churn::Dice;

/// What all clients share.
pub(super) struct Recorder {
    began: Instant,
    values: AtomicU32,
    pub(super) is_stopping: AtomicBool,
    pub(super) history: Mutex<History>,
}

impl Recorder {
    pub(super) fn new() -> Arc<Recorder> {
        let (values, is_stopping, history) = Default::default();
        Arc::new(Recorder { began: Instant::now(), values, is_stopping, history })
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }
}

pub(super) struct Client {
    pub(super) manager: &'static str,
    pub(super) control: Control,
    pub(super) recorder: Arc<Recorder>,
    pub(super) dice: Dice,
    /// The last version of each service that this client has read.
    known: [Option<v1::Service>; KEYS],
}

impl Client {
    pub(super) fn new(h: &Hosts, manager: &'static str, recorder: Arc<Recorder>, seed: u64) -> Client {
        let control = Control::new(local_channel(h.cluster.socket(manager)));
        Client { manager, control, recorder, dice: Dice::new(seed), known: Default::default() }
    }

    pub(super) async fn run(mut self, deadline: Duration) {
        while !self.recorder.is_stopping.load(Ordering::Relaxed) {
            tokio::time::sleep(self.dice.millis(0..100)).await;
            let key = self.dice.below(KEYS);
            let kind = self.dice.below(10);
            // A write that does not follow a read is often based on an old version.
            if kind > 0 && (kind < 3 || self.dice.below(2) == 0) {
                self.get(key, deadline).await;
            }
            match (kind, self.known[key].clone()) {
                (0, _) => self.list(deadline).await,
                (1..3, _) => {}
                (3, _) | (_, None) => Box::pin(self.create(key, deadline)).await,
                (4, Some(known)) => self.remove(known, deadline).await,
                (5, Some(known)) => Box::pin(self.update(known, None, deadline)).await,
                (_, Some(known)) => Box::pin(self.update(known, Some(self.new_value()), deadline)).await,
            }
        }
    }

    async fn get(&mut self, key: usize, deadline: Duration) {
        let (called, request) = (self.recorder.now(), v1::GetServiceRequest { reference: name(key) });
        let found = match within(deadline, self.control.get_service(request)).await {
            Ok(response) => response.entry.unwrap().service,
            Err(Outcome::NotFound) => None,
            Err(outcome) => return self.record(called, Action::Get { key, found: None }, outcome),
        };
        let entry = found.as_ref().map(|service| read(service).1);
        self.record(called, Action::Get { key, found: entry }, Outcome::Done);
        self.known[key] = found;
    }

    async fn list(&mut self, deadline: Duration) {
        let (called, mut state) = (self.recorder.now(), State::default());
        let result = within(deadline, self.control.list_services(v1::ListServicesRequest {})).await;
        for listed in result.iter().flat_map(|response| &response.services) {
            let (key, entry) = read(listed.service.as_ref().unwrap());
            assert_eq!(state[key].replace(entry), None, "two services have the same name");
        }
        self.record(called, Action::List(state), outcome(result));
    }

    async fn create(&mut self, key: usize, deadline: Duration) {
        let (called, value) = (self.recorder.now(), self.new_value());
        let spec = Some(labelled(service(&name(key), "demo:1", 0), Entry { origin: value, value }));
        let result =
            within(deadline, Box::pin(self.control.create_service(v1::CreateServiceRequest { spec }))).await;
        self.record(called, Action::Create { key, value }, outcome(result));
    }

    /// Without a value, it sends the spec unchanged.
    async fn update(&mut self, known: v1::Service, value: Option<u32>, deadline: Duration) {
        let (called, (key, from)) = (self.recorder.now(), read(&known));
        let value = value.unwrap_or(from.value);
        let request = v1::UpdateServiceRequest {
            service_id: known.id,
            version: known.meta.unwrap().version,
            spec: Some(labelled(known.spec.unwrap(), Entry { value, ..from })),
            rollback: false,
            rollback_to: 0,
            rollback_to_good: false,
            start_empty: false,
        };
        let result = within(deadline, Box::pin(self.control.update_service(request))).await;
        self.record(called, Action::Update { key, from, value }, outcome(result));
    }

    async fn remove(&mut self, known: v1::Service, deadline: Duration) {
        let (called, (key, Entry { origin, .. })) = (self.recorder.now(), read(&known));
        let request = v1::RemoveServiceRequest { reference: known.id };
        let result = within(deadline, self.control.remove_service(request)).await;
        self.record(called, Action::Remove { key, origin }, outcome(result));
    }

    fn new_value(&self) -> u32 {
        self.recorder.values.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn record(&self, called: Duration, action: Action, outcome: Outcome) {
        let operation =
            Operation { manager: self.manager, called, returned: self.recorder.now(), action, outcome };
        self.recorder.history.lock().unwrap().operations.push(operation);
    }
}

pub(super) fn name(key: usize) -> String {
    format!("key-{key}")
}

fn labelled(mut spec: v1::ServiceSpec, entry: Entry) -> v1::ServiceSpec {
    let labels = [("origin".into(), entry.origin.to_string()), ("value".into(), entry.value.to_string())];
    spec.annotations.as_mut().unwrap().labels.extend(labels);
    spec
}

/// Returns the key and the content of a service.
pub(super) fn read(service: &v1::Service) -> (usize, Entry) {
    let v1::Annotations { name, labels } = service.spec.as_ref().unwrap().annotations.as_ref().unwrap();
    let label = |key: &str| labels[key].parse().unwrap();
    (
        name.trim_start_matches("key-").parse().unwrap(),
        Entry { origin: label("origin"), value: label("value") },
    )
}

fn outcome<T>(result: Result<T, Outcome>) -> Outcome {
    result.err().unwrap_or(Outcome::Done)
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Outcome> {
    let status = match tokio::time::timeout(deadline, call).await.map_err(|_| Outcome::Unknown)? {
        Ok(response) => return Ok(response.into_inner()),
        Err(status) => status,
    };
    // Only an error of the connection has a source.
    if let Some(cause) = status.source() {
        let mut causes = std::iter::successors(Some(cause), |&cause| cause.source());
        let is_unsent = causes.any(|cause| cause.is::<tonic::ConnectError>());
        return Err(if is_unsent { Outcome::Unavailable } else { Outcome::Unknown });
    }
    Err(match status.code() {
        Code::AlreadyExists => Outcome::AlreadyExists,
        Code::NotFound => Outcome::NotFound,
        Code::Aborted if status.message().contains("out of sequence") => Outcome::OutOfSequence,
        Code::Aborted | Code::Unavailable => Outcome::Unavailable,
        Code::FailedPrecondition if status.metadata().contains_key(LEADER_METADATA) => Outcome::Unavailable,
        Code::DeadlineExceeded => Outcome::Unknown,
        _ => panic!("unexpected error: {status:?}"),
    })
}
