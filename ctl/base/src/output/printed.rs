//! Keeps the output of commands that a test runs in its own process.

use std::cell::RefCell;

/// Output of a command.
#[derive(Debug, Default)]
pub struct Printed {
    pub out: Vec<u8>,
    pub err: Vec<u8>,
}

thread_local! {
    static PRINTED: RefCell<Option<Printed>> = const { RefCell::new(None) };
}

/// Keeps the output of this thread from now on, and returns what was kept before.
pub fn take() -> Printed {
    PRINTED.replace(Some(Printed::default())).unwrap_or_default()
}

/// Returns false if the thread's output is not kept.
pub(super) fn keep(is_error: bool, bytes: &[u8]) -> bool {
    PRINTED.with_borrow_mut(|printed| {
        let Some(printed) = printed else { return false };
        if is_error { &mut printed.err } else { &mut printed.out }.extend_from_slice(bytes);
        true
    })
}
