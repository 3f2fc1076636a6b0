//! Standard error as lines of JSON, for the web interface: it must not depend on the wording of a message.

use std::sync::LazyLock;

use serde_json::{Value, json};

/// The variable that `swarmctl ui` sets for its commands.
pub const VARIABLE: &str = "SWARM_UI_MESSAGES";

static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os(VARIABLE).is_some());

/// Writes `{kind: value}` if the web interface runs this command. Returns false otherwise.
pub fn send(kind: &str, value: &Value) -> bool {
    if *IS_ON {
        super::error_bytes(format!("{}\n", json!({ kind: value })).as_bytes());
    }
    *IS_ON
}

/// Does the same as [`send`] for a text.
pub fn send_text(kind: &str, text: &str) -> bool {
    *IS_ON && send(kind, &json!(super::harmless(text)))
}
