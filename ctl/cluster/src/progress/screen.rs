//! Prints the progress of one service. On a terminal the lines are redrawn in place. Otherwise a line is printed for
//! each change.

use std::collections::BTreeMap;

use swarm_ctl_base::output::{self, human};
use swarm_types::task::state::TaskState;

use super::board::Place;
use super::{Line, Progress};

/// Maximum number of slots with a line of their own.
const MOST_BARS: usize = 20;
const BAR: usize = 50;
/// Number of characters besides the bar and its label: `: preparing []`.
const AROUND: usize = 14;

/// State of the output.
pub(crate) struct Screen {
    /// The service's line, if the command waits for several services.
    board: Option<Place>,
    quiet: bool,
    terminal: bool,
    drawn: usize,
    said: BTreeMap<String, String>,
}

/// Columns and rows of a terminal.
type Size = (usize, usize);

impl Screen {
    pub(crate) fn new(quiet: bool) -> Self {
        Screen { board: None, quiet, terminal: output::is_terminal(), drawn: 0, said: BTreeMap::new() }
    }
    /// Returns a screen that only changes a service's line among others.
    pub(super) fn on_board(place: Place) -> Self {
        Screen { board: Some(place), ..Screen::new(true) }
    }

    /// Shows the progress. `watched`: all tasks run, and the monitor period has begun.
    pub(crate) fn show(&mut self, progress: &Progress, watched: bool) {
        if let Some(place) = &self.board {
            place.show(progress, watched);
        }
        if !self.quiet {
            let (mut overall, lines) = progress.lines();
            if watched {
                overall.push_str(&format!(", watched for {}", human::go_duration(progress.monitor())));
            } else if let Some(trial) = progress.trial_text() {
                overall.push_str(&format!(", {trial}"));
            }
            // Read each time, because the user may resize the terminal.
            let size = terminal_size::terminal_size().map(|(w, h)| (w.0.into(), h.0.into()));
            output::styled(&self.render(&overall, &lines, size.unwrap_or((80, 24))));
        }
    }

    /// Prints a last line below the progress.
    pub(crate) fn end(&self, text: &str) {
        if !self.quiet {
            output::line(text);
        }
    }

    fn render(&mut self, overall: &str, lines: &[Line], size: Size) -> String {
        // Lines that have scrolled off the screen cannot be redrawn.
        let most = if self.terminal { MOST_BARS.min(size.1.saturating_sub(2)) } else { MOST_BARS };
        let lines = if lines.len() > most { &[] } else { lines };
        self.drawn = self.drawn.min(most + 1);
        match self.terminal {
            true => self.redraw(overall, lines, size.0),
            false => self.news(overall, lines),
        }
    }

    fn redraw(&mut self, overall: &str, lines: &[Line], columns: usize) -> String {
        let up = match self.drawn {
            0 => String::new(),
            n => format!("\x1b[{n}A"),
        };
        self.drawn = self.drawn.max(lines.len() + 1);
        let labels = lines.iter().map(|line| line.label.chars().count()).max().unwrap_or_default();
        let mut out = format!("{up}\x1b[2K{}\n", human::cut(&output::one_line(overall), columns));
        for line in lines {
            out.push_str(&format!("\x1b[2K{}\n", output::one_line(&bar(line, labels, columns))));
        }
        for _ in lines.len() + 1..self.drawn {
            out.push_str("\x1b[2K\n");
        }
        out
    }

    fn news(&mut self, overall: &str, lines: &[Line]) -> String {
        let mut out = String::new();
        let words = lines.iter().map(|line| (line.label.clone(), words(line)));
        for (label, text) in words.chain([(String::new(), overall.to_owned())]) {
            if self.said.get(&label) != Some(&text) {
                out.push_str(&format!("{}\n", output::one_line(&text)));
                self.said.insert(label, text);
            }
        }
        out
    }
}

fn words(line: &Line) -> String {
    let Line { label, state, err, before } = line;
    match (err.as_str(), before.as_str()) {
        ("", "") => format!("{label}: {state}"),
        ("", before) => format!("{label}: {state}, after: {before}"),
        (err, _) => format!("{label}: {state}: {err}"),
    }
}

