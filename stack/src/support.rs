//! Generates the table of keys in `docs/stack-file-keys.md` from the declarations that the parser uses.

use crate::extension::Extension;
use crate::model::Project;
use crate::value::{Key, Support, Value};

/// Returns the support of each key in a cluster, as Markdown tables.
pub fn support_table() -> String {
    let mut out = String::from("## Top level\n\n| Key | In a cluster |\n|---|---|\n");
    let has_table = |key: &&Key| !key.keys.is_empty() && matches!(key.support, Support::Used(_));
    for key in Project::KEYS {
        row(&mut out, "", key);
    }
    for section in Project::KEYS.iter().filter(has_table) {
        out += &format!("\n## `{}`\n\n| Key | In a cluster |\n|---|---|\n", section.name);
        rows(&mut out, "", section.keys);
    }
    out += "\n## `x-…`\n\n| Key | Of | Effect |\n|---|---|---|\n";
    for key in Extension::ALL {
        out += &format!("| `{}` | {} | {} |\n", key.name(), key.place(), key.effect());
    }
    out
}

fn rows(out: &mut String, path: &str, keys: &[Key]) {
    let mut sorted: Vec<&Key> = keys.iter().collect();
    sorted.sort_by_key(|key| key.name);
    for key in sorted {
        row(out, path, key);
        if matches!(key.support, Support::Used(_)) {
            rows(out, &format!("{path}{}.", key.name), key.keys);
        }
    }
}

fn row(out: &mut String, path: &str, key: &Key) {
    let effect = match key.support {
        Support::Used("") => "supported".to_owned(),
        Support::Used(remark) => format!("supported: {remark}"),
        Support::Ignored(instead) | Support::Unneeded(instead) => format!("**no effect**: {instead}"),
        Support::Refused(instead) => format!("**refused**: {instead}"),
    };
    *out += &format!("| `{path}{}` | {effect} |\n", key.name);
}
