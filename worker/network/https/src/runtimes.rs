//! One runtime with one thread for each processor. A connection stays in its runtime, with the connections to tasks that it opens.
//!
//! In a runtime with several threads, a thread that finds more than one ready socket wakes another one to steal from it. That
//! costs two context switches, and a small request has only four system calls besides.

use std::io;
use std::num::NonZero;

use tokio::runtime::{Builder, Handle, Runtime};

/// Starts the runtimes: at least one.
pub(crate) fn start() -> io::Result<Vec<Runtime>> {
    let count = std::thread::available_parallelism().map_or(1, NonZero::get);
    let one =
        || Builder::new_multi_thread().worker_threads(1).thread_name("swarmd-https").enable_all().build();
    (0..count).map(|_| one()).collect()
}

/// Returns the runtime for a new connection: that with the fewest tasks, which are mostly connections.
pub(crate) fn least_busy(all: &[Handle]) -> Handle {
    let found = all.iter().min_by_key(|runtime| runtime.metrics().num_alive_tasks());
    found.cloned().unwrap_or_else(Handle::current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_spread_evenly() {
        let runtimes = [(); 3].map(|()| Builder::new_current_thread().build().unwrap());
        let handles = runtimes.each_ref().map(|runtime| runtime.handle().clone());
        for _ in 0..6 {
            drop(least_busy(&handles).spawn(std::future::pending::<()>()));
        }
        assert_eq!(handles.map(|runtime| runtime.metrics().num_alive_tasks()), [2; 3]);
    }
}
