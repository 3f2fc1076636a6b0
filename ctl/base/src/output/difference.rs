//! Prints the differences between two specs, with the key names of stack files.

use swarm_stack::plan::Difference;

/// Returns an indented line for each field: `~ deploy.resources.limits.memory: 64m → 96m`.
pub fn lines(differences: &[Difference]) -> String {
    let line = |Difference { field, old, new }: &Difference| match (old.as_str(), new.as_str()) {
        ("", new) => format!("    + {field}: {new}\n"),
        (old, "") => format!("    - {field}: {old}\n"),
        (old, new) => format!("    ~ {field}: {old} → {new}\n"),
    };
    differences.iter().map(line).collect()
}

/// Returns a difference for the web interface.
pub fn as_json(Difference { field, old, new }: &Difference) -> serde_json::Value {
    serde_json::json!({ "field": field, "old": old, "new": new })
}

/// Sends an object that is created (`+`), changed (`~`) or removed (`-`) to the web interface. Returns false if that does not run the command.
pub fn send(sign: char, object: &str, differences: &[Difference]) -> bool {
    let fields = Vec::from_iter(differences.iter().map(as_json));
    super::message::send("change", &serde_json::json!({ "sign": sign, "object": object, "fields": fields }))
}

/// Hides the values of environment variables. They may be passwords, and the output often ends up in deployment logs.
pub fn hide_variables(differences: &mut [Difference]) {
    for difference in differences.iter_mut().filter(|one| one.field.starts_with("environment.")) {
        for value in [&mut difference.old, &mut difference.new].into_iter().filter(|value| !value.is_empty())
        {
            *value = "(hidden)".into();
        }
    }
}

/// Escapes control characters, with which the author of a change could add lines to the output.
pub fn escape(differences: &mut [Difference]) {
    for Difference { field, old, new } in differences {
        for text in [field, old, new] {
            *text = super::one_line(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_both_values_except_for_variables() {
        let all = [
            ("image", "web:2", "web:1"),
            ("environment.A", "1", "2"),
            ("environment.B", "3", ""),
            ("user", "", "me"),
        ];
        let mut all =
            all.map(|(field, old, new)| Difference { field: field.into(), old: old.into(), new: new.into() });
        hide_variables(&mut all);
        let expected = [
            "    ~ image: web:2 → web:1",
            "    ~ environment.A: (hidden) → (hidden)",
            "    - environment.B: (hidden)",
            "    + user: me",
        ];
        assert_eq!(lines(&all).lines().collect::<Vec<_>>(), expected);
    }
}
