use super::*;

/// The tree in short: `key@line:column=value`.
fn read(text: &str) -> String {
    let mut report = Report::default();
    match parse(text, Position::default(), &mut report) {
        Some(node) if report.errors.is_empty() => shown(&node),
        _ => {
            report.errors.into_iter().map(|(at, text)| format!("{}:{}: {text}", at.line, at.column)).collect()
        }
    }
}

fn shown(node: &Node) -> String {
    let at = format!("{}:{}", node.at.line, node.at.column);
    match &node.kind {
        Kind::Scalar { text, plain } => format!("{}{text}@{at}", if *plain { "" } else { "\"" }),
        Kind::List(items) => format!("[{}]", items.iter().map(shown).collect::<Vec<_>>().join(" ")),
        Kind::Map(map) => {
            let entry = |(key, entry): (&String, &Entry)| format!("{key}={}", shown(&entry.value));
            format!("{{{}}}", map.iter().map(entry).collect::<Vec<_>>().join(" "))
        }
        Kind::Invalid => "invalid".into(),
    }
}

#[test]
fn values_have_positions() {
    assert_eq!(
        read("a: 1\nb:\n  - x\n  - 'y'\nc:\nd: {e: 0444}\n"),
        "{a=1@1:4 b=[x@3:5 \"y@4:5] c=~@5:1 d={e=0444@6:8}}"
    );
    assert_eq!(read("a: !!str 1\nb: !!int \"2\"\n"), "{a=\"1@1:10 b=\"2@2:10}");
}

#[test]
fn merge_keys() {
    let text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {<<: [*a, *b], x: 3}\n";
    assert!(read(text).ends_with("c={x=3@3:22 y=1@1:17 z=2@2:17}}"), "{}", read(text));
    assert!(read("a: {<<: 1}\n").contains("`<<` takes a mapping"));
    assert!(read("a: &a {}\nb:\n  <<: *a\n  <<: *a\n").starts_with("4:3: duplicate key `<<`"));
}

#[test]
fn tags_of_yaml() {
    let text = "a: &a {x: 1}\nb:\n  !!merge <<: *a\n  y: !!binary aGk=\n";
    assert!(read(text).ends_with("b={x=1@1:11 y=\"hi@4:15}}"), "{}", read(text));
    assert!(read("a: !!binary \"*\"\n").contains("this is not base64"));
    assert!(read("a: !!binary /w==\n").contains("only UTF-8"));
}

#[test]
fn an_anchor_may_be_named_again() {
    assert_eq!(read("a: &x 1\nb: &x 2\nc: *x\n"), "{a=1@1:7 b=2@2:7 c=2@2:7}");
}

#[test]
fn a_list_may_end_below_its_key() {
    assert_eq!(read("a:\n  b: [\n    x\n  ]\n  c: {\n  }\n"), "{a={b=[x@3:5] c={}}}");
}

#[test]
fn line_ends() {
    assert_eq!(read("a: |\r\n  x\r\n  y\r\nb: 1\r\n"), "{a=\"x\ny\n@2:3 b=1@4:4}");
}

#[test]
fn what_a_copy_from_elsewhere_brings_along_is_named() {
    let said = read("version:\u{a0}'3'\n\nservices:\n  web: {}\n");
    assert!(said.starts_with("1:9: a no-break space follows the `:`"), "{said}");
    let said = read("```yaml\nservices: {}\n```\n");
    assert!(said.starts_with("1:1: this line is Markdown"), "{said}");
}