/// Returns a slot's line, shortened to the width of the terminal, because wrapped lines cannot be redrawn.
fn bar(line: &Line, labels: usize, columns: usize) -> String {
    let Line { label, state, err, before } = line;
    let text = match (err.as_str(), before.as_str()) {
        ("", "") => {
            let whole = BAR.min(columns.saturating_sub(labels + AROUND + 1));
            let step = TaskState::ALL.iter().filter(|s| **s <= (*state).min(TaskState::Running)).count();
            let all = TaskState::ALL.iter().filter(|s| **s <= TaskState::Running).count();
            let arrow = format!("{}>", "=".repeat((step * whole / all).saturating_sub(1)));
            format!("{label:>labels$}: {state:<9} [{arrow:<whole$}]")
        }
        ("", before) => format!("{label:>labels$}: {state:<9} after: {before}"),
        (err, _) => format!("{label:>labels$}: {err}"),
    };
    human::cut(&text, columns.min(labels + AROUND + BAR))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    const SIZE: Size = (80, 24);

    fn lines(state: TaskState) -> Vec<Line> {
        let line = |label: &str, state, err: &str| Line {
            label: label.into(),
            state,
            err: err.into(),
            before: String::new(),
        };
        vec![line("1/2", state, ""), line("2/2", TaskState::Pending, "no suitable node")]
    }

    #[test]
    fn an_error_adds_no_line_to_a_file() {
        let mut screen = Screen { terminal: false, ..Screen::new(false) };
        let mut lines = lines(TaskState::Running);
        lines[1].err = "a\x1b[31m\nb".into();
        let out = screen.render("overall", &lines, SIZE);
        assert!(out.contains("a\\u{1b}[31m\\nb\n"), "{out}");
    }

    #[test]
    fn a_file_gets_what_changed() {
        let mut screen =
            Screen { board: None, quiet: false, terminal: false, drawn: 0, said: BTreeMap::new() };
        let mut text =
            screen.render("overall progress: 0 out of 2 tasks", &lines(TaskState::Preparing), SIZE);
        text += "--\n";
        text += &screen.render("overall progress: 1 out of 2 tasks", &lines(TaskState::Running), SIZE);
        assert_eq!(screen.render("overall progress: 1 out of 2 tasks", &lines(TaskState::Running), SIZE), "");
        expect![[r#"
            1/2: preparing
            2/2: pending: no suitable node
            overall progress: 0 out of 2 tasks
            --
            1/2: running
            overall progress: 1 out of 2 tasks
        "#]]
        .assert_eq(&text);
    }

    #[test]
    fn a_terminal_is_redrawn() {
        let mut screen =
            Screen { board: None, quiet: false, terminal: true, drawn: 0, said: BTreeMap::new() };
        let text = screen.render("0 of 2", &lines(TaskState::Preparing), SIZE);
        let again = screen.render("1 of 2", &lines(TaskState::Running)[..1], SIZE);
        expect![[r#"
            ^[2K0 of 2
            ^[2K1/2: preparing [==============================>                   ]
            ^[2K2/2: no suitable node
            ^[3A^[2K1 of 2
            ^[2K1/2: running   [=================================================>]
            ^[2K
        "#]]
        .assert_eq(&(text + &again).replace('\x1b', "^"));
    }

    #[test]
    fn a_small_terminal_is_not_overrun() {
        let mut screen =
            Screen { board: None, quiet: false, terminal: true, drawn: 0, said: BTreeMap::new() };
        let line = |label: String| Line {
            label,
            state: TaskState::Running,
            err: String::new(),
            before: String::new(),
        };
        let mut all: Vec<_> = (9..=12).map(|n| line(format!("{n}/12"))).collect();
        all[2].err = "no suitable node (insufficient resources on 5 nodes)".into();
        (all[3].state, all[3].before) = (TaskState::Starting, "exec: \"nosuch\": not found".into());
        let small = screen.render("overall progress: 9 out of 12 tasks", &all, (40, 6));
        expect![[r#"
            overall progress: 9 out of 12 tasks
             9/12: running   [===================>]
            10/12: running   [===================>]
            11/12: no suitable node (insufficient r…
            12/12: starting  after: exec: "nosuch":…
        "#]]
        .assert_eq(&small.replace("\x1b[2K", ""));
        let smaller = screen.render("9 of 12", &all, (40, 5));
        assert!(smaller.starts_with("\x1b[4A\x1b[2K9 of 12\n\x1b[2K\n"), "{smaller:?}");
    }
}
