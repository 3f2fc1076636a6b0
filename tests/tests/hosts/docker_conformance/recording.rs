//! The normalized responses to the scenario, and their file.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Responses by host and request, such as `w1 GET /networks/<front>`.
pub(super) type Responses = BTreeMap<String, Value>;

/// The responses of each step, in the order of the scenario.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Recording(pub(super) Vec<(String, Responses)>);

impl Recording {
    pub(super) fn step(&self, name: &str) -> &Responses {
        let found = self.0.iter().find(|(step, _)| step == name);
        &found
            .unwrap_or_else(|| {
                panic!("step `{name}` is not recorded: see docs/contributing/testing-reference.md")
            })
            .1
    }

    /// Returns a line with the name of each step, followed by a line for each response that differs from the step before.
    /// A request without a response was not repeated.
    pub(super) fn to_text(&self) -> String {
        let (mut lines, mut before) = (Vec::new(), &Responses::new());
        for (step, responses) in &self.0 {
            lines.push(json!(step));
            let gone = before.keys().filter(|request| !responses.contains_key(*request));
            lines.extend(gone.map(|request| json!([request])));
            let changed =
                responses.iter().filter(|(request, response)| before.get(*request) != Some(response));
            lines.extend(changed.map(|(request, response)| json!([request, response])));
            before = responses;
        }
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    pub(super) fn parse(text: &str) -> Recording {
        let mut steps: Vec<(String, Responses)> = Vec::new();
        for line in text.lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            if let Some(step) = line.as_str() {
                let before = steps.last().map(|(_, responses)| responses.clone());
                steps.push((step.to_owned(), before.unwrap_or_default()));
                continue;
            }
            let (request, responses) = (line[0].as_str().unwrap(), &mut steps.last_mut().unwrap().1);
            match line.get(1) {
                Some(response) => responses.insert(request.to_owned(), response.clone()),
                None => responses.remove(request),
            };
        }
        Recording(steps)
    }
}

#[test]
fn a_recording_is_read_as_it_was_written() {
    let step = |name: &str, responses: Value| (name.to_owned(), serde_json::from_value(responses).unwrap());
    let recording = Recording(vec![
        step("first", json!({"a": 1, "b": null, "c": 1})),
        step("second", json!({"a": 1, "c": 2})),
    ]);
    assert_eq!(recording.to_text().lines().count(), 7);
    assert_eq!(Recording::parse(&recording.to_text()), recording);
}
