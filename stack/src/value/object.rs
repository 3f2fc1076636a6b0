//! Mappings with known keys.

use super::{Context, Key, Support, Value};
use crate::extension::{self, Extension};
use crate::model::Project;
use crate::node::{Entry, Kind, Map, Node, quoted};

/// Declares a mapping: a struct, with the type and the effect in a cluster for each key.
///
/// `with { … }` contains functions that replace the defaults of [`Value`]; `long` is called first and expands short
/// forms.
macro_rules! object {
    (
        $(#[$about:meta])*
        $name:ident {
            $($(#[$doc:meta])* $field:ident $(as $key:literal)?: $ty:ty = $support:expr;)*
        }
        $(with { $($own:tt)* })?
    ) => {
        $(#[$about])*
        #[derive(Debug, Clone, Default)]
        pub struct $name {
            /// Position in the file.
            pub at: $crate::message::Position,
            $($(#[$doc])* pub $field: $ty,)*
            /// Extension keys (`x-…`).
            pub extensions: $crate::value::collection::Extensions,
        }

        impl $crate::value::Value for $name {
            const KEYS: &'static [$crate::value::Key] = &[
                $($crate::value::Key::of::<$ty>($crate::value::object::key!($field $($key)?), $support),)*
            ];
            fn normalize(node: &mut $crate::node::Node, context: &mut $crate::value::Context<'_>) {
                <Self as $crate::value::object::Long>::long(node, context);
                $crate::value::object::normalize(node, Self::KEYS, context);
            }
            fn merge(base: &mut $crate::node::Node, over: $crate::node::Node) {
                $crate::value::object::merge(base, over, Self::KEYS);
            }
            fn read(node: &$crate::node::Node, context: &mut $crate::value::Context<'_>) -> Option<Self> {
                let map = node.as_map()?;
                Some(Self {
                    at: node.at,
                    $($field: $crate::value::object::field(
                        map, $crate::value::object::key!($field $($key)?), context,
                    ),)*
                    extensions: $crate::value::collection::Extensions::of(map),
                })
            }
            fn write(&self) -> Option<$crate::node::Node> {
                let mut node = $crate::node::Node::new(self.at, $crate::node::Kind::default());
                $(if let Some(value) = $crate::value::Value::write(&self.$field) {
                    node.insert($crate::value::object::key!($field $($key)?), value);
                })*
                self.extensions.write_into(&mut node);
                Some(node)
            }
            fn identity(node: &$crate::node::Node) -> Option<String> {
                <Self as $crate::value::object::Long>::same_item(node)
            }
            fn replace(own: &mut Vec<$crate::node::Node>, later: &[$crate::node::Node]) {
                <Self as $crate::value::object::Long>::replace(own, later);
            }
            fn items(
                node: $crate::node::Node,
                context: &mut $crate::value::Context<'_>,
            ) -> Vec<$crate::node::Node> {
                <Self as $crate::value::object::Long>::several(node, context)
            }
        }

        impl $crate::value::object::Long for $name { $($($own)*)? }
    };
}
pub(crate) use object;

/// Returns the key of a field: its name, unless the declaration contains another one.
macro_rules! key {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $key:literal) => {
        $key
    };
}
pub(crate) use key;

/// Functions of [`Value`] that some objects override.
pub(crate) trait Long {
    /// Expands a short form.
    fn long(_node: &mut Node, _context: &mut Context<'_>) {}
    /// See [`Value::identity`].
    fn same_item(_node: &Node) -> Option<String> {
        None
    }
    /// See [`Value::replace`].
    fn replace(_own: &mut Vec<Node>, _later: &[Node]) {}
    /// See [`Value::items`].
    fn several(node: Node, _context: &mut Context<'_>) -> Vec<Node> {
        vec![node]
    }
}

pub(crate) fn normalize(node: &mut Node, keys: &[Key], context: &mut Context<'_>) {
    if node.is_null() {
        node.kind = Kind::default();
    }
    let Kind::Map(map) = &mut node.kind else { return context.refuse(node, "a mapping") };
    for (name, entry) in map {
        if name.starts_with("x-") {
            extension::check(name, entry, context);
            continue;
        }
        let Some(key) = keys.iter().find(|key| key.name == name) else {
            let text = unknown(name, keys, &context.path);
            context.error(entry.at, text);
            entry.value.kind = Kind::Invalid;
            continue;
        };
        let text = |instead: &str| format!("`{name}` has no effect in a cluster: {instead}");
        let is_silent = context.is_local || entry.value.tag == crate::node::Tag::Reset;
        match key.support {
            Support::Ignored(instead) if !is_silent => context.warning(entry.at, text(instead)),
            Support::Unneeded(instead) if !is_silent => context.minor_warning(entry.at, text(instead)),
            _ => {}
        }
        if !context.is_kept(&entry.value) {
            context.below(name, |context| (key.normalize)(&mut entry.value, context));
        }
    }
}

/// Returns the error message for an unknown key.
fn unknown(name: &str, keys: &[Key], path: &[String]) -> String {
    let near =
        || nearest(name, keys.iter().map(|key| key.name).chain(Extension::names_at(path))).map(str::to_owned);
    // From the top of its section, such as a service.
    let elsewhere = || {
        let section = Project::KEYS.iter().find(|key| Some(key.name) == path.first().map(String::as_str))?;
        place_of(name, section.keys)
            .map(|place| format!("{}.{}.{place}", section.name, path.get(1).map_or("NAME", String::as_str)))
    };
    match place_of(name, keys).or_else(near).or_else(elsewhere) {
        Some(near) => format!("unknown key {}: did you mean `{near}`?", quoted(name)),
        None => {
            format!("unknown key {}: remove it, or call it `x-…` if it is for another program", quoted(name))
        }
    }
}

/// Returns the shortest path to a key with this name, such as `deploy.replicas`. Keys that have an effect are preferred.
fn place_of(name: &str, keys: &[Key]) -> Option<String> {
    if keys.iter().any(|key| key.name == name) {
        return Some(name.to_owned());
    }
    let below = keys.iter().filter_map(|key| Some((key, place_of(name, key.keys)?)));
    let rank =
        |(key, rest): &(&Key, String)| (!matches!(key.support, Support::Used(_)), rest.matches('.').count());
    below.min_by_key(rank).map(|(key, rest)| format!("{}.{rest}", key.name))
}

/// Returns the name with the smallest edit distance, if that is small enough for a typing error.
pub(crate) fn nearest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wanted = plain(name).len();
    let (far, known) = names.map(|known| (edits(name, known), known)).min()?;
    (far <= wanted / 4 + usize::from(wanted > 2)).then_some(known)
}

/// Returns the edit distance of two names, regardless of letter case, hyphens and underscores.
pub(crate) fn edits(a: &str, b: &str) -> usize {
    const LONGEST: usize = 40;
    match [a, b].map(plain) {
        [a, b] if a.len().max(b.len()) <= LONGEST => strsim::osa_distance(&a, &b),
        _ => usize::MAX,
    }
}

fn plain(name: &str) -> String {
    name.to_ascii_lowercase().replace(['-', '_', ' '], "")
}

/// Merges a mapping over another one, key by key.
pub(crate) fn merge(base: &mut Node, over: Node, keys: &[Key]) {
    merge_maps(base, over, |name| match keys.iter().find(|key| key.name == name) {
        Some(key) => Some(key.merge),
        None => extension::merge_of(name),
    });
}

/// Merges a mapping over another one. `how` returns the merge function for a key; without one, the value is replaced.
pub(crate) fn merge_maps(base: &mut Node, over: Node, how: impl Fn(&str) -> Option<fn(&mut Node, Node)>) {
    match (&mut base.kind, over.kind) {
        (Kind::Map(own), Kind::Map(other)) => {
            for (name, entry) in other {
                match own.get_mut(&name) {
                    Some(Entry { value, .. }) => merge_tagged(value, entry.value, how(&name)),
                    None => {
                        own.insert(name, entry);
                    }
                }
            }
        }
        (_, kind) => *base = Node { kind, ..over },
    }
}

/// Merges two values, unless a tag demands a replacement. The tag is kept for the merge with earlier files.
pub(crate) fn merge_tagged(base: &mut Node, over: Node, merge: Option<fn(&mut Node, Node)>) {
    use crate::node::Tag;
    match (base.tag, over.tag, merge) {
        (_, Tag::Reset | Tag::Override, _) => *base = over,
        (Tag::Reset, Tag::None, _) => *base = Node { tag: Tag::Override, ..over },
        (_, Tag::None, Some(merge)) => {
            let tag = base.tag;
            merge(base, over);
            base.tag = tag;
        }
        (_, Tag::None, None) => *base = over,
    }
}

/// Returns the typed value of a key, or the default if it is missing.
pub(crate) fn field<T: Value + Default>(map: &Map, name: &str, context: &mut Context<'_>) -> T {
    let Some(entry) = map.get(name) else { return T::default() };
    context.below(name, |context| T::read(&entry.value, context)).unwrap_or_default()
}
