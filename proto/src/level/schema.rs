//! The stored messages with the rows of their fields. `cargo xtask gen` writes their layout to `gen/stored.txt`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::table::{Kind, Row, TABLE};
use super::wire;

/// A line for each field, `MESSAGE NUMBER NAME one|many TYPE`, and for each value, `ENUM NUMBER NAME value -`.
const LAYOUT: &str = include_str!("../gen/stored.txt");

/// The fields of a message, or the values of an enum, by number.
#[derive(Default)]
pub(super) struct Type(BTreeMap<u32, Field>);

pub(super) struct Field {
    pub(super) is_repeated: bool,
    /// Index of its message or enum in [`Schema::types`].
    inner: Option<usize>,
    rows: Vec<&'static Row>,
}

struct Schema {
    indexes: BTreeMap<&'static str, usize>,
    types: Vec<Type>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let lines: Vec<Vec<&str>> = LAYOUT.lines().map(|line| line.split(' ').collect()).collect();
    let mut indexes = BTreeMap::new();
    for line in &lines {
        let next = indexes.len();
        indexes.entry(line[0]).or_insert(next);
    }
    let mut types: Vec<Type> = indexes.keys().map(|_| Type::default()).collect();
    for line in &lines {
        let name = format!("{}.{}", line[0], line[2]);
        let field = Field {
            is_repeated: line[3] == "many",
            inner: indexes.get(line[4]).copied(),
            rows: TABLE.iter().filter(|row| row.name == name).collect(),
        };
        types[indexes[line[0]]].0.insert(line[1].parse().expect("the generator writes numbers"), field);
    }
    Schema { indexes, types }
});

pub(super) fn message(name: &str) -> &'static Type {
    &SCHEMA.types[SCHEMA.indexes[name]]
}

impl Type {
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        self.0.get(&number)
    }

    /// Calls `found` for each setting that an encoded message of this type uses, at any depth.
    pub(super) fn settings(&self, bytes: &[u8], found: &mut dyn FnMut(&'static Row)) {
        for value in wire::fields(bytes) {
            let Some(field) = self.field(value.number) else { continue };
            field.settings(bytes, value).for_each(&mut *found);
            if let Some(inner) = field.message(value).filter(|_| !field.is_harmless()) {
                inner.settings(value.content, found);
            }
        }
    }
}

impl Field {
    /// Returns the level that added the field.
    pub(super) fn level(&self) -> u32 {
        self.rows.iter().find(|row| !row.is_value).map_or(0, |row| row.level)
    }

    /// True if neither the field nor its content is a setting.
    pub(super) fn is_harmless(&self) -> bool {
        self.rows.iter().any(|row| row.kind == Kind::Harmless)
    }

    /// Returns the type of `value` if it is a message.
    pub(super) fn message(&self, value: wire::Field<'_>) -> Option<&'static Type> {
        self.inner.filter(|_| value.varint.is_none()).map(|index| &SCHEMA.types[index])
    }

    /// Returns the settings that `value` itself uses. `parent` is the message that has it.
    pub(super) fn settings(
        &self,
        parent: &[u8],
        value: wire::Field<'_>,
    ) -> impl Iterator<Item = &'static Row> {
        let of_enum = self
            .inner
            .zip(value.varint)
            .and_then(|(index, number)| SCHEMA.types[index].field(u32::try_from(number).ok()?));
        let rows = self.rows.iter().chain(of_enum.into_iter().flat_map(|choice| &choice.rows)).copied();
        let is_set = value.varint != Some(0);
        rows.filter(move |row| row.kind != Kind::Harmless && row.when.map_or(is_set, |when| when(parent)))
    }
}
