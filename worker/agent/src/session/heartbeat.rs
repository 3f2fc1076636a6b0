//! Sends the heartbeats of a session, and ends it when the leader does not answer them.

use std::pin::pin;
use std::time::Duration;

use swarm_proto::v1;
use swarm_types::id::SessionId;
use swarm_worker_core::heartbeat::{self, Unanswered, extended_deadline};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::transport::Channel;
use v1::dispatcher_client::DispatcherClient;

use super::SessionError;
use super::call::{limit, period, refused};

/// Other traffic of a session. It is only recorded in a large cluster, whose leader is busiest when there is much of it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Activity {
    /// Start of the last report, which the leader counts as a heartbeat.
    pub(super) reported_at: Option<Instant>,
    /// Time of the last message or response from the leader.
    pub(super) received_at: Option<Instant>,
}

/// Times of the heartbeats of one session.
pub(super) struct Schedule {
    times: heartbeat::Schedule,
    /// Zero of `times`.
    began: Instant,
    period: watch::Receiver<Duration>,
    pressure: watch::Receiver<String>,
    activity: watch::Receiver<Activity>,
}

impl Schedule {
    pub(super) fn new(
        mut period: watch::Receiver<Duration>,
        pressure: watch::Receiver<String>,
        activity: watch::Receiver<Activity>,
    ) -> Schedule {
        let times = heartbeat::Schedule::new(*period.borrow_and_update(), Duration::ZERO);
        Schedule { times, began: Instant::now(), period, pressure, activity }
    }

    /// Waits until a heartbeat is due. Returns the disk pressure if that has changed.
    async fn wait(&mut self) -> Option<String> {
        let disk_pressure = loop {
            tokio::select! {
                () = sleep_until(self.began + self.times.due_at()) => {
                    let reported_at = self.activity.borrow().reported_at;
                    if !self.times.postpone(reported_at.map(|at| at.saturating_duration_since(self.began))) {
                        break None;
                    }
                }
                Ok(()) = self.pressure.changed() => break Some(self.pressure.borrow_and_update().clone()),
                Ok(()) = self.period.changed() => {
                    let period = *self.period.borrow_and_update();
                    self.times.change_period(period, self.began.elapsed());
                }
            }
        };
        self.times.sent(self.began.elapsed());
        disk_pressure
    }
}

/// Sends heartbeats until one fails, and returns the error. They carry changes of the disk pressure, because a new
/// registration would interrupt the calls that free space, such as the move of a volume.
pub(super) async fn run(
    mut client: DispatcherClient<Channel>,
    session: SessionId,
    addr: String,
    mut schedule: Schedule,
    patient_until: watch::Receiver<Instant>,
) -> SessionError {
    let call = "heartbeat";
    loop {
        let disk_pressure = schedule.wait().await;
        let request = v1::HeartbeatRequest { session_id: session.to_string(), disk_pressure };
        let patience = limit(schedule.times.timeout(), &patient_until);
        match unless_silent(patience, &schedule.activity, client.heartbeat(request)).await {
            Some(Ok(response)) => match response.into_inner().period_ms {
                0 => {}
                ms => schedule.times.confirm_period(period(ms)),
            },
            Some(Err(status)) => return refused(call, &addr, status),
            None => return SessionError::CallTimeout { call, addr },
        }
    }
}

/// Waits for a response until the leader has sent nothing for `patience`: see [`extended_deadline`].
async fn unless_silent<T>(
    patience: Duration,
    activity: &watch::Receiver<Activity>,
    response: impl Future<Output = T>,
) -> Option<T> {
    let (began, mut response) = (Instant::now(), pin!(response));
    let mut call =
        Unanswered { sent_at: Duration::ZERO, timeout: patience, deadline: patience, received_at: None };
    loop {
        if let Ok(response) = timeout_at(began + call.deadline, &mut response).await {
            return Some(response);
        }
        call.received_at = activity.borrow().received_at.map(|at| at.saturating_duration_since(began));
        call.deadline = extended_deadline(call)?;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Returns the seconds until a call with a patience of 10 s is given up, if the leader sends messages after these pauses.
    async fn given_up_after(pauses_s: &[u64]) -> u64 {
        let (activity, began) = (watch::Sender::new(Activity::default()), Instant::now());
        let response = async {
            for pause in pauses_s {
                sleep(Duration::from_secs(*pause)).await;
                activity.send_modify(|activity| activity.received_at = Some(Instant::now()));
            }
            std::future::pending::<()>().await;
        };
        assert_eq!(unless_silent(Duration::from_secs(10), &activity.subscribe(), response).await, None);
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_delays_the_next_heartbeat_but_not_the_disk_pressure() {
        let (period, pressure) = (watch::Sender::new(Duration::from_secs(5)), watch::Sender::default());
        let (activity, began) = (watch::Sender::new(Activity::default()), Instant::now());
        let mut schedule = Schedule::new(period.subscribe(), pressure.subscribe(), activity.subscribe());
        let report = || activity.send_modify(|activity| activity.reported_at = Some(Instant::now()));
        assert_eq!((schedule.wait().await, began.elapsed().as_secs()), (None, 5));
        sleep(Duration::from_secs(3)).await;
        report();
        assert_eq!((schedule.wait().await, began.elapsed().as_secs()), (None, 13));
        assert_eq!((schedule.wait().await, began.elapsed().as_secs()), (None, 18));
        report();
        pressure.send_replace("full".to_owned());
        assert_eq!((schedule.wait().await, began.elapsed().as_secs()), (Some("full".into()), 18));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_still_sends_gets_more_time() {
        assert_eq!(given_up_after(&[]).await, 10);
        assert_eq!(given_up_after(&[11]).await, 10);
        assert_eq!(given_up_after(&[7, 7]).await, 24);
        assert_eq!(given_up_after(&[7; 10]).await, 40);
    }
}
