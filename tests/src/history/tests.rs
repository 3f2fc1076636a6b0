//! Histories that are known to be good or bad, and a comparison with an exhaustive search.

use proptest::prelude::*;

use super::Outcome::{AlreadyExists, Done, NotFound, OutOfSequence, Unavailable, Unknown};
use super::*;

/// Times of the call and the response, the call, and its outcome.
type Row = (u64, u64, Action, Outcome);

const CREATED: Row = (0, 1, create(0, 1), Done);
const REMOVE: Action = Action::Remove { key: 0, origin: 1 };
const ABSENT: Action = Action::Get { key: 0, found: None };

const fn create(key: usize, value: u32) -> Action {
    Action::Create { key, value }
}

/// Returns the service of [`CREATED`] with this value.
fn entry(value: u32) -> Entry {
    Entry { origin: 1, value }
}

fn update(from: u32, value: u32) -> Action {
    Action::Update { key: 0, from: entry(from), value }
}

fn get(value: u32) -> Action {
    Action::Get { key: 0, found: Some(entry(value)) }
}

fn operations(rows: &[Row]) -> Vec<Operation> {
    let time = Duration::from_secs;
    let operation = |&(called, returned, action, outcome): &Row| Operation {
        manager: "m1",
        called: time(called),
        returned: time(returned),
        action,
        outcome,
    };
    rows.iter().map(operation).collect()
}

/// Checks [`CREATED`], followed by these rows.
fn check(rows: &[Row], watches: Vec<Watch>) -> Result<(), String> {
    History { operations: operations(&[&[CREATED], rows].concat()), watches }.check()
}

#[test]
fn concurrent_and_lost_calls_may_take_effect_in_any_order() {
    let good: [&[Row]; 5] = [
        &[(2, 9, update(1, 2), Done), (3, 4, get(1), Done), (5, 6, get(2), Done)],
        &[(2, 5, update(1, 2), OutOfSequence), (3, 4, update(1, 3), Done)],
        &[(2, 3, update(1, 2), Unknown), (4, 5, get(1), Done), (6, 7, get(2), Done)],
        &[(2, 3, update(1, 2), Unknown), (4, 5, update(1, 3), Done), (6, 7, get(3), Done)],
        &[(2, 3, REMOVE, Unknown), (4, 5, update(1, 2), NotFound), (6, 7, create(0, 3), Done)],
    ];
    for rows in good {
        assert_eq!(check(rows, Vec::new()), Ok(()));
    }
}

/// Their combinations, for the three keys without a service, would be a billion.
#[test]
fn many_lost_creations_are_checked() {
    let lost = (2..3002).map(|value| (2, 3, create(1 + value as usize % 3, value), Unknown));
    let rows =
        Vec::from_iter(lost.chain([(4, 5, update(1, 4000), Done), (6, 7, create(1, 4001), AlreadyExists)]));
    assert_eq!(check(&rows, Vec::new()), Ok(()));
}

#[test]
fn known_anomalies_are_not_linearizable() {
    let updated = (2, 3, update(1, 2), Done);
    let second = Some(Entry { origin: 3, value: 3 });
    let torn = Action::List([Some(entry(1)), second, None, None]);
    let revived = Action::Get { key: 1, found: second };
    let bad: [(&str, &[Row]); 10] = [
        ("stale read", &[updated, (4, 5, get(1), Done)]),
        ("lost write", &[(2, 3, ABSENT, Done)]),
        ("read goes back", &[(2, 9, update(1, 2), Done), (3, 4, get(2), Done), (5, 6, get(1), Done)]),
        ("read from the future", &[(2, 3, get(2), Done), (4, 5, update(1, 2), Unknown)]),
        ("two winners", &[updated, (2, 3, update(1, 3), Done)]),
        ("failed write is visible", &[(2, 3, update(1, 2), Unavailable), (4, 5, get(2), Done)]),
        ("stale rejection", &[(2, 3, REMOVE, Done), (4, 5, create(0, 2), AlreadyExists)]),
        ("stale update without a change", &[updated, (4, 5, update(1, 1), Done)]),
        (
            "list of two instants",
            &[(2, 9, torn, Done), (3, 4, update(1, 2), Done), (5, 6, create(1, 3), Done)],
        ),
        (
            "write is applied twice",
            &[
                (2, 3, create(1, 3), Unknown),
                (4, 5, Action::Remove { key: 1, origin: 3 }, Done),
                (6, 7, revived, Done),
            ],
        ),
    ];
    for (name, rows) in bad {
        assert!(check(rows, Vec::new()).is_err_and(|e| e.starts_with("not linearizable")), "{name}");
    }
}

