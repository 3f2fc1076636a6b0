//! Ports and domains that move while a pre-deploy step runs.

use super::*;

/// Returns the services that have a port or domain.
fn holders(world: &Testbed) -> String {
    let view = world.view();
    let of = |service: &Arc<Service>| {
        let ports = service.endpoint.ports.iter().map(|port| port.published.to_string());
        let all = ports.chain(service.spec.domains.iter().map(|domain| domain.name.clone()));
        Vec::from_iter(all.map(|one| format!("{}={one}", service.spec.annotations.name)))
    };
    let mut all = Vec::from_iter(view.services().flat_map(of));
    all.sort();
    all.join(" ")
}

#[test]
fn the_holder_keeps_a_port_or_domain_until_the_step_has_succeeded() {
    let cases: [(&[&str], &[&str]); 5] = [
        (&["old o:1 X"], &["new n:1 step X"]),
        (&["old o:1 X", "new n:1"], &["new n:2 step X"]),
        (&["old o:1 X", "web w:1"], &["new n:1 X", "web w:2 step"]),
        (&["old o:1 X", "new n:1"], &["new n:1 X", "old o:2 step"]),
        (&["old o:1 X", "new n:1"], &["old o:1", "new n:2 step X"]),
    ];
    for (moved, (before, after)) in
        ["8080", "shop.example"].into_iter().flat_map(|one| cases.map(|case| (one, case)))
    {
        let [before, after] =
            [before, after].map(|file| Vec::from_iter(file.iter().map(|one| one.replace('X', moved))));
        let [before, after] = [&before, &after].map(|file| Vec::from_iter(file.iter().map(String::as_str)));
        let mut world = first(&before);
        for (end, holder) in [(TaskState::Failed, "old"), (TaskState::Complete, "new")] {
            begin(&mut world, &after).unwrap_or_else(|why| panic!("{after:?}: {why}"));
            world.settle(MINUTE);
            assert_eq!(holders(&world), format!("old={moved}"), "{after:?}");
            end_steps(&mut world, end);
            assert_eq!(holders(&world), format!("{holder}={moved}"), "{after:?}");
        }
        assert_eq!(states(&world), [Succeeded, Failed, Succeeded], "{after:?}");
    }
}

#[test]
fn a_holder_goes_at_once_if_no_step_runs_or_the_step_needs_its_successor() {
    for (after, step_count) in
        [(["new n:1 8080", "web w:1 step"], 0), (["new n:1 8080", "web w:2 step after=new"], 1)]
    {
        let mut world = first(&["old o:1 8080", "web w:1 step"]);
        deploy(&mut world, &after);
        assert_eq!((holders(&world).as_str(), steps(&world).len()), ("new=8080", step_count));
    }
}

#[test]
fn a_move_without_an_order_is_refused() {
    for (after, why) in [
        (["a a:1 9090", "b b:1 8080", "web w:2 step"], "services a and b cannot exchange"),
        (["a a:1", "b b:1 8080", "web w:2 step after=b"], "the step depends on service b"),
    ] {
        let mut world = first(&["a a:1 8080", "b b:1 9090", "web w:1 step"]);
        let refusal = begin(&mut world, &after).unwrap_err().to_string();
        assert!(refusal.contains(why) && refusal.ends_with("add it in the next"), "{refusal}");
    }
}
