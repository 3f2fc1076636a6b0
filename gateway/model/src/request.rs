//! Converts the JSON of Docker's clients into specs. Fields that Docker lacks are ignored. Fields that swarmd lacks are
//! ignored too, or refused if a task would run differently without them.

mod any_case;
pub mod cluster;
mod container;
pub mod create;
pub mod data;
pub mod network;
pub mod node;
pub mod service;
pub mod service_image;
pub mod standalone;

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;

use any_case::AnyCase;

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The request has a wrong format or value.
    #[error("{0}")]
    Invalid(String),
    /// The request refers to an object that does not exist.
    #[error("{0}")]
    Missing(String),
}

pub(crate) fn invalid<T>(text: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::Invalid(text.into()))
}

/// Deserializes an object. Treats `null` as a missing field, because Go writes it for every empty list and map.
///
/// # Errors
/// A field has the wrong type.
pub fn read<T: DeserializeOwned>(mut body: Value) -> Result<T, Refused> {
    drop_nulls(&mut body);
    T::deserialize(AnyCase(body)).map_err(|e| Refused::Invalid(format!("read the request's JSON: {e}")))
}

fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Converts nanoseconds to a duration.
pub(crate) fn nanos(field: &str, nanos: i64) -> Result<Duration, Refused> {
    match u64::try_from(nanos) {
        Ok(nanos) => Ok(Duration::from_nanos(nanos)),
        Err(_) => invalid(format!("{field}: {nanos} is negative")),
    }
}

/// Returns the value whose name is `text`, or the default if the text is empty.
pub(crate) fn word<T: Copy + Default>(
    field: &str,
    text: &str,
    all: &[T],
    name: impl Fn(T) -> &'static str,
) -> Result<T, Refused> {
    if text.is_empty() {
        return Ok(T::default());
    }
    let found = all.iter().find(|one| name(**one) == text);
    found.copied().ok_or_else(|| {
        let words: Vec<_> = all.iter().map(|one| name(*one)).collect();
        Refused::Invalid(format!("{field}: invalid value `{text}`: expected one of {}", words.join(", ")))
    })
}

/// Restores the stored value of a field that the client did not change. Clients send back whole specs, with explicit
/// defaults but without the fields that only swarmd has. `shown`: the value as a client would send it back unchanged.
pub(crate) fn keep<T: PartialEq + Clone>(sent: &mut T, shown: &T, stored: &T) {
    if sent == shown {
        sent.clone_from(stored);
    }
}

/// Does the same as [`keep`] for each item of a list.
pub(crate) fn keep_each<T: PartialEq + Clone>(sent: &mut [T], shown: &[T], stored: &[T]) {
    for item in sent {
        let known = shown.iter().position(|shown| shown == item);
        if let Some(stored) = known.and_then(|place| stored.get(place)) {
            item.clone_from(stored);
        }
    }
}

#[cfg(test)]
mod tests;
