//! `logs`: prints the output of a project's containers, each line with the container's name.

use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_docker::logs::{LineFlags, read};

use super::node::{self, Node};
use super::plan::Found;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl compose logs -f --tail 20 web")]
pub(crate) struct Args {
    /// Index of the container if the service has multiple replicas
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    /// Disable colored output
    #[arg(long)]
    no_color: bool,
    /// Do not prefix lines with container names
    #[arg(long)]
    no_log_prefix: bool,
    #[command(flatten)]
    lines: LineFlags,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

pub(crate) async fn run(args: Args, node: &Node<'_>) -> Outcome {
    let mut found = node.of_services(&args.services).await?;
    found.retain(|one| args.index == 0 || args.index == one.number);
    let printer =
        Printer::new(&node.project, &found, node.has_colours && !args.no_color, !args.no_log_prefix);
    let routes = found.iter().map(|one| args.lines.route(&one.id)).collect::<Outcome<Vec<_>>>()?;
    node::all(routes.into_iter().enumerate().map(|(at, route)| print(node, route, &printer, at))).await
}

/// Names and colours at the beginning of lines.
pub(crate) struct Printer {
    prefixes: Vec<String>,
    /// Beginning of lines about changed files.
    mark: String,
}

/// Colours of containers, in turn.
const COLOURS: [u8; 10] = [36, 33, 32, 35, 34, 96, 93, 92, 95, 94];

impl Printer {
    /// Returns the printer for the lines of `found`, by their places there.
    pub(crate) fn new(project: &str, found: &[Found], has_colours: bool, has_names: bool) -> Printer {
        let start = format!("{project}-");
        let names: Vec<&str> =
            found.iter().map(|one| one.name.strip_prefix(&start).unwrap_or(&one.name)).collect();
        let width = names.iter().map(|name| name.chars().count()).max().unwrap_or_default() + 1;
        let prefix = |(at, name): (usize, &&str)| match (has_names, has_colours) {
            (false, _) => String::new(),
            (true, false) => format!("{name:<width$} | "),
            (true, true) => format!("\x1b[{}m{name:<width$} |\x1b[0m ", COLOURS[at % COLOURS.len()]),
        };
        let mark = match (has_names, has_colours) {
            (false, _) => String::new(),
            (true, false) => format!("{:width$} ⦿ ", ""),
            (true, true) => format!("\x1b[92m{:width$} ⦿\x1b[0m ", ""),
        };
        Printer { prefixes: names.iter().enumerate().map(prefix).collect(), mark }
    }

    /// Returns the beginning of a line about changed files, as wide as the names of containers.
    pub(crate) fn mark(&self) -> String {
        self.mark.clone()
    }

    fn print(&self, place: usize, is_error: bool, line: &[u8]) {
        let mut bytes = self.prefixes[place].clone().into_bytes();
        bytes.extend_from_slice(line);
        if bytes.last() != Some(&b'\n') {
            bytes.push(b'\n');
        }
        if is_error { output::error_bytes(&bytes) } else { output::bytes(&bytes) }
    }
}

/// Collects output until a line is complete.
#[derive(Debug, Default)]
struct Lines([Vec<u8>; 2]);

impl Lines {
    /// Adds output of one stream and returns its complete lines.
    fn add(&mut self, is_error: bool, bytes: &[u8]) -> Vec<Vec<u8>> {
        let rest = &mut self.0[usize::from(is_error)];
        rest.extend_from_slice(bytes);
        let Some(end) = rest.iter().rposition(|byte| *byte == b'\n') else { return Vec::new() };
        let whole: Vec<u8> = rest.drain(..=end).collect();
        whole.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect()
    }
}

/// Prints the output of a container until it ends.
pub(crate) async fn print(node: &Node<'_>, route: Route, printer: &Printer, place: usize) -> Outcome {
    let mut lines = Lines::default();
    read(node.api, route, &mut |is_error, bytes| {
        lines.add(is_error, bytes).iter().for_each(|line| printer.print(place, is_error, line));
    })
    .await?;
    let Lines(rest) = lines;
    for (rest, is_error) in rest.iter().zip([false, true]).filter(|(rest, _)| !rest.is_empty()) {
        printer.print(place, is_error, rest);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_whole_whatever_the_pieces() {
        let mut lines = Lines::default();
        assert!(lines.add(false, b"one").is_empty());
        assert_eq!(lines.add(false, b"\ntwo\nthr"), [b"one\n".to_vec(), b"two\n".to_vec()]);
        assert_eq!(lines.add(true, b"bad\n"), [b"bad\n".to_vec()]);
        assert_eq!(lines.add(false, b"ee\n"), [b"three\n".to_vec()]);
    }

    #[test]
    fn names_are_as_wide_as_the_longest() {
        let found = |name: &str| Found { name: name.into(), ..Found::default() };
        let all = [found("shop-web-1"), found("shop-database-1"), found("own")];
        let printer = Printer::new("shop", &all, false, true);
        assert_eq!(printer.prefixes, ["web-1       | ", "database-1  | ", "own         | "]);
    }
}
