//! Fuzz target `template`: the input is a setting of a task.

use super::task::{self, Fields};
use super::{Reason, Template};
use crate::meta::Annotations;

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "{{.Service.Name}}-{{ .Task.Slot }} {{- /* comment */ -}} {{.Node.Platform}}",
        "{{if eq .Task.Slot \"1\"}}a{{else if lt 1 2.5}}b{{else}}c{{end}}{{with .Node}}{{.ID}}{{end}}",
        "{{range $k, $v := .Service.Labels}}{{$k}}={{$v | len}}{{continue}}{{end}}{{range 3}}{{break}}{{end}}",
        "{{printf \"%03d|%-5s|%q|%x|%+8.1f|%t|%v|%c|%e\" 0x7 `ä` \"\\u00e9\\n\" \"hi\" 3.14 true nil 'a' 1e3}}",
        "{{define \"a\"}}{{slice . 1 2}}{{end}}{{template \"a\" \"text\"}}{{block \"b\" .}}{{index . \"Task\"}}{{end}}",
        "{{$x := join \"-\" \"a\" \"b\"}}{{$x = print $x (not (and 1 (or 0 \"\"))) }}{{html $x | js | urlquery | println}}",
    ];
    texts.map(Vec::from).into()
}

/// Checks that the output is limited, that errors have a place in the text, and that `%q` prints what the parser reads.
pub fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let labels = [("label".to_owned(), "xx".to_owned()), ("input".to_owned(), text.to_string())].into();
    let fields = Fields {
        service: "s1",
        annotations: Some(&Annotations { name: "web".into(), labels }),
        node: &[("ID", "n1"), ("Hostname", "höst")],
        platform: &[("Architecture", "amd64"), ("OS", "linux")],
        task: &[("ID", "t1"), ("Name", "web.3.t1"), ("Slot", "3")],
    };
    match task::setting(&text, &fields) {
        Ok(output) => assert!(output.len() <= text.len().max(task::SETTING), "{} bytes", output.len()),
        Err(error) => {
            let lines = 1..=text.split('\n').count();
            assert!(error.place.as_ref().is_none_or(|place| lines.contains(&place.line)), "{error}");
        }
    }
    let is_refused = task::check(&text).is_err();
    if Template::parse(&text).is_err_and(|error| matches!(error.reason, Reason::Syntax(_))) {
        assert!(is_refused, "managers accept a template that no node can parse");
    }
    let quoted =
        task::setting(r#"{{printf "%q" .Service.Labels.input}}"#, &fields).expect("a valid template");
    assert_eq!(task::setting(&format!("{{{{{quoted}}}}}"), &fields), Ok(text));
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
