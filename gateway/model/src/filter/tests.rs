mod table;

use super::node::NodeFilter;
use super::prune::PRUNE;
use super::*;

const NOW: Timestamp = Timestamp(1_800_000_000_000);
const DAY_MS: u64 = 86_400_000;

#[test]
fn flags_and_json_give_the_same_filters() {
    let known = &["label", "name"];
    let flags = ["label=a=b", " Label = c ", "name=x"].map(String::from);
    let flags = Filters::from_flags(&flags, known).unwrap();
    for json in
        [r#"{"label":{"a=b":true,"c":true},"name":["x"]}"#, r#"{"name":{"x":true},"label":["a=b","c"]}"#]
    {
        assert_eq!(Filters::from_json(json, known).unwrap(), flags, "{json}");
    }
    assert!(flags.any("other", |_| false), "a filter that is not given");
}

#[test]
fn labels_are_wanted_or_not() {
    let fits = |filters: &str, labels: &[(&str, &str)]| {
        let labels = labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        Filters::from_json(filters, &["label", "label!"]).unwrap().labels(&labels)
    };
    let both = r#"{"label":["a=b","c"]}"#;
    assert!(fits(both, &[("a", "b"), ("c", "d")]));
    assert!(!fits(both, &[("a", "x"), ("c", "d")]) && !fits(both, &[("a", "b")]));
    let none = r#"{"label!":["keep","tier=db"]}"#;
    assert!(fits(none, &[]) && fits(none, &[("tier", "web")]));
    assert!(!fits(none, &[("keep", "")]) && !fits(none, &[("tier", "db")]), "one is enough");
}

#[test]
fn values_of_a_key_are_alternatives() {
    let filters = |texts: &[&str]| {
        let texts: Vec<String> = texts.iter().map(ToString::to_string).collect();
        Filters::from_flags(&texts, &["name", "dangling"]).unwrap()
    };
    let names = filters(&["name=a", "name=b"]);
    assert!(names.word("name", "B") && !names.word("name", "c"));
    let flag = |texts: &[&str]| filters(texts).flag("dangling").ok();
    assert_eq!(flag(&[]), Some(None));
    assert_eq!((flag(&["dangling=True"]), flag(&["dangling=0"])), (Some(Some(true)), Some(Some(false))));
    assert_eq!(flag(&["dangling=1", "dangling=false"]), Some(None), "both");
    assert_eq!(flag(&["dangling=maybe"]), None);
}

#[test]
fn unknown_and_malformed_ones_are_refused() {
    for (json, part) in [
        ("[]", "expected"),
        (r#"{"label":[1]}"#, "expected"),
        (r#"{"color":["red"]}"#, "invalid filter 'color': valid filters are label, name"),
    ] {
        let said = Filters::from_json(json, &["label", "name"]).unwrap_err().to_string();
        assert!(said.contains(part), "{json}: {said}");
    }
    let flag = |text: &str| Filters::from_flags(&[text.to_owned()], &["role"]);
    assert!(flag("role").is_err() && flag("colour=red").is_err());
    let role = |value: &str| NodeFilter::new(flag(&format!("role={value}")).unwrap()).map(drop);
    assert_eq!(role("Worker"), Ok(()));
    assert!(role("boss").unwrap_err().to_string().contains("'role=boss': valid values are manager, worker"));
}

#[test]
fn times_are_as_people_write_them() {
    let until = |text: &str| Filters::from_flags(&[format!("until={text}")], PRUNE).unwrap().until(NOW);
    assert_eq!(until("24h"), Ok(Some(Timestamp(NOW.0 - DAY_MS))));
    assert_eq!(until("1690000000"), Ok(Some(Timestamp(1_690_000_000_000))));
    assert!(until("yesterday").unwrap_err().to_string().contains("until=yesterday"));
}
