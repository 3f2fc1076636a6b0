//! Logical lines: continued lines are joined, comments removed, and here-documents added to the line that names them.

use std::iter::Peekable;

use super::DockerfileError;
use super::instruction::HereDoc;
use super::words;

/// One instruction as written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// Number of its first line, from 1.
    pub(super) number: usize,
    pub(super) text: String,
    pub(super) here_docs: Vec<HereDoc>,
}

/// All logical lines of a Dockerfile.
pub(super) struct Lines {
    /// Escape character: makes the next character literal, and continues a line when it is the last one.
    pub(super) escape: char,
    pub(super) lines: Vec<Line>,
}

pub(super) fn read(text: &str) -> Result<Lines, DockerfileError> {
    // Within a line, a carriage return is part of the command.
    if text.trim_end().contains('\r') && !text.trim_end().contains('\n') {
        let why = "the lines end with a carriage return alone: save the file with Unix or Windows line ends";
        return Err(DockerfileError::new(1, why));
    }
    let escape = escape(text)?;
    let mut rest = text.lines().enumerate().peekable();
    let mut lines = Vec::new();
    while let Some((at, first)) = rest.next() {
        if first.trim().is_empty() || is_comment(first) {
            continue;
        }
        let (mut text, mut goes_on) = continued(first.trim_start(), escape);
        while goes_on {
            let Some((_, next)) = rest.next() else { break };
            // Comments and empty lines within a continued line are skipped.
            if next.trim().is_empty() || is_comment(next) {
                continue;
            }
            let (more, on) = continued(next, escape);
            text.push_str(&more);
            goes_on = on;
        }
        let number = at + 1;
        let text = text.trim_end().to_owned();
        if text.is_empty() {
            continue;
        }
        let here_docs = here_docs(&text, number, escape, &mut rest)?;
        lines.push(Line { number, text, here_docs });
    }
    Ok(Lines { escape, lines })
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

/// Returns the line without its continuation character, and true if it has one: the last character, not escaped itself.
fn continued(line: &str, escape: char) -> (String, bool) {
    let whole = line.trim_end_matches([' ', '\t', '\r']);
    match whole.strip_suffix(escape) {
        Some(before) if !before.ends_with(escape) => (before.to_owned(), true),
        Some(_) | None => (line.to_owned(), false),
    }
}

/// Returns the escape character of `# escape=` in the first comments. Other directives have no effect here.
fn escape(text: &str) -> Result<char, DockerfileError> {
    for (at, line) in text.lines().enumerate() {
        let Some((key, value)) = line.trim().strip_prefix('#').and_then(|comment| comment.split_once('='))
        else {
            break;
        };
        match (key.trim().to_ascii_lowercase().as_str(), value.trim()) {
            ("escape", "`") => return Ok('`'),
            ("escape", "\\") => return Ok('\\'),
            ("escape", other) => {
                return Err(DockerfileError::new(
                    at + 1,
                    format!("invalid escape `{other}`: must be ` or \\"),
                ));
            }
            ("syntax" | "check", _) => {}
            _ => break,
        }
    }
    Ok('\\')
}

/// Reads the here-documents that a line names from the lines after it. Only `RUN`, `COPY` and `ADD` have any.
fn here_docs<'a>(
    text: &str,
    number: usize,
    escape: char,
    rest: &mut Peekable<impl Iterator<Item = (usize, &'a str)>>,
) -> Result<Vec<HereDoc>, DockerfileError> {
    let mut name = text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    if name == "ONBUILD" {
        name = text.split_whitespace().nth(1).unwrap_or_default().to_ascii_uppercase();
    }
    if !matches!(name.as_str(), "RUN" | "COPY" | "ADD") {
        return Ok(Vec::new());
    }
    let mut all = Vec::new();
    let (words, mut opened, mut closed) = (words::split(text, escape), 0, 0);
    for (at, word) in words.iter().enumerate() {
        // A shell accepts a space before the name, except within `$((…))`, where it calculates.
        let is_apart = name == "RUN" && opened <= closed && (word.ends_with("<<") || word.ends_with("<<-"));
        let next = words.get(at + 1).filter(|_| is_apart);
        let doc = next.map_or_else(|| named(word), |next| named(&format!("{word}{next}")));
        opened += word.matches("((").count();
        closed += word.matches("))").count();
        let Some(mut doc) = doc else { continue };
        loop {
            let Some((_, line)) = rest.next() else {
                let why =
                    format!("unterminated here-document: a line containing only {} is missing", doc.name);
                return Err(DockerfileError::new(number, why));
            };
            let line = if doc.strips_tabs { line.trim_start_matches('\t') } else { line };
            if line == doc.name {
                break;
            }
            doc.content.push_str(line);
            doc.content.push('\n');
        }
        all.push(doc);
    }
    Ok(all)
}

/// Parses the start of a here-document: `<<EOF`, `<<-EOF`, `<<"EOF"`, `3<<EOF`.
pub(super) fn named(word: &str) -> Option<HereDoc> {
    let rest = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    let (strips_tabs, rest) = rest.strip_prefix('-').map_or((false, rest), |rest| (true, rest));
    let name = rest.replace(['"', '\''], "");
    let is_name = !name.is_empty() && !name.contains(['<', '$', '`', '(', ')']);
    is_name.then(|| HereDoc { expands: name == rest, name, strips_tabs, content: String::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<String> {
        read(text).unwrap().lines.into_iter().map(|line| line.text).collect()
    }

    #[test]
    fn lines_are_joined_and_comments_left_out() {
        let text = "# syntax=docker/dockerfile:1\r\nfrom a\r\n\r\n  RUN x && \\\r\n # why\r\n\r\n    y \\  \r\n  z\r\nCMD b\\\\\nUSER c\\";
        assert_eq!(texts(text), ["from a", "RUN x &&     y   z", "CMD b\\\\", "USER c"]);
        assert_eq!(texts("#escape=`\nFROM a\nCOPY c:\\ x `\n y"), ["FROM a", "COPY c:\\ x  y"]);
        assert!(read("# escape=x\nFROM a").err().unwrap().why.contains("escape"));
    }

    #[test]
    fn here_documents_belong_to_their_line() {
        let text = "RUN cat <<'A' > /x && cat <<-B\n$a\nA\n\tin\n\tB\nRUN cat << C && echo $(( 1 << 3 ))\nin c\nC\nRUN echo $((1<<3)) 'x <<EOF'\nENV a=<<b";
        let lines = read(text).unwrap().lines;
        assert_eq!(lines.len(), 4);
        assert_eq!((lines[1].here_docs.len(), lines[1].here_docs[0].content.as_str()), (1, "in c\n"));
        let docs: Vec<_> =
            lines[0].here_docs.iter().map(|d| (d.name.as_str(), d.content.as_str(), d.expands)).collect();
        assert_eq!(docs, [("A", "$a\n", false), ("B", "in\n", true)]);
        assert!(lines[2].here_docs.is_empty() && lines[3].here_docs.is_empty());
        let error = read("FROM a\nRUN <<EOF\nx").err().unwrap();
        assert_eq!((error.line, error.why.contains("only EOF is missing")), (2, true));
    }

    #[test]
    fn a_carriage_return_alone_is_named_unless_it_is_part_of_a_command() {
        assert!(read("# a\rFROM b\r").is_err_and(|e| e.why.contains("carriage return")));
        assert!(read("FROM b\nRUN tr -d '\r'").is_ok_and(|read| read.lines.len() == 2));
    }
}
