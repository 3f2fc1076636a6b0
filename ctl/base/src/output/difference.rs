//! Prints the differences between two specs, with the key names of stack files.

use swarm_stack::plan::Difference;
use swarm_types::rights::redact::HIDDEN;

/// Returns an indented line for each field: `~ deploy.resources.limits.memory: 64m → 96m`.
pub fn lines(differences: &[Difference], values: Values) -> String {
    let line = |Difference { field, old, new }: &Difference| match (old.as_str(), new.as_str()) {
        ("", new) => format!("    + {field}: {new}\n"),
        (old, "") => format!("    - {field}: {old}\n"),
        (old, new) => format!("    ~ {field}: {old} → {new}\n"),
    };
    values.of(differences).iter().map(line).collect()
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

/// Flag for the values of environment variables. They may be passwords, and the output often ends up in deployment logs.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Values {
    /// Print the values of changed environment variables, which may be passwords
    #[arg(long)]
    show_values: bool,
}

impl Values {
    /// The values are printed.
    pub const SHOWN: Values = Values { show_values: true };

    /// Returns the differences as they may be printed.
    pub fn of(self, differences: &[Difference]) -> Vec<Difference> {
        let hide = |value: &String| if value.is_empty() { String::new() } else { HIDDEN.to_owned() };
        let shown = |one: &Difference| match one.is_of_variable() && !self.show_values {
            true => Difference { field: one.field.clone(), old: hide(&one.old), new: hide(&one.new) },
            false => one.clone(),
        };
        differences.iter().map(shown).collect()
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
        let all =
            all.map(|(field, old, new)| Difference { field: field.into(), old: old.into(), new: new.into() });
        let expected = [
            "    ~ image: web:2 → web:1",
            "    ~ environment.A: (hidden) → (hidden)",
            "    - environment.B: (hidden)",
            "    + user: me",
        ];
        assert_eq!(lines(&all, Values::default()).lines().collect::<Vec<_>>(), expected);
        assert!(lines(&all, Values::SHOWN).contains("~ environment.A: 1 → 2\n"));
    }
}
