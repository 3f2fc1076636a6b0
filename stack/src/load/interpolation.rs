//! Replaces the variables in the texts of a tree.

use std::collections::BTreeMap;

use super::unset::Missing;
use crate::interpolate::{Expanded, Lookup, Origin, expand, has_single_dollar};
use crate::message::Position;
use crate::node::{Kind, Node};
use crate::value::Context;
use crate::variable::{self, CriticalPart, Variable};

/// Maximum number of bytes that variables may add to a file.
const MOST_ADDED: usize = 64 << 20;

pub(super) struct Variables<'a> {
    lookup: Lookup<'a>,
    /// Number of bytes added so far.
    added: usize,
    /// Variables that are not set, with the position of the first text and the subject of a message about it.
    pub(super) unset: BTreeMap<String, (Position, String)>,
    pub(super) used: BTreeMap<String, Variable>,
    /// Variables that are not set, with each position, also those in texts that stay as they are.
    pub(super) missing: Vec<Missing>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(lookup: Lookup<'a>) -> Self {
        Variables { lookup, added: 0, unset: BTreeMap::new(), used: BTreeMap::new(), missing: Vec::new() }
    }

    pub(super) fn put(&mut self, node: &mut Node, context: &mut Context<'_>) {
        let at = node.at;
        match &mut node.kind {
            Kind::Scalar { text, plain } if text.contains('$') && self.added < MOST_ADDED => {
                variable::add(text, &mut self.used);
                match self.expand(text, at, context) {
                    Ok(None) => {}
                    Ok(Some(Expanded { text: value, unset })) => {
                        self.added += value.len();
                        (*text, *plain) = (value, false);
                        for name in unset {
                            if self.unset.get(&name).is_none_or(|(first, _)| at < *first) {
                                self.unset.insert(name, (at, context.about()));
                            }
                        }
                    }
                    Err(problems) => {
                        problems.iter().for_each(|problem| context.error(at, problem));
                        node.kind = Kind::Invalid;
                    }
                }
            }
            Kind::Scalar { text, .. } if text.contains('$') => {
                context.error(at, "variables make this file larger than 64 MB: use shorter ones");
            }
            Kind::List(items) => items.iter_mut().for_each(|item| self.put(item, context)),
            Kind::Map(map) => {
                for (name, entry) in map {
                    context.below(name, |context| self.put(&mut entry.value, context));
                }
            }
            Kind::Scalar { .. } | Kind::Invalid => {}
        }
    }

    /// Returns the value of a text; none if it stays as it is.
    fn expand(
        &mut self,
        text: &str,
        at: Position,
        context: &mut Context<'_>,
    ) -> Result<Option<Expanded>, Vec<String>> {
        let origin = if context.is_local { Origin::Local } else { Origin::Stack };
        let expansion = expand(text, self.lookup, origin);
        if let Some(Expanded { unset, .. }) = expansion.as_ref().ok().filter(|all| !all.unset.is_empty()) {
            let critical = CriticalPart::of(&context.path, text)
                .and_then(|(part, text)| Some((part, expand(text, self.lookup, origin).ok()?.unset)));
            for name in unset {
                let part = critical.as_ref().filter(|(_, unset)| unset.contains(name)).map(|(part, _)| *part);
                self.missing.push(Missing { name: name.clone(), at, part });
            }
        }
        if context.path.iter().any(|key| key.starts_with("x-")) {
            return Ok(expansion.ok().filter(|expanded| expanded.unset.is_empty()));
        }
        let expanded = expansion?;
        if origin == Origin::Stack && has_single_dollar(text, self.lookup) {
            context.warning(
                at,
                "a `$` that begins no variable is kept: write `$$`, as `docker stack deploy` requires",
            );
        }
        Ok(Some(expanded))
    }
}
