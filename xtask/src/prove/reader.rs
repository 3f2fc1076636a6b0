//! Types the commands of a page on test machines, and compares their output with the page.

use anyhow::{Context, Result, ensure};

use super::testbed::Testbed;
use crate::machine::{Machine, Output};
use crate::page::{self, Step};
use crate::program;

/// Returns the commands of a page of the repository.
pub fn steps(path: &str) -> Result<Vec<Step>> {
    let text = std::fs::read_to_string(program::repository().join(path));
    // Services get the digests of their images from a registry, and the machines reach none.
    Ok(page::steps(&text.with_context(|| format!("read {path}"))?.replace("@sha256:…", "")))
}

/// Returns the index of the first command that starts with `start`.
pub fn position(steps: &[Step], start: &str) -> Result<usize> {
    let found = steps.iter().position(|step| step.command.starts_with(start));
    found.with_context(|| format!("the page has no command `{start}`, on which this test depends"))
}

pub struct Reader<'a> {
    bed: &'a Testbed,
    /// Output of all commands so far.
    printed: String,
}

impl Reader<'_> {
    pub fn new(bed: &Testbed) -> Reader<'_> {
        Reader { bed, printed: String::new() }
    }

    pub fn follow(&mut self, machine: &Machine, step: &Step) -> Result<()> {
        self.bed.step(&format!("{}# {}", step.host, step.command.lines().next().unwrap_or_default()));
        let command = step.complete(&self.printed).context("no earlier command has printed this one")?;
        let is_as_shown = |output: &Output| step.is_as_shown(output.code, &output.out, &output.err);
        // The page shows both streams, as a terminal does.
        let command = format!("exec 2>&1\n{command}");
        let output = machine.repeat(&command, |output| !step.is_query() || is_as_shown(output))?;
        ensure!(is_as_shown(&output), "{output}the page shows:\n{}", step.shown.join("\n"));
        self.printed += &output.out;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(host: &str, command: &str, shown: &[&str]) -> Step {
        Step {
            host: host.into(),
            command: command.into(),
            shown: shown.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn only_commands_with_a_prompt_in_console_blocks_are_read() {
        let page = "a# no\n```console\nm1# cat <<'END'\nm2# text\nEND\nm2# ls\n… *  a # b\n```\nm3# no\n\
                    ```console\ncargo build  # no\n```\n";
        let expected = [step("m1", "cat <<'END'\nm2# text\nEND", &[]), step("m2", "ls", &["… *  a # b"])];
        assert_eq!(page::steps(page), expected);
    }

    #[test]
    fn output_is_compared_with_the_page() {
        let listing = step("m1", "ls", &["…  db  1/1  …  x", "end"]);
        for (code, out, expected) in [
            (0, "head\nid db 1/1 a b x\nend", true),
            (1, "id db 1/1 a x\nend", false),
            (0, "id db 0/1 a x\nend", false),
            (0, "id db 1/1 a x y\nend", false),
            (0, "id db 1/1 a x\nends", false),
            (0, "end\nid db 1/1 a x", false),
        ] {
            assert_eq!(listing.is_as_shown(code, out, ""), expected, "{out}");
        }
    }
}
