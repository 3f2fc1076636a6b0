//! Progress of a transfer: a line for each layer, redrawn on a terminal.

use serde_json::Value;
use swarm_ctl_base::output::{self, human};

/// Characters of the bar of a layer.
const BAR: u64 = 40;

/// Lines of a transfer, by layer, in the order in which they came.
#[derive(Debug, Default)]
pub(super) struct Layers {
    lines: Vec<(String, String)>,
    /// Number of lines on the screen that are redrawn.
    drawn: usize,
}

impl Layers {
    /// Returns the text that shows a message on a terminal of this size.
    pub(super) fn redraw(&mut self, message: &Value, (columns, rows): (usize, usize)) -> String {
        let id = message["id"].as_str().unwrap_or_default();
        let line = line(message);
        // Lines above the screen cannot be redrawn.
        let is_full = self.lines.len() + 2 > rows;
        if is_full && !message["progressDetail"]["current"].is_null() {
            return String::new();
        }
        if id.is_empty() || message["progressDetail"].is_null() || is_full {
            (self.drawn, self.lines) = (0, Vec::new());
            return format!("{line}\n");
        }
        match self.lines.iter_mut().find(|(known, _)| known == id) {
            Some((_, text)) => *text = line,
            None => self.lines.push((id.to_owned(), line)),
        }
        let up = match std::mem::replace(&mut self.drawn, self.lines.len()) {
            0 => String::new(),
            lines => format!("\x1b[{lines}A"),
        };
        let all = self.lines.iter().map(|(_, text)| format!("\x1b[2K{}\n", human::cut(text, columns)));
        up + &all.collect::<String>()
    }
}

/// Returns a message as text, in Docker's format.
pub(super) fn line(message: &Value) -> String {
    let text = |field: &str| message[field].as_str().unwrap_or_default();
    let status = match (text("stream"), text("id")) {
        ("", "") => text("status").to_owned(),
        ("", id) => format!("{id}: {}", text("status")),
        (stream, _) => stream.trim_end_matches('\n').to_owned(),
    };
    // Names come from archives and registries.
    let status = output::harmless(&status);
    let number = |field: &str| message["progressDetail"][field].as_u64();
    match (number("current"), number("total").filter(|total| *total > 0)) {
        (Some(current), Some(total)) => {
            let done = usize::try_from(BAR * current.min(total) / total).unwrap_or_default();
            let bar = format!("{}>", "=".repeat(done.saturating_sub(1)));
            let width = usize::try_from(BAR).unwrap_or_default();
            format!("{status}  [{bar:<width$}]  {}/{}", human::size(current), human::size(total))
        }
        _ => status,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_layer_has_a_line_that_is_redrawn() {
        let mut layers = Layers::default();
        let message = |id: &str, status: &str, detail: Value| json!({"id": id, "status": status, "progressDetail": detail});
        let mut show = |message: Value| layers.redraw(&message, (80, 24)).replace("\x1b[", "^");
        assert_eq!(show(json!({"id": "1", "status": "Pulling from app"})), "1: Pulling from app\n");
        let half = show(message("a", "Downloading", json!({"current": 500, "total": 1000})));
        assert_eq!(half, format!("^2Ka: Downloading  [{:<40}]  500B/1kB\n", "=".repeat(19) + ">"));
        assert_eq!(show(message("b", "Already exists", json!({}))).matches("^2K").count(), 2);
        let done = show(message("a", "Pull complete", json!({})));
        assert_eq!(done, "^2A^2Ka: Pull complete\n^2Kb: Already exists\n");
        assert_eq!(show(json!({"status": "Digest: sha256:0a"})), "Digest: sha256:0a\n");
        let steering = message("\x1b[2J", "Pushing", json!({"current": 1, "total": 2}));
        assert!(!line(&steering).contains('\x1b'), "{}", line(&steering));
    }
}
