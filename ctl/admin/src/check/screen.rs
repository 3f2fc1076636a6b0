//! Prints findings for a terminal that is too narrow for the table: texts are wrapped, and each remedy has its own lines.

use swarm_ctl_base::output::harmless;

use super::finding::Finding;

/// Least width of the column with the texts. In a narrower terminal, they begin below the other columns.
const LEAST: usize = 30;
const GAP: usize = 2;

pub(super) fn render(findings: &[Finding], width: usize) -> String {
    let check_width =
        findings.iter().map(|finding| finding.check.len()).fold("CHECK".len(), usize::max) + GAP;
    let columns = check_width + "unknown".len() + GAP;
    let indent = if width >= columns + LEAST { columns } else { GAP };
    let mut out = String::new();
    let mut add = |check: &str, result: &str, texts: &[String]| {
        let mut start = format!("{check:<check_width$}{result}");
        if indent < columns {
            out.push_str(&(std::mem::take(&mut start) + "\n"));
        }
        for line in texts.iter().flat_map(|text| wrap(&harmless(text), width.saturating_sub(indent).max(1))) {
            out.push_str(format!("{:<indent$}{line}", std::mem::take(&mut start)).trim_end());
            out.push('\n');
        }
    };
    add("CHECK", "RESULT", &["FOUND".to_owned()]);
    for Finding { check, result, node, found, remedy } in findings {
        let mut texts = vec![if node.is_empty() { found.clone() } else { format!("{node}: {found}") }];
        texts.extend((!remedy.is_empty()).then(|| format!("Remedy: {remedy}")));
        add(check, result.names().1, &texts);
    }
    out
}

/// Splits a text into at least one line of at most `width` characters, between words where possible.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let (mut lines, mut line) = (Vec::new(), String::new());
    for word in text.split_whitespace() {
        for part in word.chars().collect::<Vec<_>>().chunks(width) {
            if !line.is_empty() && line.chars().count() + 1 + part.len() > width {
                lines.push(std::mem::take(&mut line));
            }
            line.extend((!line.is_empty()).then_some(' '));
            line.extend(part);
        }
    }
    lines.push(line);
    lines
}
