//! Parsers for values as users of Docker write them. `swarmctl`, stack files, Docker's API and Dockerfiles share them; each
//! adds its own message to the reason of a refusal.

pub mod decimal;
pub mod duration;
pub mod file;
pub mod human;
pub mod port;
pub mod search;
pub mod size;
pub mod volume;
pub mod words;

/// Reason why a text is not a number, size or duration. The message continues the text: "`-1m` is negative".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AmountError {
    /// The text has another format. The message should show an example.
    #[error("has an invalid format")]
    Format,
    /// The number is less than 0.
    #[error("is negative: it must be 0 or more")]
    Negative,
    /// The number does not fit into its type.
    #[error("is too large")]
    TooLarge,
    /// The number has more digits than are stored.
    #[error("is too precise: at most nine decimal places are supported")]
    TooPrecise,
}
