//! The tables of `docs/benchmarks.md`, as Markdown.

use std::fmt;

use super::table::Row;

/// Part of the manual's page, with one table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    Deploys,
    Failures,
    Clusters,
    Networks,
    Volumes,
    LargeClusters,
}

impl Section {
    fn title(self) -> &'static str {
        match self {
            Section::Deploys => "Deploys",
            Section::Failures => "Failures",
            Section::Clusters => "Clusters",
            Section::Networks => "Networks",
            Section::Volumes => "Volumes",
            Section::LargeClusters => "Large clusters",
        }
    }
}

/// All results.
#[derive(Default)]
pub(crate) struct Report(std::collections::BTreeMap<Section, Vec<Row>>);

impl Report {
    pub(crate) fn add(&mut self, section: Section, rows: Vec<Row>) {
        self.0.entry(section).or_default().extend(rows);
    }

    pub(crate) fn missed(&self) -> impl Iterator<Item = &Row> {
        self.0.values().flatten().filter(|row| row.is_missed())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (section, rows) in &self.0 {
            let listed: Vec<&Row> = rows.iter().filter(|row| row.is_listed()).collect();
            if listed.is_empty() {
                continue;
            }
            let columns = distinct(listed.iter().filter_map(|row| row.column.as_deref()));
            let head = if columns.is_empty() { vec!["swarmd", "Compared with"] } else { columns.clone() };
            writeln!(f, "## {}\n\n| Measurement | {} |", section.title(), head.join(" | "))?;
            writeln!(f, "|---|{}", "---|".repeat(head.len()))?;
            for name in distinct(listed.iter().map(|row| row.name.as_str())) {
                let same: Vec<&Row> = listed.iter().copied().filter(|row| row.name == name).collect();
                writeln!(f, "| {name} | {} |", cells(&same, &columns).join(" | "))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// Returns the cells of the rows with one name: our figure in each column, or else ours and those of all peers.
fn cells(rows: &[&Row], columns: &[&str]) -> Vec<String> {
    if columns.is_empty() {
        let peers: Vec<String> = rows.iter().filter_map(|row| row.peer_text()).collect();
        return vec![rows[0].ours_text(), peers.join(", ")];
    }
    let in_column = |column: &str| rows.iter().find(|row| row.column.as_deref() == Some(column));
    columns.iter().map(|column| in_column(column).map(|row| row.ours_text()).unwrap_or_default()).collect()
}

/// Returns each text once, in the order of their first occurrence.
fn distinct<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut found = Vec::new();
    for text in texts {
        if !found.contains(&text) {
            found.push(text);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::Sample;
    use crate::table::{Peer, Unit};

    #[test]
    fn details_are_listed_only_where_a_peer_is_ahead() {
        let row = |name: &str, unit, peer, theirs| {
            Row::new(name, unit, Sample::of(vec![1.0, 2.0, 3.0])).peer(Peer::Now(peer, Sample::one(theirs)))
        };
        let size = |name: &str, column: &str| Row::new(name, Unit::Count, Sample::one(7.0)).column(column);
        let mut report = Report::default();
        report.add(Section::LargeClusters, vec![size("a", "500"), size("a", "5000"), size("b", "5000")]);
        let rows = vec![
            row("start", Unit::Seconds, "crun", 4.0),
            row("start", Unit::Seconds, "runc", 5.0),
            row("faster", Unit::Seconds, "etcd", 4.0).detail(),
            row("slower", Unit::Seconds, "etcd", 1.0).detail(),
            row("more", Unit::PerSecond, "etcd", 1.0).detail(),
            row("fewer", Unit::PerSecond, "etcd", 4.0).detail(),
            row("internal", Unit::Seconds, "direct", 1.0).diagnostic(),
        ];
        report.add(Section::Deploys, rows);
        let expected = [
            "## Deploys",
            "",
            "| Measurement | swarmd | Compared with |",
            "|---|---|---|",
            "| start | 2.00 s (1.00–3.00) | crun 4.00 s, runc 5.00 s |",
            "| slower | 2.00 s (1.00–3.00) | etcd 1.00 s |",
            "| fewer | 2.00/s (1.00–3.00) | etcd 4.00/s |",
            "",
            "## Large clusters",
            "",
            "| Measurement | 500 | 5000 |",
            "|---|---|---|",
            "| a | 7 | 7 |",
            "| b |  | 7 |",
            "",
        ];
        assert_eq!(Vec::from_iter(report.to_string().lines()), expected);
    }
}
