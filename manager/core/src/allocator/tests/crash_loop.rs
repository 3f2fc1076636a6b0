//! Services whose tasks keep failing share their network with others.

use super::*;

/// Lets all running tasks of the services fail, once a second.
fn crash(world: &mut Testbed, history: &mut History, services: &[ServiceId], seconds: u32) {
    for _ in 0..seconds {
        let tasks: Vec<Task> = services.iter().flat_map(|id| live(world, id)).collect();
        for task in tasks.iter().filter(|task| task.status.state == TaskState::Running) {
            world.set_task(&task.clone().into(), TaskState::Failed);
        }
        world.settle(SECOND);
        history.check(&world.view(), world.now);
    }
}

#[test]
fn crashing_services_leave_addresses_for_others() {
    for (services, replicas, ipv6) in [(1, 14, false), (1, 14, true), (7, 2, false)] {
        let (mut world, mut history) = (cluster(ClusterSpec::default(), &["n1"]), History::default());
        let back = network(&mut world, "back", |s| (s.subnets, s.ipv6) = (vec![subnet("10.1.0.0/26")], ipv6));
        let apps: Vec<_> =
            (0..services).map(|n| world.service(on(&format!("app{n}"), replicas, &[back]))).collect();
        crash(&mut world, &mut history, &apps, 30);
        // One task starts at once. After a quarantine, tasks get all 61 addresses that no service or other task needs.
        for (wanted, seconds) in [(1, 1), (61 - 14 - services - 1, 50)] {
            let db = world.service(on("db", wanted, &[back]));
            crash(&mut world, &mut history, &apps, seconds);
            let running =
                live(&world, &db).into_iter().filter(|task| task.status.state == TaskState::Running);
            assert_eq!(running.count() as u64, wanted, "beside {services} services");
        }
    }
}
