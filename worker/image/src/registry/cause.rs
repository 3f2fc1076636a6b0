//! Causes of the errors of the HTTP client.

use std::error::Error;
use std::io;

/// Returns the errors of one type among the causes of an error.
pub(super) fn causes<'a, T: Error + 'static>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a T> {
    std::iter::successors(Some(error), |error| next(*error)).filter_map(<dyn Error>::downcast_ref)
}

fn next<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    // The source of an `io::Error` skips the error that it contains.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(contained) => Some(contained),
        None => error.source(),
    }
}

/// Returns the innermost cause of an error.
pub(super) fn innermost(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost)
}
