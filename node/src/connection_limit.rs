//! Limit for connections whose clients have no valid certificate yet. If there are too many, the oldest one is closed:
//! honest nodes have finished by then, and a client that only keeps connections open to exhaust them loses its own.

use std::collections::VecDeque;
use std::future::Future;

use tokio::task::{AbortHandle, JoinError, JoinSet};

/// A bounded set of tasks, oldest first.
pub(crate) struct ConnectionLimit<T> {
    limit: usize,
    tasks: JoinSet<T>,
    oldest_first: VecDeque<AbortHandle>,
}

impl<T: Send + 'static> ConnectionLimit<T> {
    /// Creates a set of at most `limit` tasks.
    pub(crate) fn new(limit: usize) -> Self {
        ConnectionLimit { limit, tasks: JoinSet::new(), oldest_first: VecDeque::new() }
    }

    /// Starts a task; cancels the oldest one if there are too many.
    pub(crate) fn push(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.oldest_first.retain(|t| !t.is_finished());
        if self.oldest_first.len() >= self.limit
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            oldest.abort();
        }
        self.oldest_first.push_back(self.tasks.spawn(task));
    }

    /// True if the next task would cancel another one, unless that has ended meanwhile.
    pub(crate) fn is_full(&self) -> bool {
        self.tasks.len() >= self.limit
    }

    /// Returns the result of the next task that ends; `None` if there is no task.
    pub(crate) async fn next(&mut self) -> Option<Result<T, JoinError>> {
        self.tasks.join_next().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_goes() {
        let mut crowd = ConnectionLimit::new(2);
        crowd.push(async { std::future::pending::<u8>().await });
        crowd.push(async { 2 });
        assert_eq!(crowd.next().await.unwrap().unwrap(), 2);
        crowd.push(async { std::future::pending::<u8>().await });
        crowd.push(async { 4 });
        let mut ends = Vec::new();
        for _ in 0..2 {
            ends.push(crowd.next().await.unwrap().map_err(|e| e.is_cancelled()));
        }
        ends.sort_unstable();
        assert_eq!(ends, [Ok(4), Err(true)]);
    }
}
