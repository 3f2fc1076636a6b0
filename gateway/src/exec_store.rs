//! Programs that were started with `docker exec`, by id, so that clients can read their state later.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use http::StatusCode;
use swarm_proto::v1;
use tokio::sync::mpsc;

use crate::detach_keys::DetachKeys;
use crate::problem::{Outcome, Problem};

/// Maximum number of stored programs. Clients usually request the exit code at once.
const MAX_REMEMBERED: usize = 4096;

/// State of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Created,
    Running,
    Ended(i32),
}

/// A program in a container.
#[derive(Debug, Clone)]
pub(crate) struct Exec {
    pub(crate) node: String,
    pub(crate) container: String,
    pub(crate) start: v1::ExecStart,
    /// True if the client sends input.
    pub(crate) stdin: bool,
    /// True if the client gets the output in frames with the name of the stream.
    pub(crate) is_framed: bool,
    /// Keys with which the client detaches, if there is a terminal.
    pub(crate) detach_keys: DetachKeys,
    pub(crate) progress: Progress,
    /// Sender of the program's input, while it is running.
    pub(crate) input: Option<mpsc::Sender<v1::ExecRequest>>,
}

/// Programs by id, and their ids from oldest to newest. The oldest one is removed when there are too many.
#[derive(Debug, Default)]
pub(crate) struct Sessions(Mutex<(BTreeMap<String, Exec>, VecDeque<String>)>);

impl Sessions {
    fn lock(&self) -> MutexGuard<'_, (BTreeMap<String, Exec>, VecDeque<String>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, id: String, exec: Exec) {
        let (by_id, order) = &mut *self.lock();
        if order.len() >= MAX_REMEMBERED
            && let Some(oldest) = order.pop_front()
        {
            by_id.remove(&oldest);
        }
        order.push_back(id.clone());
        by_id.insert(id, exec);
    }

    pub(crate) fn get(&self, id: &str) -> Outcome<Exec> {
        self.lock().0.get(id).cloned().ok_or_else(|| Problem::missing(format!("No such exec instance: {id}")))
    }

    /// Marks a program as started. Fails if it was started before.
    pub(crate) fn begin(&self, id: &str) -> Outcome<Exec> {
        let exec = self.get(id)?;
        if exec.progress != Progress::Created {
            return Err(Problem::new(StatusCode::CONFLICT, format!("exec {id} has already been started")));
        }
        self.change(id, |exec| exec.progress = Progress::Running);
        Ok(exec)
    }

    pub(crate) fn change(&self, id: &str, f: impl FnOnce(&mut Exec)) {
        if let Some(exec) = self.lock().0.get_mut(id) {
            f(exec);
        }
    }

    pub(crate) fn end(&self, id: &str, exit_code: i32) {
        self.change(id, |exec| (exec.progress, exec.input) = (Progress::Ended(exit_code), None));
    }
}
