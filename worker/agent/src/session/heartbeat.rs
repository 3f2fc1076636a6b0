//! Sends the heartbeats of a session, and ends it when the leader does not answer them.

use std::pin::pin;
use std::time::Duration;

use swarm_proto::v1;
use swarm_types::id::SessionId;
use swarm_worker_core::backoff::PATIENCE;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::transport::Channel;
use v1::dispatcher_client::DispatcherClient;

use super::SessionError;
use super::call::{limit, period, refused};

/// Shortest timeout of a heartbeat; otherwise it is two periods.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);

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
    every: Duration,
    next: Instant,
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
        let every = *period.borrow_and_update();
        Schedule { every, next: Instant::now() + every, period, pressure, activity }
    }

    /// Waits until a heartbeat is due. Returns the disk pressure if that has changed.
    async fn wait(&mut self) -> Option<String> {
        let disk_pressure = loop {
            tokio::select! {
                () = sleep_until(self.next) => match self.activity.borrow().reported_at {
                    Some(at) if at + self.every > self.next => self.next = at + self.every,
                    Some(_) | None => break None,
                },
                Ok(()) = self.pressure.changed() => break Some(self.pressure.borrow_and_update().clone()),
                Ok(()) = self.period.changed() => {
                    self.every = *self.period.borrow_and_update();
                    self.next = self.next.min(Instant::now() + self.every);
                }
            }
        };
        self.next = Instant::now() + self.every;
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
        let patience = limit((schedule.every * 2).max(MIN_TIMEOUT), &patient_until);
        match unless_silent(patience, &schedule.activity, client.heartbeat(request)).await {
            Some(Ok(response)) => match response.into_inner().period_ms {
                0 => {}
                ms => schedule.every = period(ms),
            },
            Some(Err(status)) => return refused(call, &addr, status),
            None => return SessionError::CallTimeout { call, addr },
        }
    }
}

/// Waits for a response until the leader has sent nothing for `patience`, and for at most [`PATIENCE`] times as long. A
/// leader that still sends is only busy, and a new session would cost it a handshake and complete sets.
async fn unless_silent<T>(
    patience: Duration,
    activity: &watch::Receiver<Activity>,
    response: impl Future<Output = T>,
) -> Option<T> {
    let (began, mut response) = (Instant::now(), pin!(response));
    let mut until = began + patience;
    loop {
        if let Ok(response) = timeout_at(until, &mut response).await {
            return Some(response);
        }
        let later = (activity.borrow().received_at? + patience).min(began + patience * PATIENCE);
        until = Some(later).filter(|later| *later > until)?;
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
