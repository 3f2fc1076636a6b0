//! Output of a build: each step with its number, output and duration.

use std::collections::BTreeMap;

use swarm_ctl_base::output;
use swarm_proto::v1::BuildImageResponse;
use swarm_proto::v1::build_image_response::Message;

/// Amount of output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// All output, as it arrives.
    Plain,
    /// Only errors.
    Quiet,
}

impl Mode {
    pub(super) fn parse(text: &str) -> Result<Mode, String> {
        match text {
            "auto" | "plain" => Ok(Mode::Plain),
            "quiet" => Ok(Mode::Quiet),
            _ => Err("expected auto, plain or quiet".into()),
        }
    }
}

/// Number of last lines that are printed after a failure in quiet mode.
const LAST: usize = 20;

pub(super) struct Progress {
    mode: Mode,
    /// Output without an end of line yet, by step.
    open: BTreeMap<u32, Vec<u8>>,
    last: Vec<String>,
}

impl Progress {
    pub(super) fn new(mode: Mode) -> Progress {
        Progress { mode, open: BTreeMap::new(), last: Vec::new() }
    }

    /// Prints an event. Returns the image's id if it is the last event.
    pub(super) fn show(&mut self, event: BuildImageResponse) -> Option<String> {
        if let Some(Message::ImageId(id)) = event.message {
            return Some(id);
        }
        for line in self.lines(event) {
            match self.mode {
                Mode::Plain => output::note(&line),
                Mode::Quiet => {
                    self.last.push(line);
                    let old = self.last.len().saturating_sub(LAST);
                    self.last.drain(..old);
                }
            }
        }
        None
    }

    /// Prints the last lines, which quiet mode has hidden.
    pub(super) fn failed(&mut self) {
        self.last.drain(..).for_each(|line| output::note(&line));
    }

    fn lines(&mut self, event: BuildImageResponse) -> Vec<String> {
        let step = event.number;
        match event.message {
            Some(Message::Step(started)) => vec![format!("#{step} {}", started.text)],
            Some(Message::Output(bytes)) => {
                let open = self.open.entry(step).or_default();
                open.extend_from_slice(&bytes);
                let Some(end) = open.iter().rposition(|b| *b == b'\n') else { return Vec::new() };
                let whole: Vec<u8> = open.drain(..=end).collect();
                let text = String::from_utf8_lossy(&whole).into_owned();
                text.lines().map(|line| format!("#{step} {}", seen(line))).collect()
            }
            Some(Message::StepDone(done)) => {
                let rest = self.open.remove(&step).filter(|rest| !rest.is_empty());
                let rest = rest.map(|rest| format!("#{step} {}", seen(&String::from_utf8_lossy(&rest))));
                let end = match done.cached {
                    true => format!("#{step} CACHED"),
                    false => {
                        format!("#{step} DONE {}.{}s", done.duration_ms / 1000, done.duration_ms / 100 % 10)
                    }
                };
                rest.into_iter().chain([end]).collect()
            }
            Some(Message::Warning(text)) => vec![format!("Warning: {text}")],
            // The reason of a failure comes with the status of the call; others only to clients that request them.
            Some(_) | None => Vec::new(),
        }
    }
}

/// Returns the last state of a line that a progress bar has overwritten several times.
fn seen(line: &str) -> &str {
    line.trim_end_matches('\r').rsplit('\r').next().unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{BuildStep, BuildStepDone};

    use super::*;

    #[test]
    fn lines_are_whole_and_have_their_step() {
        let mut progress = Progress::new(Mode::Plain);
        let mut lines = |number, message| {
            progress.lines(BuildImageResponse { number, message: Some(message), ..Default::default() })
        };
        assert_eq!(lines(2, Message::Step(BuildStep { text: "[1/2] RUN x".into() })), ["#2 [1/2] RUN x"]);
        assert!(lines(2, Message::Output("ab".into())).is_empty());
        assert_eq!(lines(3, Message::Output("other\n".into())), ["#3 other"]);
        assert_eq!(lines(2, Message::Output("c\n10%\r20%\r\nrest".into())), ["#2 abc", "#2 20%"]);
        let done = Message::StepDone(BuildStepDone { cached: false, duration_ms: 1260 });
        assert_eq!(lines(2, done), ["#2 rest", "#2 DONE 1.2s"]);
    }
}
