//! Splits a flag's value such as `type=bind,src=/a,dst=/b` into its fields, like Docker as a line of comma-separated
//! values.

/// Splits a value at commas. A field in double quotes may contain commas, and two quotes in it stand for one (RFC
/// 4180).
pub(crate) fn split(text: &str) -> Result<Vec<String>, String> {
    let mut fields = Vec::new();
    let mut rest = text;
    loop {
        let (field, after) = match rest.strip_prefix('"') {
            Some(quoted) => unquote(quoted).ok_or_else(|| format!("unclosed quote in `{text}`"))?,
            None => {
                let end = rest.find(',').unwrap_or(rest.len());
                (rest[..end].to_owned(), &rest[end..])
            }
        };
        fields.push(field);
        rest = match after.strip_prefix(',') {
            Some(next) => next,
            None if after.is_empty() => return Ok(fields),
            None => {
                return Err(format!("`{after}` follows a closing quote in `{text}`: expected a comma"));
            }
        };
    }
}

/// Returns the text before the closing quote and the rest after it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut field, mut rest) = (String::new(), text);
    loop {
        let (before, after) = rest.split_once('"')?;
        field.push_str(before);
        match after.strip_prefix('"') {
            Some(next) => {
                field.push('"');
                rest = next;
            }
            None => return Some((field, after)),
        }
    }
}

/// Parses a boolean with the words that Go's `strconv.ParseBool` accepts. A key without a value is true.
pub(crate) fn boolean(key: &str, value: Option<&str>) -> Result<bool, String> {
    match value {
        None | Some("true" | "1" | "t" | "T" | "TRUE" | "True") => Ok(true),
        Some("false" | "0" | "f" | "F" | "FALSE" | "False") => Ok(false),
        Some(other) => Err(format!("`{key}={other}` is neither true nor false")),
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn quotes_keep_commas() {
        for (text, fields) in [
            ("a=b,c", vec!["a=b", "c"]),
            ("", vec![""]),
            ("a,", vec!["a", ""]),
            (r#"type=bind,"src=/a,b",dst=/c"#, vec!["type=bind", "src=/a,b", "dst=/c"]),
            (r#""a ""b""""#, vec![r#"a "b""#]),
            (r#"a="b""#, vec![r#"a="b""#]),
        ] {
            assert_eq!(split(text).unwrap(), fields, "{text}");
        }
        assert!(split(r#"a,"b"#).unwrap_err().contains("unclosed quote"));
        assert!(split(r#""a"b"#).unwrap_err().contains("expected a comma"));
    }
}
