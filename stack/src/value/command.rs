//! Commands: a list of words, or a text that is split by the rules of a shell.

use std::ops::Deref;

use swarm_types::text::words::{WordsError, split};

use super::{Context, Value};
use crate::node::{Kind, Node};

/// Words of a command. An empty list is a command without words, and does not stand for the image's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Command(pub Vec<String>);

impl Deref for Command {
    type Target = Vec<String>;
    fn deref(&self) -> &Vec<String> {
        &self.0
    }
}

impl Value for Command {
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        match &node.kind {
            Kind::Scalar { .. } if node.is_null() => {}
            Kind::Scalar { text, .. } => match split(text) {
                Ok(words) => {
                    if let Some(word) =
                        words.iter().find(|word| ["&&", "||", "|", ">", "<", ";"].contains(&word.as_str()))
                    {
                        let text = format!(
                            "this command is not run by a shell, so `{word}` is passed as a literal \
                             argument: use sh -c \"…\""
                        );
                        context.warning(node.at, text);
                    }
                    let words = words.into_iter().map(|word| Node::text(node.at, word)).collect();
                    node.kind = Kind::List(words);
                }
                Err(why) => {
                    let text = match why {
                        WordsError::OpenQuote => "a quote in this command is not closed: close it",
                        WordsError::Backslash => "this command ends in a backslash: remove it or write two",
                    };
                    context.error(node.at, format!("{text}, or use a list of arguments"));
                    node.kind = Kind::Invalid;
                }
            },
            Kind::List(_) | Kind::Invalid => {}
            Kind::Map(_) => context.refuse(node, "a string or a list of arguments"),
        }
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        match &node.kind {
            Kind::List(words) => {
                let word = |word: &Node| match word.is_null() {
                    true => Some(word.as_text()?.to_owned()), // `- null` is the word "null" here
                    false => String::read(word, context),
                };
                Some(Command(words.iter().map(word).collect::<Option<_>>()?))
            }
            _ => None,
        }
    }
    fn write(&self) -> Option<Node> {
        let words = self.0.iter().map(|word| Node::text(Default::default(), word));
        Some(Node::list(Default::default(), words.collect()))
    }
}

/// Test of a health check. A text is run by the container's shell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthTest(pub Vec<String>);

impl Value for HealthTest {
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        match &node.kind {
            Kind::Scalar { text, .. } if !node.is_null() => {
                let words = match text.as_str() {
                    "NONE" => vec![Node::text(node.at, "NONE")],
                    _ => vec![Node::text(node.at, "CMD-SHELL"), Node::text(node.at, text)],
                };
                node.kind = Kind::List(words);
            }
            Kind::List(words) => {
                let first = words.first().and_then(Node::as_text).unwrap_or_default();
                if !["NONE", "CMD", "CMD-SHELL"].contains(&first) {
                    context.error(node.at, "the list must start with `CMD` (a program and its arguments), `CMD-SHELL` (one string) or `NONE`");
                    node.kind = Kind::Invalid;
                }
            }
            _ => context.refuse(node, "a string or a list"),
        }
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        Command::read(node, context).map(|command| HealthTest(command.0))
    }
    fn write(&self) -> Option<Node> {
        Command(self.0.clone()).write()
    }
}
