//! Examples of the user namespaces that the services of the operator require.

use super::*;
use swarm_types::service::UpdateState;

#[test]
fn an_exemption_survives_the_deploys_of_the_user() {
    let with = |userns: Userns, image: &str| {
        let mut web = spec("shop", "web", []);
        let container = &mut Arc::make_mut(&mut web.task).container;
        (container.privileges.userns, container.image) = (userns, image.into());
        web
    };
    let mut world = World::new();
    world.deploy(true, with(Userns::Unset, "a")).unwrap();
    assert!(world.deploy(true, with(Userns::Host, "a")).unwrap_err().contains("a host namespace"));
    world.deploy(false, with(Userns::Host, "a")).unwrap();
    for (sent, image) in [(Userns::Host, "b"), (Userns::Unset, "c")] {
        world.deploy(true, with(sent, image)).unwrap();
        assert_eq!(world.userns("shop_web"), Some(Userns::Host));
    }
}

#[test]
fn a_volume_of_an_admin_that_may_rule_a_namespace_out_lifts_the_requirement() {
    use swarm_types::container::{Mount, MountKind, VolumeMount};
    let with = |kind: &str, image: &str| {
        let options =
            [("type", kind), ("device", "/data")].map(|(key, value)| (key.into(), value.into())).into();
        let kind = MountKind::Volume(VolumeMount { options, ..VolumeMount::default() });
        let mut web = spec("shop", "web", []);
        let container = &mut Arc::make_mut(&mut web.task).container;
        container.mounts =
            vec![Mount { kind, source: "shop_data".into(), target: "/data".into(), read_only: false }];
        container.image = image.into();
        web
    };
    for (kind, is_new, expected) in
        [("ramfs", true, Userns::Private), ("ext4", false, Userns::Private), ("ext4", true, Userns::Required)]
    {
        let mut world = World::new();
        assert!(world.deploy(true, with(kind, "a")).unwrap_err().contains("may not have"));
        world.deploy(false, with(kind, "a")).unwrap();
        if is_new {
            world.remove(false, "shop_web").unwrap();
        }
        world.deploy(true, with(kind, "b")).unwrap();
        assert_eq!(world.userns("shop_web"), Some(expected), "{kind}, {is_new}");
    }
}

#[test]
fn the_requirement_returns_when_an_admin_ends_an_exemption() {
    let with = |userns: Userns, image: &str| {
        let mut web = spec("shop", "web", [OWN[5]]);
        let container = &mut Arc::make_mut(&mut web.task).container;
        (container.privileges.userns, container.image) = (userns, image.into());
        web
    };
    for (by_user, images, expected) in [
        ([true, true], &["b", "c"][..], Userns::Required),
        ([false, true], &["b"][..], Userns::Required),
        ([false, false], &["b"][..], Userns::Private),
    ] {
        let mut world = World::new();
        world.deploy(by_user[0], with(Userns::Unset, "a")).unwrap();
        world.deploy(by_user[1], with(Userns::Unset, "b")).unwrap();
        for image in images {
            world.deploy(false, with(Userns::Host, image)).unwrap();
        }
        world.deploy(false, with(Userns::Private, "b")).unwrap();
        assert_eq!(world.userns("shop_web"), Some(expected), "{by_user:?}");
    }
}

#[test]
fn a_new_pre_deploy_step_requires_a_user_namespace() {
    let mut world = World::new();
    let mut web = spec("shop", "web", []);
    world.deploy(false, web.clone()).unwrap();
    let step = swarm_types::service::pre_deploy::PreDeploy {
        command: vec!["id".into()],
        timeout: std::time::Duration::from_secs(60),
        on_rollback: Vec::new(),
    };
    web.pre_deploy = Some(step.into());
    world.deploy(true, web).unwrap();
    let web = world.store.view().service_by_name("shop_web").unwrap().clone();
    assert_eq!(web.newest_spec().task.container.privileges.userns, Userns::Required);
}

#[test]
fn the_user_can_undo_a_paused_update_but_not_a_finished_one_without_a_user_namespace() {
    for (state, expected) in
        [(UpdateState::Paused, Userns::Private), (UpdateState::Completed, Userns::Required)]
    {
        let mut world = World::new();
        world.deploy(false, spec("shop", "web", [])).unwrap();
        world.deploy(true, spec("shop", "web", [OWN[6]])).unwrap();
        let mut web = Service::clone(world.store.view().service_by_name("shop_web").unwrap());
        web.releases
            .current
            .set_status(Some(swarm_types::service::UpdateStatus { state, ..Default::default() }));
        let pause = |draft: &mut Draft, _: &mut Context<'_>| {
            draft.put_service(web);
            Ok(())
        };
        world.run(false, pause).unwrap();
        let web = world.store.view().service_by_name("shop_web").unwrap().clone();
        world.run(true, |draft, _| service::rollback(draft, &web.id, web.meta.version)).unwrap();
        assert_eq!(world.userns("shop_web"), Some(expected), "{state:?}");
    }
}

/// Tries all sequences of four restarts and rollbacks, for a service from before user namespaces were on.
#[test]
fn no_finished_command_of_the_user_takes_a_user_namespace_away() {
    let turn = |world: &mut World, is_on: bool| {
        let set = |draft: &mut Draft, _: &mut Context<'_>| {
            let mut cluster = Cluster::clone(draft.cluster().unwrap());
            cluster.spec.user_namespaces = Some(is_on);
            draft.put_cluster(cluster);
            Ok(())
        };
        world.run(false, set).unwrap();
    };
    for rollbacks in 0..16_u8 {
        let (mut world, mut web) = (World::without_office(), spec("shop", "web", []));
        turn(&mut world, false);
        world.deploy(false, web.clone()).unwrap();
        assert_eq!(world.userns("shop_web"), Some(Userns::Unset));
        turn(&mut world, true);
        Arc::make_mut(&mut web.task).force_update += 1;
        world.deploy(false, web.clone()).unwrap();
        for step in 0..4 {
            if (rollbacks >> step) & 1 == 1 {
                let old = world.store.view().service_by_name("shop_web").unwrap().clone();
                world.run(true, |draft, _| service::rollback(draft, &old.id, old.meta.version)).unwrap();
            } else {
                Arc::make_mut(&mut web.task).force_update += 1;
                world.deploy(true, web.clone()).unwrap();
            }
            assert!(world.userns("shop_web").unwrap().is_own(), "{rollbacks:04b}, step {step}");
        }
    }
}
