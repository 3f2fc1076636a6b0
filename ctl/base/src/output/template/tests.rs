use serde_json::{Value, json};

use super::*;

fn object() -> Value {
    json!({
        "Name": "web", "N": 3, "Ratio": 0.25, "On": true, "Off": false,
        "Spec": {
            "Labels": {"a.b": "dots", "tier": "front"},
            "ContainerSpec": {"Image": "demo:1", "Env": ["A=1", "B=2"]},
            "Ports": [{"TargetPort": 80}, {"TargetPort": 443}],
        },
    })
}

fn show(template: &str) -> Result<String, TemplateError> {
    Template::parse(template)?.render(&object(), "service")
}

/// Expected outputs, taken from `docker inspect` for the same templates and values.
#[test]
fn as_go_has_it() {
    for (template, text) in [
        ("plain }} {", "plain }} {"),
        ("{{.Name}}\\t{{ .N }}!{{.Ratio}}{{.On}}", "web\t3!0.25true"),
        ("{{json .Name}} {{json .Spec.Ports}}", r#""web" [{"TargetPort":80},{"TargetPort":443}]"#),
        ("{{upper .Name}} {{.Name | upper | lower}} {{title \"ab cd\"}}", "WEB web Ab Cd"),
        ("{{.Spec.ContainerSpec.Env}} {{.Spec.Labels}}", "[A=1 B=2] map[a.b:dots tier:front]"),
        ("{{join .Spec.ContainerSpec.Env \",\"}} {{join (split \"a-b\" \"-\") \"+\"}}", "A=1,B=2 a+b"),
        ("{{range .Spec.ContainerSpec.Env}}<{{.}}>{{end}}", "<A=1><B=2>"),
        ("{{range $i, $e := .Spec.ContainerSpec.Env}}{{if $i}}, {{end}}{{$i}}={{$e}}{{end}}", "0=A=1, 1=B=2"),
        ("{{range $k, $v := .Spec.Labels}}{{$k}}:{{$v}} {{end}}", "a.b:dots tier:front "),
        ("{{range .Spec.Ports}}{{.TargetPort}}/{{$.Name}} {{end}}", "80/web 443/web "),
        ("{{range .Spec.Ports}}{{if eq .TargetPort 443}}{{continue}}{{end}}{{.TargetPort}}{{end}}", "80"),
        ("{{range .Spec.ContainerSpec.Mounts}}x{{else}}none{{end}}", "none"),
        ("{{range 3}}{{.}}{{end}}", "012"),
        ("{{if .Off}}a{{else if eq .N 3}}b{{else}}c{{end}}", "b"),
        ("{{if and .On (not .Off)}}yes{{end}}{{if or .Off \"\"}}no{{end}}", "yes"),
        ("{{with .Spec}}{{len .Ports}}{{end}}{{with .Off}}x{{else}}y{{end}}", "2y"),
        ("{{(index .Spec.Ports 1).TargetPort}} {{index .Spec.Labels \"a.b\"}}", "443 dots"),
        ("{{index .Spec.Labels \"none\"}}|{{.Spec.Labels.none}}", "|<no value>"),
        (
            "{{printf \"%-5s|%5s|%03d|%.1f|%q|%v%%\" .Name .Name .N .Ratio .Name .On}}",
            "web  |  web|003|0.2|\"web\"|true%",
        ),
        ("{{print .N .N \"x\" .N}} {{println .Name .N}}", "3 3x3 web 3\n"),
        ("{{lt 1 2}} {{ge .N 4}} {{eq .Name \"x\" \"web\"}} {{ne .N 3}}", "true false true false"),
        ("{{truncate .Name 2}} {{pad .Name 1 2}}| {{slice .Name 1 2}}", "we  web  | e"),
        ("a  {{- /* no */ -}}  b {{- .Name -}} c", "abwebc"),
        ("{{$x := .Name}}{{if .On}}{{$x = \"new\"}}{{end}}{{$x}}", "new"),
        ("{{\"}}\"}}{{`\\`}}", "}}\\"),
        ("{{.Spec.ContainerSpec.User}}|{{.UpdateStatus}}|{{if .UpdateStatus}}x{{end}}", "|<nil>|"),
        ("{{html \"<a>\"}} {{urlquery \"a b&\"}}", "&lt;a&gt; a+b%26"),
    ] {
        assert_eq!(show(template).as_deref(), Ok(text), "{template}");
    }
}

#[test]
fn refusals_say_what_is_there() {
    for (template, part) in [
        ("{{.Name", "missing `}}` after `{{`"),
        (
            "{{.Nope}}",
            "unknown field `Nope`; available fields: Name N Ratio On Off Spec PreviousSpec UpdateStatus Schedule PreDeploy",
        ),
        (
            "{{.Spec.ContainerSpec.Usr}}",
            "unknown field `Usr`; available fields: Image Env Labels Command Args",
        ),
        (
            "{{.UpdateStatus.Stat}}",
            "unknown field `Stat`; available fields: State StartedAt CompletedAt Message",
        ),
        (
            "{{range .Spec.Ports}}{{.Port}}{{end}}",
            "unknown field `Port`; available fields: TargetPort PublishedPort",
        ),
        ("{{.Name.First}}", "`web` has no fields"),
        ("{{Name}}", "`{{Name}}`: unknown function `Name`; available functions: and eq"),
        ("{{if .On}}", "`{{if .On}}`: missing `{{end}}`"),
        ("{{end}}", "no matching if, with, range, define or block"),
        ("{{break}}", "break outside of range"),
        ("{{}}", "unexpected end of action"),
        ("{{.a b,c}}", "unexpected `,`"),
        ("{{.Name .N}}", "only functions take arguments"),
        ("{{$x}}", "undefined variable $x"),
        ("{{\"a}}", "missing `}}` after `{{`"),
        ("{{index .Spec.Ports 2}}", "2 is out of range (length 2)"),
        ("{{lt .Name 1}}", "cannot be compared"),
        ("{{printf \"%d\" .Name}}", "`%d` cannot format `web`"),
        ("{{template \"x\"}}", "template \"x\" is not defined"),
        ("{{range .Name}}{{end}}", "is not a list"),
    ] {
        let said = show(template).map_err(|e| e.to_string());
        assert!(said.as_ref().is_err_and(|said| said.contains(part)), "{template}: {said:?}");
    }
}

#[test]
fn headers_are_templates_too() {
    let headers = json!({"Name": "NAME", "Ports": "PORTS"});
    let header = |text: &str| Template::parse(text).unwrap().header(&headers).unwrap();
    assert_eq!(header("{{lower .Name}}\\t{{if .Ports}}{{json .Ports}}{{end}}"), "NAME\tPORTS");
}
