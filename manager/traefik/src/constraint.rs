//! Constraints by which a Traefik selects services: ``Label(`zone`, `public`) && !Label(`test`, `1`)``.
//!
//! Reads:   a constraint, the labels of a service.
//! Writes:  nothing.
//! Never:   selects a service by a condition that is not supported.
//! Start:   [`is_met`].

use swarm_types::meta::Labels;

use super::{rule::Parser, unquoted};

/// True if labels meet a constraint.
///
/// # Errors
/// Returns the part that cannot be read.
pub(super) fn is_met(text: &str, labels: &Labels) -> Result<bool, String> {
    let mut parser = Parser::new(text);
    let is_met = any_of(&mut parser, labels)?;
    match parser.rest() {
        "" => Ok(is_met),
        rest => Err(format!("`{rest}`")),
    }
}

fn any_of(parser: &mut Parser<'_>, labels: &Labels) -> Result<bool, String> {
    parser.deeper()?;
    let mut is_met = all_of(parser, labels)?;
    while parser.take("||") {
        is_met |= all_of(parser, labels)?;
    }
    parser.higher();
    Ok(is_met)
}

fn all_of(parser: &mut Parser<'_>, labels: &Labels) -> Result<bool, String> {
    let mut is_met = one(parser, labels)?;
    while parser.take("&&") {
        is_met &= one(parser, labels)?;
    }
    Ok(is_met)
}

fn one(parser: &mut Parser<'_>, labels: &Labels) -> Result<bool, String> {
    if parser.take("!") {
        parser.deeper()?;
        let is_met = !one(parser, labels)?;
        parser.higher();
        return Ok(is_met);
    }
    if parser.take("(") {
        let is_met = any_of(parser, labels)?;
        return if parser.take(")") { Ok(is_met) } else { Err("a `)` is missing".into()) };
    }
    let (name, values) = parser.condition()?;
    match (name.as_str(), values.as_slice()) {
        ("label", [key, value]) => Ok(labels.get(key).map_or("", |text| unquoted(text)) == value),
        _ => Err(format!("{name} is not supported")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_that_a_traefik_selects() {
        let labels: Labels = [("zone", "public"), ("team", "a")].map(|(k, v)| (k.into(), v.into())).into();
        for (text, met) in [
            ("Label(`zone`, `public`)", Ok(true)),
            ("Label(`zone`,`internal`)", Ok(false)),
            ("Label(\"zone\", \"public\") && Label(`team`, `b`)", Ok(false)),
            ("Label(`zone`, `x`) || !(Label(`team`, `b`))", Ok(true)),
            ("!Label(`zone`, `public`)", Ok(false)),
            ("LabelRegex(`zone`, `pub.*`)", Err("labelregex is not supported".to_owned())),
            ("Label(`zone`)", Err("label is not supported".to_owned())),
            ("Label(`zone`, `public`) x", Err("`x`".to_owned())),
        ] {
            assert_eq!(is_met(text, &labels), met, "{text}");
        }
        assert!(is_met(&"!".repeat(5000), &labels).is_err() && is_met(&"(".repeat(5000), &labels).is_err());
        assert!(is_met("", &labels).is_err());
    }
}
