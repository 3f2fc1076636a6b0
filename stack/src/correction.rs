//! Values that releases up to 0.5.0 have read differently, and the choice of those that stay as they were.
//!
//! Such a value can be the password of a database. Nothing is stored about it: a line keeps its released value as long as something runs
//! with that, which ends when the user changes the line.

use std::collections::{BTreeMap, BTreeSet};

use crate::message::{Message, Position};
use crate::print::json_text;

/// Texts of the settings of services, secrets and configs, by keys that identify them.
pub type Settings = BTreeMap<String, String>;

/// A value that 0.5.0 has read differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Correction {
    pub(crate) at: Position,
    /// The text in the file, which identifies the correction.
    pub(crate) written: String,
    /// Empty too if the variable was not set.
    pub(crate) released: String,
    pub(crate) corrected: String,
}

/// Selection of the texts that keep their released values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Kept {
    #[default]
    None,
    /// These texts, as they are written.
    Only(BTreeSet<String>),
    All,
}

impl Kept {
    pub(crate) fn contains(&self, written: &str) -> bool {
        match self {
            Kept::None => false,
            Kept::Only(texts) => texts.contains(written),
            Kept::All => true,
        }
    }
}

/// The corrections in the files of a stack.
#[derive(Debug, Clone, Default)]
pub struct Corrections {
    pub(crate) kept: Kept,
    pub(crate) found: BTreeMap<Position, Correction>,
    /// Names of the files, indexed by [`Position::file`].
    pub(crate) names: Vec<String>,
}

/// The settings that decide which values are kept.
#[derive(Debug, Clone, Copy)]
pub struct Readings<'a> {
    /// From the files, with [`Kept::None`].
    pub corrected: &'a Settings,
    /// From the files, with [`Kept::All`].
    pub released: &'a Settings,
    pub running: &'a Settings,
}

impl Corrections {
    /// True if the files have values that 0.5.0 reads differently, and none of them is kept.
    pub fn are_applied(&self) -> bool {
        self.kept == Kept::None && !self.found.is_empty()
    }

    /// Returns the texts that have to keep their released values. `self` is from the files with [`Kept::All`], and `read` reads
    /// them with another selection.
    pub fn in_use(&self, readings: Readings<'_>, read: impl FnOnce(&Kept) -> Option<Settings>) -> Kept {
        let Readings { corrected, released, running } = readings;
        let would_change = |key: &&String| {
            running.get(*key) == released.get(*key) && corrected.get(*key) != released.get(*key)
        };
        let keys: Vec<&String> = released.keys().filter(would_change).collect();
        if keys.is_empty() {
            return Kept::None;
        }
        let is_cause = |correction: &&Correction| {
            keys.iter().any(|key| {
                has_part(released.get(*key), &correction.released)
                    && has_part(corrected.get(*key), &correction.corrected)
            })
        };
        let kept = Kept::Only(self.found.values().filter(is_cause).map(|one| one.written.clone()).collect());
        // A value is not found in a setting that has converted it, as a command does with its quotes.
        let is_enough = |settings: Settings| keys.iter().all(|key| settings.get(*key) == released.get(*key));
        if read(&kept).is_some_and(is_enough) { kept } else { Kept::All }
    }

    /// Returns a warning for each line that has kept its released value. They do not show the values.
    pub fn warnings(&self) -> Vec<Message> {
        let warning = |correction: &Correction| {
            Message {
            at: correction.at,
            file: self.names.get(usize::from(correction.at.file)).cloned().unwrap_or_default(),
            text: "this line keeps the value that swarmctl 0.5.0 has read, although Docker Compose reads another: write the \
                   value that you want without escapes, in an env file between single quotes"
                .into(),
            is_minor: false,
        }
        };
        self.found.values().filter(|one| self.kept.contains(&one.written)).map(warning).collect()
    }
}

/// True if a setting contains a value, as it is or with the escapes of a quoted text.
fn has_part(setting: Option<&String>, value: &str) -> bool {
    let mut quoted = String::new();
    json_text(value, &mut quoted);
    let escaped = &quoted[1..quoted.len() - 1];
    setting.is_some_and(|setting| setting.contains(value) || setting.contains(escaped))
}
