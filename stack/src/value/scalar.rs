//! Scalar values: texts, booleans, numbers, and numbers with units.

use std::time::Duration;

use swarm_types::text::duration::{self, Units};
use swarm_types::text::{AmountError, decimal, size};

use super::{Context, Value};
use crate::node::{Node, quoted};

/// Returns the text of a scalar. Reports an error if it has no value.
pub(crate) fn text<'a>(node: &'a Node, context: &mut Context<'_>) -> Option<&'a str> {
    match node.as_text() {
        _ if node.is_invalid() => None,
        Some(_) if node.is_null() => {
            context.error(node.at, "has no value: set one, or remove the key");
            None
        }
        Some(text) => Some(text),
        None => {
            context.error(node.at, format!("expected a single value, found {}", node.describe()));
            None
        }
    }
}

/// Parses a scalar with a function. `what` describes valid values in the error message.
pub(crate) fn parse<T>(
    node: &Node,
    context: &mut Context<'_>,
    what: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    let text = text(node, context)?;
    let value = parse(text.trim());
    if value.is_none() {
        context.error(node.at, format!("{} is not {what}", quoted(text)));
    }
    value
}

impl Value for String {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        text(node, context).map(str::to_owned)
    }
    fn write(&self) -> Option<Node> {
        Some(Node::text(Default::default(), self))
    }
    fn identity(node: &Node) -> Option<String> {
        node.as_text().map(str::to_owned)
    }
}

impl Value for bool {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        parse(node, context, "true or false", |text| match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "y" | "t" | "1" => Some(true),
            "false" | "no" | "off" | "n" | "f" | "0" => Some(false),
            _ => None,
        })
    }
    fn write(&self) -> Option<Node> {
        self.then(|| Node::literal(Default::default(), true))
    }
}

/// A boolean with a default other than `false`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flag(pub bool);

impl Value for Flag {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        bool::read(node, context).map(Flag)
    }
    fn write(&self) -> Option<Node> {
        Some(Node::literal(Default::default(), self.0))
    }
}

macro_rules! integer {
    ($($ty:ty: $what:literal),*) => {$(
        impl Value for $ty {
            fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
                parse(node, context, $what, |text| integer(text)?.try_into().ok())
            }
            fn write(&self) -> Option<Node> {
                Some(Node::literal(Default::default(), self))
            }
        }
    )*};
}
integer!(
    u64: "a non-negative integer",
    i64: "a whole number",
    u16: "an integer from 0 to 65535"
);

/// Parses decimal digits, which may be grouped with `_`. Rejects leading zeros, which the versions of YAML interpret
/// differently.
fn integer(text: &str) -> Option<i128> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text).replace('_', "");
    let octal = digits.len() > 1 && digits.starts_with('0');
    let number: i128 =
        (!octal && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok())??;
    Some(if text.starts_with('-') { -number } else { number })
}

/// Parses a number with a function of `swarm_types::text`. `what` describes valid values in the error message.
fn amount<T>(
    node: &Node,
    context: &mut Context<'_>,
    what: &str,
    parse: impl FnOnce(&str) -> Result<T, AmountError>,
) -> Option<T> {
    let text = text(node, context)?;
    let problem = match parse(text) {
        Ok(value) => return Some(value),
        Err(AmountError::Format) => format!("is not {what}"),
        Err(why) => why.to_string(),
    };
    context.error(node.at, format!("{} {problem}", quoted(text)));
    None
}

macro_rules! unit {
    ($($(#[$doc:meta])* $name:ident($ty:ty), $what:literal, $parse:expr, $print:expr;)*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
        pub struct $name(pub $ty);

        impl Value for $name {
            fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
                amount(node, context, $what, $parse).map($name)
            }
            fn write(&self) -> Option<Node> {
                Some($print(self.0))
            }
        }
    )*};
}
unit! {
    /// Number of CPUs, in billionths.
    Cpus(u64), "a number of CPUs, such as 0.5 or 2", decimal::cpus,
        |n| Node::text(Default::default(), decimal::format(n, 9));
    /// Ratio from 0 to 1, in thousandths.
    Ratio(u64), "a ratio from 0 to 1, such as 0.25", |text| decimal::permille(text).map(u64::from),
        |n| Node::literal(Default::default(), decimal::format(n, 3));
    /// Size in bytes.
    Bytes(u64), "a size, such as 64k, 512m or 1.5g", size::parse, |n: u64| Node::text(Default::default(), n.to_string());
    /// Duration.
    Time(Duration), "a duration with its unit, such as 10s, 1m30s or 500ms", time,
        |time| Node::text(Default::default(), duration::format(time));
    /// Permissions of a file.
    Permissions(u32), "the octal permissions of a file, such as 0444",
        |text| permissions(text.trim()).ok_or(AmountError::Format),
        |mode| Node::literal(Default::default(), format!("0{mode:o}"));
}

/// Parses a duration, which may have days and weeks. Rounds it up to whole milliseconds.
pub(crate) fn time(text: &str) -> Result<Duration, AmountError> {
    duration::parse(text, Units::Compose).map(duration::whole_millis)
}

/// Common permissions that could also be decimal numbers, because the leading zero is missing.
const USUAL: [&str; 18] = [
    "400", "440", "444", "500", "550", "555", "600", "640", "644", "660", "664", "666", "700", "750", "755",
    "770", "775", "777",
];

/// Parses permissions. `0444` and `0o444` are octal; 292 is the same in decimal. 444 is rejected: the author means
/// octal, YAML reads decimal.
fn permissions(text: &str) -> Option<u32> {
    let mode = match text.strip_prefix("0o").or_else(|| text.strip_prefix('0')) {
        Some("") => 0,
        Some(digits) => u32::from_str_radix(digits, 8).ok()?,
        None if USUAL.contains(&text) => return None,
        None => text.parse().ok()?,
    };
    (mode <= 0o7777).then_some(mode)
}

/// Declares an enum for a key with a fixed set of words.
macro_rules! words {
    ($($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal $(| $other:literal)*,)* })*) => {$(
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$doc])* $variant,)* }

        impl $name {
            /// Returns the word used in files.
            pub fn as_str(self) -> &'static str {
                match self { $($name::$variant => $word,)* }
            }
        }

        impl $crate::value::Value for $name {
            fn read(node: &$crate::node::Node, context: &mut $crate::value::Context<'_>) -> Option<Self> {
                let what = concat!("one of", $(" `", $word, "`",)*);
                $crate::value::scalar::parse(node, context, what, |text| match text {
                    $($word $(| $other)* => Some($name::$variant),)*
                    _ => None,
                })
            }
            fn write(&self) -> Option<$crate::node::Node> {
                Some($crate::node::Node::text(Default::default(), self.as_str()))
            }
        }
    )*};
}
pub(crate) use words;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_and_permissions() {
        for (text, number) in
            [("1_000", Some(1000)), ("-1", Some(-1)), ("010", None), ("0", Some(0)), ("", None)]
        {
            assert_eq!(integer(text), number, "{text}");
        }
        for (text, mode) in [
            ("0444", Some(0o444)),
            ("0o7", Some(7)),
            ("444", None),
            ("365", Some(0o555)),
            ("292", Some(0o444)),
            ("0", Some(0)),
            ("0999", None),
        ] {
            assert_eq!(permissions(text), mode, "{text}");
        }
    }
}
