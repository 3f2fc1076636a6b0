//! Interpolation of variables: `$V ${V} ${V:-d} ${V-d} ${V:?e} ${V?e} ${V:+x} ${V+x}`, nested, and `$$` for a dollar
//! sign.
//!
//! Docker's two clients disagree about braces and dollar signs in a default. A text has the value that `compose` gives it, with two
//! exceptions that have the value of `explaining`: Compose refuses the text, or it is in a stack and `docker_stack` has that value too.

mod compose;
mod docker_stack;
mod explaining;

pub(crate) use explaining::variables;

/// Function that returns the value of a variable.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Maximum nesting of `${A:-${B:-…}}`.
const DEEPEST: usize = 20;

/// Kind of file that has a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// YAML file of `swarmctl stack`.
    Stack,
    /// YAML file of `swarmctl compose`.
    Local,
    /// File with variables.
    EnvFile,
}

/// Result of [`expand`].
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Expanded {
    /// Text with its variables replaced. Those that are not set are replaced by nothing.
    pub(crate) text: String,
    /// Names of the variables that are not set and have no default.
    pub(crate) unset: Vec<String>,
}

/// A text with its variables replaced, or a list of all errors in it.
pub(crate) type Expansion = Result<Expanded, Vec<String>>;

/// Replaces the variables of a text.
pub(crate) fn expand(text: &str, lookup: Lookup<'_>, origin: Origin) -> Expansion {
    if origin == Origin::Stack
        && let Ok(expanded) = explaining::expand(text, lookup)
        && docker_stack::expand(text, lookup).as_ref() == Some(&expanded.text)
    {
        return Ok(expanded);
    }
    if let Some(expanded) = compose::expand(text, lookup) {
        return Ok(expanded);
    }
    let explained = match origin {
        Origin::Local => explaining::expand_locally(text, lookup),
        Origin::Stack | Origin::EnvFile => explaining::expand(text, lookup),
    };
    // A single `$` is named only if nothing else is wrong.
    explained.or_else(|problems| explaining::expand_locally(text, lookup).and(Err(problems)))
}

/// True if a text has a `$` that begins no variable, which `docker stack` refuses.
pub(crate) fn has_single_dollar(text: &str, lookup: Lookup<'_>) -> bool {
    let problems = explaining::expand(text, lookup).err().unwrap_or_default();
    problems.iter().any(|problem| problem == explaining::LONE_DOLLAR)
}

/// Returns the error message for a variable that is not set.
pub(crate) fn unset(name: &str) -> String {
    format!(
        "the variable {name} is not set: set it in the environment or in .env, or write ${{{name}:-DEFAULT}}"
    )
}

/// Splits a text after the name of a variable with which it begins. The name is empty if there is none.
fn split_name(text: &str) -> (&str, &str) {
    let is_name = |at: usize, c: char| c == '_' || c.is_ascii_alphabetic() || at > 0 && c.is_ascii_digit();
    let end = text.char_indices().find(|(at, c)| !is_name(*at, *c));
    text.split_at(end.map_or(text.len(), |(at, _)| at))
}
