use proptest::prelude::*;

use super::task::{Fields, check, check_content, content, only_inserts_fields, setting};
use crate::meta::Annotations;

fn shown(text: &str) -> Result<String, String> {
    let labels = [("tier".into(), "front".into()), ("a.b".into(), "dots".into())].into();
    let fields = Fields {
        service: "s1",
        annotations: Some(&Annotations { name: "web".into(), labels }),
        node: &[("ID", "n1"), ("Hostname", "host1")],
        platform: &[("Architecture", "amd64"), ("OS", "linux")],
        task: &[("ID", "t1"), ("Name", "web.3.t1"), ("Slot", "3")],
    };
    setting(text, &fields).map(|text| text.into_owned()).map_err(|error| error.to_string())
}

/// Outputs of Go 1.26 for the same templates, values and options as in Docker Swarm.
#[test]
fn as_in_go() {
    for (template, text) in [
        ("plain }} {", "plain }} {"),
        ("{{.Service.Name}}-{{ .Task.Slot }}", "web-3"),
        ("{{if eq .Task.Slot \"3\"}}three{{else}}other{{end}}", "three"),
        ("{{if eq .Task.Slot \"1\"}}a{{else if eq .Task.Slot \"2\" \"3\"}}b{{else}}c{{end}}", "b"),
        ("{{with .Service}}{{.Name}}{{$.Task.Slot}}{{end}}", "web3"),
        ("{{with .Service.Labels.tier}}[{{.}}]{{else}}none{{end}}", "[front]"),
        ("{{range $k, $v := .Service.Labels}}{{$k}}={{$v}};{{end}}", "a.b=dots;tier=front;"),
        ("{{range .Service.Labels}}<{{.}}>{{end}}", "<dots><front>"),
        ("{{range.Service.Labels}}<{{.}}>{{end}}", "<dots><front>"),
        ("{{if(eq 1 1)}}a{{end}}", "a"),
        ("{{range $i := 3}}{{$i}}{{end}}", "012"),
        ("{{index .Service.Labels \"a.b\"}}|{{index .Service.Labels \"none\"}}|", "dots||"),
        ("{{join \"-\" .Service.Name .Task.Slot \"x\"}}", "web-3-x"),
        ("{{.Service.Name | printf \"%s/%s\" .Node.Hostname}}", "host1/web"),
        ("{{$x := .Task.Slot}}{{if true}}{{$x = \"new\"}}{{end}}{{$x}}", "new"),
        ("a  {{- /* it's a comment */ -}}  b {{- .Task.Slot -}} c", "ab3c"),
        ("{{\"{{\"}} .Name {{\"}}\"}} {{`{{.x}}`}}", "{{ .Name }} {{.x}}"),
        ("{{len .Service.Name}} {{len .Service.Labels}}", "3 2"),
        ("{{and .Task.Slot \"\" \"x\"}}|{{or \"\" .Task.Slot}}|{{not .Task.Slot}}", "|3|false"),
        ("{{print \"a\" 1 2 \"b\" 3}}|{{println \"a\" 1}}|{{print 1 2}}", "a1 2b3|a 1\n|1 2"),
        (
            "{{printf \"%03d|%-5s|%5s|%q|%v|%x|%05.1f|%+d|%t|%%\" 7 \"ab\" \"cd\" \"e\\\"f\" .Task.Slot \"hi\" 3.14159 5 true}}",
            "007|ab   |   cd|\"e\\\"f\"|3|6869|003.1|+5|true|%",
        ),
        (
            "{{printf \"%04s|%.2s|%c|%X|%o|%b|%x\" .Task.Slot \"abc\" 65 255 8 5 -255}}",
            "0003|ab|A|FF|10|101|-ff",
        ),
        (
            "{{html \"<a href='x'>&\\\"\"}} {{js \"it's <b>=\\\"x\\\"\\n\"}} {{urlquery \"a b&c/d~é\"}}",
            "&lt;a href=&#39;x&#39;&gt;&amp;&#34; it\\'s \\u003Cb\\u003E\\u003D\\\"x\\\"\\u000A a+b%26c%2Fd~%C3%A9",
        ),
        (
            "{{eq 1 1}} {{ne \"a\" \"b\"}} {{lt 1 2}} {{le 2 2}} {{gt \"b\" \"a\"}} {{ge 1 2}}",
            "true true true true true false",
        ),
        ("{{slice .Node.Hostname 1 3}} {{slice .Node.Hostname 4}}", "os 1"),
        (
            "{{index \"abc\" 1}} {{'a'}} {{0x1F}} {{1.5}} {{1e3}} {{1e30}} {{0.00001}} {{2.0}}",
            "98 97 31 1.5 1000 1e+30 1e-05 2",
        ),
        ("{{\"tab\\there \\x41\\u00e9\"}}", "tab\there Aé"),
        (
            "{{define \"url\"}}http://{{.}}:80{{end}}{{template \"url\" .Node.Hostname}} {{template \"url\" \"x\"}}",
            "http://host1:80 http://x:80",
        ),
        ("{{block \"b\" .Task}}{{.Slot}}{{end}}", "3"),
        (
            "{{.Task}} {{.Service.Labels}} {{.Node}}",
            "{t1 web.3.t1 3} map[a.b:dots tier:front] {n1 host1 {amd64 linux}}",
        ),
        ("{{(index .Service.Labels \"tier\") | len | printf \"%02d\"}}", "05"),
        ("{{if and (eq .Service.Name \"web\") (ne .Task.Slot \"1\")}}yes{{end}}", "yes"),
        ("{{range 5}}{{if eq . 1}}{{continue}}{{end}}{{if eq . 3}}{{break}}{{end}}{{.}}{{end}}", "02"),
        ("{{- \"x\" -}}", "x"),
        ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/amd64"),
        ("{{if $x := .Task.Slot}}{{$x}}{{end}}", "3"),
        ("{{range $x := .Service.Labels}}{{$x}} {{else}}none{{end}}", "dots front "),
        ("{{eq \"a\" nil}}", "false"),
        ("{{true}} {{false}}", "true false"),
        ("{{/* a */}}x{{/* b }} */}}", "x"),
        ("{{  .Task.Slot  }}", "3"),
        ("{{.Task.Slot|html}}", "3"),
        ("{{(.Task).Slot}}", "3"),
        ("{{with .Task}}{{.Name}}{{end}}", "web.3.t1"),
        ("{{eq (len .Service.Name) 3}}", "true"),
        ("{{-3}}", "-3"),
        ("{{- 3}}", "3"),
        ("{{if not (eq .Task.Slot \"1\")}}r{{end}}", "r"),
        ("{{urlquery \"a\" \"b\"}} {{html 1 2}}", "ab 1 2"),
        (
            "a\n{{- range $k, $v := .Service.Labels }}\n{{ $k }}: {{ $v }}\n{{- end }}\n",
            "a\na.b: dots\ntier: front\n",
        ),
        ("{{.Task.Slot\n}}", "3"),
    ] {
        assert_eq!(shown(template).as_deref(), Ok(text), "{template}");
        assert!(check(template).is_ok(), "{template}: {:?}", check(template));
    }
}

