//! Long-lived work without which a process must not continue. A panic ends only its own task or thread, and nobody may ever
//! wait for that one. A process that exits is noticed, and started again.

use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The same as after a panic of the main thread.
const EXIT_CODE: i32 = 101;

/// Runs a function, and ends the process if it panics.
pub fn run<T>(name: &str, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        // The panic hook has printed the cause. The thread of a log would not get to write this.
        let _ignored = writeln!(std::io::stderr(), "{name} has failed: the process exits");
        std::process::exit(EXIT_CODE)
    })
}

/// Runs a future, and ends the process if it panics.
pub fn task<F: Future>(name: &'static str, work: F) -> impl Future<Output = F::Output> {
    // An async function would hold a large future twice.
    let mut work = Box::pin(work);
    std::future::poll_fn(move |context| run(name, || work.as_mut().poll(context)))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn a_panic_in_another_thread_ends_the_process() {
        let poll = |is_broken: bool| {
            let work = pin!(task("the agent", async move { assert!(!is_broken) }));
            work.poll(&mut Context::from_waker(Waker::noop()))
        };
        if std::env::var_os("IS_CHILD").is_some() {
            return drop(std::thread::spawn(move || poll(true)).join());
        }
        assert_eq!(poll(false), Poll::Ready(()));
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        let output = child.arg("a_panic_in_another_thread").env("IS_CHILD", "1").output().unwrap();
        assert_eq!(output.status.code(), Some(EXIT_CODE));
        assert!(String::from_utf8_lossy(&output.stderr).contains("the agent has failed"));
    }
}