#[test]
fn a_watch_reports_each_write_once_and_in_order() {
    let rows = [
        (3, 4, update(1, 2), Done),
        (5, 6, update(2, 3), Done),
        (7, 8, create(1, 4), Done),
        (9, 10, REMOVE, Done),
        (11, 12, create(2, 5), Unavailable),
        (11, 12, create(3, 6), Unknown),
        (21, 22, Action::Get { key: 3, found: None }, Done),
    ];
    let received = Duration::from_secs(20);
    let written =
        |key, origin, value| Event { received, key, entry: Entry { origin, value }, is_removal: false };
    let (two, three, four) = (written(0, 1, 2), written(0, 1, 3), written(1, 4, 4));
    let removed = Event { is_removal: true, ..three };
    let watched = |events: &[Event], is_complete| {
        let (initial, synced) = ([Some(entry(1)), None, None, None], Duration::from_secs(2));
        check(
            &rows,
            vec![Watch { initial, synced, events: events.to_vec(), is_complete, ..Watch::default() }],
        )
    };
    assert_eq!(watched(&[two, three, four, removed], true), Ok(()));
    assert_eq!(watched(&[two, three], false), Ok(()));
    let bad: [(&[Event], bool, &str); 8] = [
        (&[three], false, "gap or duplicate"),
        (&[two, two], false, "gap or duplicate"),
        (&[two, removed], false, "gap or duplicate"),
        (&[two, three, removed], false, "no event for"),
        (&[two, three, four], true, "no event for"),
        (&[two, four, three], false, "out of order"),
        (&[two, three, four, removed, written(2, 5, 5)], true, "a write that has failed"),
        (&[two, three, four, removed, written(3, 6, 6)], true, "not linearizable"),
    ];
    for (events, is_complete, problem) in bad {
        let result = watched(events, is_complete);
        assert!(result.as_ref().is_err_and(|e| e.contains(problem)), "{events:?}: {result:?}");
    }
}

/// The definition of linearizability: tries every order that respects the times.
fn has_order(state: State, rest: &[Operation]) -> bool {
    let has_responded = |operation: &&Operation| operation.outcome != Unknown;
    let Some(first_response) = rest.iter().filter(has_responded).map(|one| one.returned).min() else {
        return true;
    };
    rest.iter().enumerate().filter(|(_, one)| one.called <= first_response).any(|(index, one)| {
        one.action.apply(state).is_some_and(|(outcome, next)| {
            [outcome, Unknown].contains(&one.outcome)
                && has_order(next, &[&rest[..index], &rest[index + 1..]].concat())
        })
    })
}

/// Runs the steps on a server that sometimes responds from an earlier state, or loses its response.
fn faulty_history(steps: &[(usize, usize, usize, u64, u64, u8)]) -> Vec<Row> {
    let mut states = vec![State::default()];
    let rows = steps.iter().zip(1..).map(|(&(kind, key, age, before, after, fault), value)| {
        let (now, old) = (states[states.len() - 1], states[states.len().saturating_sub(1 + age)]);
        let state = if fault == 0 { old } else { now };
        let action = match (kind, old[key]) {
            (0, _) => Action::List(state),
            (1, Some(from)) => Action::Update { key, from, value },
            (2, Some(Entry { origin, .. })) => Action::Remove { key, origin },
            _ => create(key, value),
        };
        let (outcome, next) = action.apply(state).unwrap();
        states.push(if fault < 2 { now } else { next });
        let at = 10 + 2 * u64::from(value);
        (at - before, at + after, action, if [1, 2].contains(&fault) { Unknown } else { outcome })
    });
    rows.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn the_checker_agrees_with_an_exhaustive_search(
        steps in prop::collection::vec((0..4usize, 0..2usize, 0..3usize, 0..4u64, 0..4u64, 0..6u8), 1..10),
    ) {
        let operations = operations(&faulty_history(&steps));
        prop_assert_eq!(linearizability::check(&operations).is_ok(), has_order(State::default(), &operations));
    }
}
