//! Interpolation of variables: `$V ${V} ${V:-d} ${V-d} ${V:?e} ${V?e} ${V:+x} ${V+x}`, nested, and `$$` for a dollar
//! sign.
//!
//! Docker's two clients disagree about braces and dollar signs in a default. A text has the value that `compose` gives it, with two
//! exceptions that keep `released` values: Compose refuses the text, or it is in a stack and `docker_stack` has that value too.

mod compose;
mod docker_stack;
mod released;

pub(crate) use released::variables;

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
        && let Ok(released) = released::expand(text, lookup)
        && docker_stack::expand(text, lookup).as_ref() == Some(&released.text)
    {
        return Ok(released);
    }
    if let Some(expanded) = compose::expand(text, lookup) {
        return Ok(expanded);
    }
    // A single `$` is named only if nothing else is wrong.
    expand_as_released(text, lookup, origin)
        .or_else(|problems| released::expand_locally(text, lookup).and(Err(problems)))
}

/// Replaces the variables of a text as 0.5.0 does.
pub(crate) fn expand_as_released(text: &str, lookup: Lookup<'_>, origin: Origin) -> Expansion {
    match origin {
        Origin::Local => released::expand_locally(text, lookup),
        Origin::Stack | Origin::EnvFile => released::expand(text, lookup),
    }
}

/// True if [`expand_as_released`] has failed for a `$` that begins no variable, as `docker stack` does.
pub(crate) fn has_single_dollar(released: &Expansion) -> bool {
    released.as_ref().is_err_and(|problems| problems.iter().any(|problem| problem == released::LONE_DOLLAR))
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