/// Go refuses these, too, some of them only when a task starts.
#[test]
fn wrong_templates_are_found_before_there_is_a_task() {
    for (template, part) in [
        (
            "{{.Task.Nope}}",
            "template: `{{.Task.Nope}}`: unknown field `Nope`; available fields: ID Name Slot",
        ),
        (
            "a\nb {{.Nope}}",
            "template: line 2: `{{.Nope}}`: unknown field `Nope`; available fields: Service Node Task",
        ),
        ("{{Task.Slot}}", "unknown function `Task`"),
        ("{{Task}}", "unknown function `Task`; available functions: and eq"),
        ("{{.Task.Slot", "missing `}}` after `{{`"),
        ("{{if .Task.Slot}}x", "`{{if .Task.Slot}}`: missing `{{end}}`"),
        ("{{end}}", "`{{end}}`: no matching if"),
        ("{{if .Task.Slot}}x{{else}}y{{else}}z{{end}}", "only `{{end}}` can follow `{{else}}`"),
        ("{{if eq .Task.Slot \"77\"}}{{.Task.Nope}}{{end}}", "unknown field `Nope`"),
        ("{{range $k, $v := .Service.Labels}}{{$x}}{{end}}", "undefined variable $x"),
        ("{{lt .Task.Slot 1}}", "a string and a number cannot be compared"),
        ("{{eq .Task.Slot 3}}", "a string and a number cannot be compared"),
        ("{{.Task.Slot.Deep}}", "a string has no fields: cannot evaluate `Deep`"),
        ("{{with $x := .Task.Slot}}{{$x}}{{end}}{{$x}}", "undefined variable $x"),
        ("{{}}", "unexpected end of action"),
        ("{{break}}", "break outside of range"),
        ("{{\"a}}", "missing `}}` after `{{`"),
        ("{{'ab'}}", "single quotes hold one character"),
        ("{{index .Service.Labels 1}}", "index: an object has no element for a number"),
        ("{{len 3}}", "len: a number has no length"),
        ("{{len}}", "len cannot be used with 0 arguments"),
        ("{{not 1 2}}", "not cannot be used with 2 arguments"),
        ("{{eq 1}}", "eq cannot be used with 1 argument"),
        ("{{template \"none\"}}", "template \"none\" is not defined"),
        ("{{define \"a\"}}x{{else}}{{end}}", "define has no else"),
        ("{{1 | 2}}", "a value cannot follow `|`"),
        ("{{.Task.Slot \"x\"}}", "only functions take arguments"),
        ("{{join}}", "join cannot be used with 0 arguments"),
        ("{{secret \"x\"}}", "unknown function `secret`"),
        ("{{printf \"%d\" .Task.Slot}}", "printf: `%d` cannot format a string"),
        ("{{range .Task.Slot}}{{.}}{{end}}", "range: a string is not a list"),
    ] {
        let error = check(template).expect_err(template).to_string();
        assert!(error.contains(part), "{template}: {error}");
        let in_go = !template.contains("\"77\"");
        assert_eq!(shown(template).is_err(), in_go, "{template}");
    }
}

