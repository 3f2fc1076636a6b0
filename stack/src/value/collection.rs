//! Lists, and mappings with arbitrary names as keys.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::object::merge_maps;
use super::{Context, Key, Value};
use crate::extension::Extension;
use crate::node::{Kind, Map, Node};

impl<T: Value> Value for Option<T> {
    const KEYS: &'static [Key] = T::KEYS;
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        T::normalize(node, context);
    }
    fn merge(base: &mut Node, over: Node) {
        T::merge(base, over);
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        T::read(node, context).map(Some)
    }
    fn write(&self) -> Option<Node> {
        self.as_ref().and_then(T::write)
    }
}

impl<T: Value> Value for Vec<T> {
    const KEYS: &'static [Key] = T::KEYS;
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        if node.is_null() {
            node.kind = Kind::List(Vec::new());
        }
        let Kind::List(items) = &mut node.kind else {
            return context.refuse(node, "a list (lines that start with `- `)");
        };
        for item in std::mem::take(items) {
            let own = if context.is_kept(&item) { vec![item] } else { T::items(item, context) };
            items.extend(own);
        }
        for item in items {
            if !context.is_kept(item) {
                T::normalize(item, context);
            }
        }
    }
    /// Appends new items, and merges items with the same identity.
    fn merge(base: &mut Node, over: Node) {
        let (Kind::List(own), Kind::List(other)) = (&mut base.kind, over.kind.clone()) else {
            *base = over;
            return;
        };
        T::replace(own, &other);
        let known = own.iter().enumerate().filter_map(|(at, item)| Some((T::identity(item)?, at)));
        let known: BTreeMap<String, usize> = known.collect();
        for item in other {
            match T::identity(&item).and_then(|identity| known.get(&identity)) {
                Some(at) => T::merge(&mut own[*at], item),
                None => own.push(item),
            }
        }
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        let Kind::List(items) = &node.kind else { return None };
        Some(items.iter().filter_map(|item| T::read(item, context)).collect())
    }
    fn write(&self) -> Option<Node> {
        let items: Vec<Node> = self.iter().filter_map(T::write).collect();
        (!items.is_empty()).then(|| Node::list(Default::default(), items))
    }
}

/// A list that may also be written as a single value.
#[derive(Debug, Clone)]
pub struct OneOrMore<T>(pub Vec<T>);

impl<T> Default for OneOrMore<T> {
    fn default() -> Self {
        OneOrMore(Vec::new())
    }
}

impl<T> Deref for OneOrMore<T> {
    type Target = Vec<T>;
    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T: Value> Value for OneOrMore<T> {
    const KEYS: &'static [Key] = T::KEYS;
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        if matches!(node.kind, Kind::Scalar { .. } | Kind::Map(_)) && !node.is_null() {
            let only = Node::new(node.at, std::mem::take(&mut node.kind));
            node.kind = Kind::List(vec![only]);
        }
        Vec::<T>::normalize(node, context);
    }
    fn merge(base: &mut Node, over: Node) {
        <Vec<T> as Value>::merge(base, over);
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        Vec::read(node, context).map(OneOrMore)
    }
    fn write(&self) -> Option<Node> {
        self.0.write()
    }
}

/// Mapping with names as keys.
impl<T: Value> Value for BTreeMap<String, T> {
    const KEYS: &'static [Key] = T::KEYS;
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        if node.is_null() {
            node.kind = Kind::default();
        }
        let Kind::Map(map) = &mut node.kind else { return context.refuse(node, "a mapping (`name: value`)") };
        for (name, entry) in map {
            context.below(name, |context| T::normalize(&mut entry.value, context));
        }
    }
    fn merge(base: &mut Node, over: Node) {
        merge_maps(base, over, |_| Some(T::merge));
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        let read = |(name, entry): (&String, &crate::node::Entry)| {
            let value = context.below(name, |context| T::read(&entry.value, context));
            Some((name.clone(), value?))
        };
        Some(node.as_map()?.iter().filter_map(read).collect())
    }
    fn write(&self) -> Option<Node> {
        let entries = self.iter().filter_map(|(name, value)| Some((name, value.write()?)));
        (!self.is_empty()).then(|| Node::map(Default::default(), entries))
    }
}

/// A mapping that may also be written as a list of its keys.
#[derive(Debug, Clone)]
pub struct Named<T>(pub BTreeMap<String, T>);

impl<T> Default for Named<T> {
    fn default() -> Self {
        Named(BTreeMap::new())
    }
}

impl<T> Deref for Named<T> {
    type Target = BTreeMap<String, T>;
    fn deref(&self) -> &BTreeMap<String, T> {
        &self.0
    }
}

impl<T: Value> Value for Named<T> {
    const KEYS: &'static [Key] = T::KEYS;
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        if let Kind::List(items) = &node.kind {
            let mut names = Vec::new();
            for item in items {
                match item.as_text() {
                    Some(name) if !name.is_empty() => names.push((name, Node::new(item.at, Kind::default()))),
                    _ => context.error(item.at, format!("expected a name, found {}", item.describe())),
                }
            }
            *node = Node { tag: node.tag, ..Node::map(node.at, names) };
        }
        BTreeMap::<String, T>::normalize(node, context);
    }
    fn merge(base: &mut Node, over: Node) {
        <BTreeMap<String, T> as Value>::merge(base, over);
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        BTreeMap::read(node, context).map(Named)
    }
    fn write(&self) -> Option<Node> {
        self.0.write()
    }
}

/// Any value, unchanged.
#[derive(Debug, Clone, Default)]
pub struct Any(Node);

impl Value for Any {
    fn read(node: &Node, _context: &mut Context<'_>) -> Option<Self> {
        Some(Any(node.clone()))
    }
    fn write(&self) -> Option<Node> {
        Some(self.0.clone())
    }
}

/// Extension keys (`x-…`) of a mapping.
#[derive(Debug, Clone, Default)]
pub struct Extensions(BTreeMap<String, Node>);

impl Extensions {
    pub(crate) fn of(map: &Map) -> Self {
        let own = map.iter().filter(|(name, _)| name.starts_with("x-"));
        Extensions(own.map(|(name, entry)| (name.clone(), entry.value.clone())).collect())
    }
    pub(crate) fn write_into(&self, node: &mut Node) {
        for (name, value) in &self.0 {
            node.insert(name, value.clone());
        }
    }
    /// Returns the value of a key.
    pub(crate) fn node(&self, key: Extension) -> Option<&Node> {
        self.0.get(key.name())
    }
    /// True if a key has the value `true`. Reports a value of another type.
    pub(crate) fn is_on(&self, key: Extension, context: &mut Context<'_>) -> bool {
        self.node(key).and_then(|node| context.below(key.name(), |context| bool::read(node, context)))
            == Some(true)
    }
    /// Returns the text of a key, if it has a single value.
    pub(crate) fn text(&self, key: Extension) -> Option<&str> {
        self.node(key)?.as_text()
    }
    /// Returns the texts of a key that has one value or a list of them; `None` for an item that is no text.
    pub(crate) fn texts(&self, key: Extension) -> Vec<Option<&str>> {
        match self.node(key) {
            None => Vec::new(),
            // `x-domains:` without a value is none, as with Compose's own keys.
            Some(node) if node.is_null() => Vec::new(),
            Some(node) => match &node.kind {
                Kind::List(items) => items.iter().map(Node::as_text).collect(),
                _ => vec![node.as_text()],
            },
        }
    }
}
