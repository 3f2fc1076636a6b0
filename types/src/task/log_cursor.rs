//! Position of a log reader. With it the reader can continue in another stream without repeated or missing lines.

use std::collections::BTreeMap;

/// Position in the log of one task. Its lines are in the order in which they were written, which is that of their times
/// unless a clock was set back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Place {
    /// Time of the last line, and the number of consecutive lines with that time.
    last: (u64, u32),
    /// Highest time of all lines.
    newest: u64,
}

/// Positions in the logs of all tasks. Times are nanoseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogCursor {
    places: BTreeMap<String, Place>,
    /// Positions at the end of the previous stream, kept until the current stream has passed them.
    told: BTreeMap<String, Place>,
}

impl LogCursor {
    /// Starts another stream, which may repeat lines of the previous one.
    pub fn restart(&mut self) {
        self.told.clone_from(&self.places);
    }

    /// Returns the time from which the next stream must start, in milliseconds since 1970; none if no line was read
    /// yet.
    pub fn since_ms(&self) -> Option<u64> {
        let oldest = self.places.values().map(|place| place.last.0).min()?;
        Some((oldest / 1_000_000).saturating_sub(1))
    }

    /// Processes one line. Returns false if an earlier stream contained it.
    pub fn is_new(&mut self, task: &str, at_ns: u64) -> bool {
        if self.was_told(task, at_ns) {
            return false;
        }
        let place = self.places.entry(task.to_owned()).or_default();
        place.last = if at_ns == place.last.0 { (at_ns, place.last.1 + 1) } else { (at_ns, 1) };
        place.newest = place.newest.max(at_ns);
        true
    }

    /// True if an earlier stream contained the line. After the first new line of a task, all later ones are new too.
    fn was_told(&mut self, task: &str, at_ns: u64) -> bool {
        let Some(Place { last: (last, left), newest }) = self.told.get_mut(task) else { return false };
        if at_ns == *last {
            *left -= 1;
            if *left == 0 {
                self.told.remove(task); // end of the previous stream: later lines are new, whatever their times
            }
            return true;
        }
        let told = at_ns <= *newest;
        if !told {
            self.told.remove(task);
        }
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_told_before_is_left_out_and_nothing_else() {
        let mut cursor = LogCursor::default();
        let mut take = |lines: &[(&str, u64)]| -> Vec<bool> {
            cursor.restart();
            lines.iter().map(|(task, at)| cursor.is_new(task, *at)).collect()
        };
        assert_eq!(take(&[("a", 3), ("a", 5), ("a", 5)]), [true; 3]);
        let again = [("a", 3), ("a", 5), ("b", 1), ("a", 5), ("a", 5), ("a", 4)];
        assert_eq!(take(&again), [false, false, true, false, true, true]);
        assert_eq!(take(&again[..3]), [false; 3], "and so it stays over several streams");
    }

    #[test]
    fn a_clock_that_was_set_back_silences_nobody() {
        let mut cursor = LogCursor::default();
        let mut take = |times: &[u64]| -> Vec<bool> {
            cursor.restart();
            times.iter().map(|at| cursor.is_new("a", *at)).collect()
        };
        assert_eq!(take(&[90, 91, 50, 51]), [true; 4]);
        // Repeats lines of the first stream, and adds two more.
        assert_eq!(take(&[90, 91, 51, 51, 52]), [false, false, false, true, true]);
        assert_eq!(take(&[52, 95]), [false, true]);
        assert_eq!(take(&[95, 10, 11]), [false, true, true], "it was set back between two streams");
    }

    #[test]
    fn another_stream_begins_where_the_most_silent_task_was() {
        let mut cursor = LogCursor::default();
        assert_eq!(cursor.since_ms(), None);
        cursor.is_new("a", 9_000_000_000);
        cursor.is_new("b", 7_000_000_000);
        assert_eq!(cursor.since_ms(), Some(6_999));
    }
}
