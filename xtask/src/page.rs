//! Reads the commands in the `console` blocks of a page, and compares their output with what the page shows.
//!
//! `tests/tests/hosts/reader.rs` includes this file too, so it uses nothing but the standard library.

/// Stands for any text in a line of the page.
const ANY: char = '…';
/// Beginnings of commands that change nothing.
const QUERIES: [&str; 6] = [
    "curl",
    "swarmctl node ls",
    "swarmctl service ls",
    "swarmctl service ps",
    "swarmctl stack diff",
    "swarmctl check",
];

/// A command of the page.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) host: String,
    /// With its here-document, if it has one.
    pub(crate) command: String,
    /// Lines of the output that the page shows.
    pub(crate) shown: Vec<String>,
}

/// Returns the commands of all `console` blocks that have a prompt such as `m1# `.
pub(crate) fn steps(page: &str) -> Vec<Step> {
    page.split("```console\n").skip(1).flat_map(steps_of_block).collect()
}

fn steps_of_block(block: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut lines = block.lines().take_while(|line| *line != "```");
    while let Some(line) = lines.next() {
        let Some((host, command)) = line.split_once("# ").filter(|(host, _)| !host.contains(' ')) else {
            if let Some(step) = steps.last_mut() {
                step.shown.push(line.to_owned());
            }
            continue;
        };
        let mut command = command.to_owned();
        if command.ends_with("<<'END'") {
            let text: Vec<&str> = lines.by_ref().take_while(|line| *line != "END").collect();
            command = format!("{command}\n{}\nEND", text.join("\n"));
        }
        steps.push(Step { host: host.to_owned(), command, shown: Vec::new() });
    }
    steps
}

impl Step {
    /// True if the command changes nothing. It is repeated until it prints what the page shows, as a reader would do.
    pub(crate) fn is_query(&self) -> bool {
        QUERIES.iter().any(|query| self.command.starts_with(query))
    }

    /// Returns the command. If the page abbreviates it, returns the matching line of the earlier output `printed`, if any.
    pub(crate) fn complete<'a>(&'a self, printed: &'a str) -> Option<&'a str> {
        if !self.command.contains(ANY) {
            return Some(&self.command);
        }
        printed.lines().rfind(|line| fits(&self.command, line)).map(str::trim)
    }

    /// True if the command has succeeded, and one of its streams has the lines of the page in their order.
    pub(crate) fn is_as_shown(&self, code: i32, out: &str, err: &str) -> bool {
        let has_all = |text: &str| {
            let mut lines = text.lines();
            // A line that is left out may be one of the other stream.
            let mut shown = self.shown.iter().filter(|shown| !shown.chars().eq([ANY]));
            shown.all(|shown| lines.any(|line| fits(shown, line)))
        };
        code == 0 && (has_all(out) || has_all(err))
    }
}

/// True if a line is as the page shows it. The number of blanks does not count.
fn fits(shown: &str, line: &str) -> bool {
    let [shown, line] = [shown, line].map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    let Some((first, others)) = shown.split_once(ANY) else { return shown == line };
    let (middle, last) = others.rsplit_once(ANY).unwrap_or(("", others));
    let rest = line.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    rest.and_then(|rest| middle.split(ANY).try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}
