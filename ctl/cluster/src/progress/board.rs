//! Progress of several services, with one line for each.

use std::sync::{Arc, Mutex};

use swarm_ctl_base::output::{self, human};

use super::Progress;

/// The lines of all services. On a terminal they are redrawn in place. Otherwise a line is printed when it changes.
#[derive(Debug)]
pub(super) struct Board {
    quiet: bool,
    terminal: bool,
    drawn: usize,
    lines: Vec<Line>,
}

/// A service and its progress.
#[derive(Debug)]
struct Line {
    name: String,
    text: String,
    /// False for a service that the command leaves as it is, until some of its tasks are found missing.
    is_shown: bool,
}

/// The line of one service.
#[derive(Debug, Clone)]
pub(super) struct Place {
    board: Arc<Mutex<Board>>,
    at: usize,
}

impl Board {
    /// Creates the lines of these services. Each is shown from the beginning, or as soon as its tasks are not complete.
    pub(super) fn new(names: impl Iterator<Item = (String, bool)>, quiet: bool) -> Arc<Mutex<Board>> {
        let lines = names.map(|(name, is_shown)| Line { name, text: String::new(), is_shown }).collect();
        Arc::new(Mutex::new(Board { quiet, terminal: output::is_terminal(), drawn: 0, lines }))
    }

    pub(super) fn place(board: &Arc<Mutex<Board>>, at: usize) -> Place {
        Place { board: Arc::clone(board), at }
    }

    /// Changes a service's line. Returns the text to print.
    fn put(&mut self, at: usize, text: String, size: (usize, usize)) -> String {
        let Some(line) = self.lines.get_mut(at).filter(|line| line.is_shown && line.text != text) else {
            return String::new();
        };
        line.text = text;
        let shown: Vec<&Line> = self.lines.iter().filter(|line| line.is_shown).collect();
        let width = shown.iter().map(|line| line.name.chars().count()).max().unwrap_or_default();
        let whole = |line: &Line| format!("{:<width$}  {}", line.name, line.text);
        // Lines that have scrolled off the screen cannot be redrawn.
        if !self.terminal || shown.len() + 2 > size.1 {
            return whole(&self.lines[at]) + "\n";
        }
        let mut out = match std::mem::replace(&mut self.drawn, shown.len()) {
            0 => String::new(),
            lines => format!("\x1b[{lines}A"),
        };
        for line in shown {
            out += &format!("\x1b[2K{}\n", human::cut(&output::one_line(&whole(line)), size.0));
        }
        out
    }
}

impl Place {
    pub(super) fn show(&self, progress: &Progress, watched: bool) {
        if let Some(message) = progress.step_message() {
            self.reveal();
            return self.put(message.to_owned());
        }
        let (done, total) = progress.counts();
        let (_, slots) = progress.lines();
        if done < total {
            self.reveal();
        }
        let open = slots.iter().filter(|line| !line.err.is_empty()).map(|line| line.err.as_str()).next();
        self.put(match (open, watched) {
            (Some(err), _) if done < total => format!("{done}/{total}  {err}"),
            (_, true) => {
                format!("{done}/{total}  running, watched for {}", human::go_duration(progress.monitor()))
            }
            _ => match progress.trial_text() {
                Some(trial) => format!("{done}/{total}  {trial}"),
                None => format!("{done}/{total}"),
            },
        });
    }

    /// Shows the result.
    pub(super) fn end(&self, text: &str) {
        self.put(text.to_owned());
    }

    /// Shows the line from now on.
    pub(super) fn reveal(&self) {
        let mut board = self.board.lock().expect("no code panics while it draws");
        board.lines.iter_mut().skip(self.at).take(1).for_each(|line| line.is_shown = true);
    }

    fn put(&self, text: String) {
        let size = terminal_size::terminal_size().map(|(w, h)| (w.0.into(), h.0.into()));
        let mut board = self.board.lock().expect("no code panics while it draws");
        let out = board.put(self.at, text, size.unwrap_or((80, 24)));
        if !board.quiet {
            output::styled(&out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gets_what_changed_and_a_terminal_is_redrawn() {
        let board = |terminal| Board {
            quiet: false,
            terminal,
            drawn: 0,
            lines: ["api", "db", "same"]
                .map(|name| Line { name: name.into(), text: String::new(), is_shown: name != "same" })
                .into(),
        };
        let mut file = board(false);
        assert_eq!(file.put(1, "0/1".into(), (80, 24)), "db   0/1\n");
        assert_eq!(file.put(1, "0/1".into(), (80, 24)), "");
        assert_eq!(file.put(2, "1/1".into(), (80, 24)), "", "it is left as it is, and runs");
        let mut screen = board(true);
        assert_eq!(screen.put(1, "0/1".into(), (80, 24)), "\x1b[2Kapi  \n\x1b[2Kdb   0/1\n");
        assert_eq!(screen.put(0, "1/1".into(), (6, 24)), "\x1b[2A\x1b[2Kapi  …\n\x1b[2Kdb   …\n");
    }
}