/// Values that only a task has decide about these.
#[test]
fn what_may_be_right_is_not_refused() {
    for template in [
        "{{.Service.Labels.later}}",
        "{{slice .Task.ID 0 12}}",
        "{{if gt (len .Task.Slot) 20}}{{slice .Task.Slot 0 12}}{{end}}",
        "{{define \"a\"}}{{if eq . \"x\"}}{{template \"a\" \"y\"}}{{end}}{{end}}{{template \"a\" \"x\"}}",
    ] {
        assert!(check(template).is_ok(), "{template}: {:?}", check(template));
    }
    assert!(check_content("{{if env \"A\"}}{{secret \"b\" | urlquery}}{{end}}{{config \"c\"}}").is_ok());
}

#[test]
fn errors_contain_no_value() {
    let lookup = |_: &str, _: &str| Some("hunter2".to_owned());
    for template in [
        "{{lt (secret \"a\") 1}}",
        "{{(secret \"a\").B}}",
        "{{index (secret \"a\") \"b\"}}",
        "{{range secret \"a\"}}{{end}}",
    ] {
        let error = content(template, &Fields::default(), &lookup).unwrap_err();
        assert!(!format!("{error} {error:?} {}", error.without_text()).contains("hunter2"), "{template}");
    }
}

#[test]
fn labels_may_have_any_key() {
    for text in
        ["{{.Service.Labels.a.b}}", "{{ .Service.Labels.a.b }}", "{{if true}}{{.Service.Labels.a.b}}{{end}}"]
    {
        assert_eq!(shown(text).as_deref(), Ok("dots"), "{text}");
    }
    assert!(shown("{{.Service.Labels.no-ne}}").unwrap_err().contains("the service has no label `no-ne`"));
}

