//! Finds the differences between Docker's responses and swarmd's, and those of them that no line of `differences.txt` accepts.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::recording::{Recording, Responses};

#[derive(Debug)]
pub(super) struct Difference {
    /// Request and field, without the names of objects.
    kind: String,
    /// `STEP: HOST REQUEST FIELD: DOCKER != SWARMD`.
    text: String,
}

pub(super) struct Report {
    /// An example of each kind of difference that is not accepted.
    pub(super) unexplained: Vec<String>,
    /// Number of kinds that are accepted.
    pub(super) accepted: usize,
    /// Patterns that accepted nothing.
    pub(super) unused: Vec<String>,
}

pub(super) struct Comparison<'a> {
    docker: &'a Recording,
    /// Kinds of all fields in Docker's responses. Other fields are extensions, which swarmd may add.
    known: BTreeSet<String>,
    patterns: Vec<&'a str>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(docker: &'a Recording, accepted: &'a str) -> Self {
        let mut known = BTreeSet::new();
        for (request, response) in docker.0.iter().flat_map(|(_, responses)| responses) {
            add_fields(&mut known, &format!("{} ", kind(request)), response);
        }
        let lines = accepted.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let pattern = |line: &'a str| line.split_once(" # ").unwrap_or_else(|| panic!("no reason: {line}")).0;
        Comparison { docker, known, patterns: lines.map(|line| pattern(line).trim_end()).collect() }
    }

    pub(super) fn differences(&self, step: &str, ours: &Responses) -> Vec<Difference> {
        let (docker, mut found) = (self.docker.step(step), Vec::new());
        for (request, response) in ours {
            // Only swarmd's manager has the worker's containers. A missing or a further object shows in its list.
            let of_worker = || docker.get(&request.replacen("m1 GET /containers", "w1 GET /containers", 1));
            if let Some(expected) = docker.get(request).or_else(of_worker) {
                self.compare(
                    &format!("{step}: "),
                    &format!("{request} "),
                    Some(expected),
                    Some(response),
                    &mut found,
                );
            }
        }
        found
    }

    fn compare(
        &self,
        step: &str,
        at: &str,
        docker: Option<&Value>,
        ours: Option<&Value>,
        found: &mut Vec<Difference>,
    ) {
        match (docker, ours) {
            (Some(Value::Object(docker)), Some(Value::Object(ours))) => {
                for key in docker.keys().chain(ours.keys().filter(|key| !docker.contains_key(*key))) {
                    let at = format!("{at}.{key}");
                    if docker.contains_key(key) || key.starts_with('[') || self.known.contains(&kind(&at)) {
                        self.compare(step, &at, docker.get(key), ours.get(key), found);
                    }
                }
            }
            (Some(Value::Array(docker)), Some(Value::Array(ours))) => {
                for n in 0..docker.len().max(ours.len()) {
                    self.compare(step, &format!("{at}.[{n}]"), docker.get(n), ours.get(n), found);
                }
            }
            _ if docker == ours => {}
            (None, Some(Value::Null)) => {}
            (Some(Value::Number(a)), Some(Value::Number(b))) if a.as_f64() == b.as_f64() => {}
            _ => {
                let [docker, ours] =
                    [docker, ours].map(|value| value.map_or("absent".into(), Value::to_string));
                found.push(Difference { kind: kind(at), text: format!("{step}{at}: {docker} != {ours}") });
            }
        }
    }

    pub(super) fn is_accepted(&self, difference: &Difference) -> bool {
        self.patterns.iter().any(|pattern| matches(pattern, &difference.text))
    }

    pub(super) fn report(&self, all: &[Difference]) -> Report {
        let (accepted, others): (Vec<_>, Vec<_>) = all.iter().partition(|one| self.is_accepted(one));
        let mut kinds: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        others.iter().for_each(|one| kinds.entry(&one.kind).or_default().push(&one.text));
        let is_unused = |pattern: &&&str| !accepted.iter().any(|one| matches(pattern, &one.text));
        Report {
            unexplained: kinds
                .values()
                .map(|texts| format!("{:.400} ({} times)", texts[0], texts.len()))
                .collect(),
            accepted: accepted.iter().map(|one| &one.kind).collect::<BTreeSet<_>>().len(),
            unused: self.patterns.iter().filter(is_unused).map(ToString::to_string).collect(),
        }
    }
}

fn add_fields(known: &mut BTreeSet<String>, at: &str, value: &Value) {
    let fields = value.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value));
    for (key, value) in fields.chain(value.as_array().into_iter().flatten().map(|value| ("[]", value))) {
        let at = format!("{at}.{}", if key.starts_with('[') { "[]" } else { key });
        add_fields(known, &at, value);
        known.insert(at);
    }
}

/// Removes the host, and the content of all brackets except for the type and action of an event in the list of events.
fn kind(request: &str) -> String {
    let request = request.split_once(' ').unwrap().1;
    let (opening, closing) = if request.starts_with("GET /events .") { ("<", ">") } else { ("<[", ">]") };
    let mut depth = 0;
    let is_outside = |c: &char| {
        depth -= usize::from(closing.contains(*c));
        let is_outside = depth == 0;
        depth += usize::from(opening.contains(*c));
        is_outside
    };
    request.chars().filter(is_outside).collect()
}

/// True if the text has the pattern's parts between `*`, in their order.
fn matches(pattern: &str, text: &str) -> bool {
    pattern.split('*').try_fold(text, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[test]
fn only_fields_that_docker_never_has_may_be_added() {
    let responses = |body: Value| Responses::from([("m1 GET /services/<web>".to_owned(), body)]);
    let docker = Recording(vec![
        ("create".into(), responses(json!({"Name": "web", "Labels": {}, "Size": 1, "Mode": null}))),
        ("release".into(), responses(json!({"UpdateStatus": 1}))),
    ]);
    let comparison = Comparison::new(&docker, "*/services/* .Size: 1 != # a reason\n.Other # a reason");
    let ours = json!({"Name": "db", "Labels": {"[a]": 1}, "Size": 2, "UpdateStatus": 1, "Schedule": 1});
    let report = comparison.report(&comparison.differences("create", &responses(ours)));
    let fields = [
        ".Labels.[a]: absent != 1",
        ".Mode: null != absent",
        r#".Name: "web" != "db""#,
        ".UpdateStatus: absent != 1",
    ];
    assert_eq!(
        report.unexplained,
        fields.map(|field| format!("create: m1 GET /services/<web> {field} (1 times)"))
    );
    assert_eq!((report.accepted, report.unused), (1, vec![".Other".to_owned()]));
}
