//! Every word of docker-volume-backup has a row in its page, and labels have there the effect that they have in the code.

use std::collections::BTreeMap;

use swarm_types::volume::backup_command::{PREFIX, ignored};

const WORDS: &str = include_str!("docker_volume_backup.txt");
const PAGE: &str = include_str!("../../docs/docker-volume-backup.md");

/// Returns the effect of each word in the first column of a table.
fn rows() -> BTreeMap<String, String> {
    let mut rows = BTreeMap::new();
    for line in PAGE.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        let [words, effect, why] = cells[..] else { panic!("a row has three columns: {line}") };
        assert!(["same", "harmless", "refused"].contains(&effect) && !why.is_empty(), "{line}");
        for word in words.split(", ") {
            let word = word.trim_matches('`').to_owned();
            assert!(rows.insert(word.clone(), effect.to_owned()).is_none(), "{word} has two rows");
        }
    }
    rows
}

#[test]
fn each_word_has_a_row() {
    let mut rows = rows();
    let words: Vec<&str> = WORDS.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(words.len() > 90, "the list is cut");
    for word in words {
        let label = word.strip_prefix(PREFIX);
        let effect = rows.remove(label.unwrap_or(word));
        let effect = effect.unwrap_or_else(|| panic!("docs/docker-volume-backup.md has no row for {word}"));
        if label.is_some() {
            assert_eq!(ignored(word).is_some(), effect == "refused", "{word}");
        }
    }
    assert!(rows.is_empty(), "docker-volume-backup has no such words: {rows:?}");
    assert_eq!(ignored("docker-volume-backup.archive"), Some("there is no such label"));
}