#[test]
fn released_nodes_know_single_fields() {
    for text in [
        "",
        "a}}",
        "{{.Task.Slot}}-{{ .Node.Hostname }}",
        "{{index .Service.Labels \"a.b\"}}{{.Service.Labels.a-b}}",
    ] {
        assert!(only_inserts_fields(text), "{text}");
    }
    for text in [
        "{{if .Task.Slot}}{{end}}",
        "{{- .Task.Slot}}",
        "{{.Task.Slot | html}}",
        "{{index .Service.Labels \"a\" | html}}",
    ] {
        assert!(!only_inserts_fields(text), "{text}");
    }
}

/// Templates that would run for years, fill the memory or the stack.
#[test]
fn nothing_grows_without_end() {
    let doubled = "{{$x := \"ab\"}}{{range 60}}{{$x = print $x $x}}{{end}}{{len $x}}";
    let nested = |open: &str, close: &str| open.repeat(100_000) + &close.repeat(100_000);
    for template in [
        "{{range 1000000000000}}{{end}}",
        "{{range 100000}}{{range 100000}}{{end}}{{end}}",
        doubled,
        &format!("{{{{$x := printf \"%60000s\" \"\"}}}}{{{{print {}}}}}", "$x ".repeat(10_000)),
        &format!("{{{{printf \"{}\" {}}}}}", "%60000s".repeat(1000), "\"a\" ".repeat(1000)),
        "{{define \"a\"}}{{template \"a\"}}{{end}}{{template \"a\"}}",
        "{{define \"a\"}}{{template \"a\"}}{{template \"a\"}}{{end}}{{template \"a\"}}",
        &nested("{{if true}}", "{{end}}"),
        &format!("{{{{{}}}}}", nested("(", ")")),
        &format!("{{{{if true}}}}{}{{{{end}}}}", "{{else if true}}".repeat(100_000)),
    ] {
        let start: String = template.chars().take(60).collect();
        assert!(shown(template).is_err(), "{start}");
    }
    assert!(shown(&format!("{{{{.Task{}}}}}", ".Task".repeat(100_000))).is_err());
}

const PARTS: [&str; 44] = [
    "{{", "}}", "{{", "}}", "{{- ", " -}}", ".", ".Task", ".Slot", ".Service", ".Labels", "$", "$x", ":=",
    "=", ",", "|", "(", ")", " ", "\"", "`", "'", "\\", "range", "if ", "else", "{{end}}", "with ", "index ",
    "printf ", "%", "%9999s", "1", "9", "é", "\n", "/*", "*/", "define", "template", "\"a\"", "join ",
    "slice ",
];

proptest! {
    #[test]
    fn any_text_gives_a_text_or_an_error(parts in prop::collection::vec(prop::sample::select(&PARTS[..]), 0..24)) {
        let text = parts.concat();
        let lookup = |_: &str, name: &str| Some(name.to_owned());
        let fields = Fields { task: &[("Slot", "3")], ..Fields::default() };
        if let Ok(found) = content(&text, &fields, &lookup) {
            prop_assert!(found.len() <= 1 << 23, "{} bytes", found.len());
        }
        // Each result of a check is right, as long as it ends.
        let _any = (check(&text), check_content(&text));
    }

    #[test]
    fn text_without_braces_stays(text in "[^{]*") {
        prop_assert_eq!(shown(&text), Ok(text));
    }

    #[test]
    fn any_text_can_be_quoted(text in "[^`]*") {
        prop_assert_eq!(shown(&format!("{{{{`{text}`}}}}")), Ok(text));
    }
}
