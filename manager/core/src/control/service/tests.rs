use super::*;
use crate::control::DeniedKind;
use crate::store::{Store, View};
use swarm_types::id::{IdSource, Seed};
use swarm_types::service::UpdateStatus;
use swarm_types::testing;
use swarm_types::time::Timestamp;

/// A store, and functions that run commands on it as a manager does.
struct Testbed {
    store: Store,
    ids: IdSource,
    version: u64,
}

impl Testbed {
    fn new() -> Testbed {
        Testbed { store: Store::default(), ids: IdSource::new(Seed(1)), version: 0 }
    }
    fn run<T>(
        &mut self,
        command: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
    ) -> Result<T, Denied> {
        let now = Timestamp(1000 + self.version);
        let mut draft = Draft::new(self.store.view(), now);
        let out = command(&mut draft, &mut Context { now, ids: &mut self.ids })?;
        self.version += 1;
        self.store.apply(self.version, &draft.into_transaction()).unwrap();
        Ok(out)
    }
    fn create(&mut self, spec: ServiceSpec) -> Result<ServiceId, Denied> {
        self.run(|draft, ctx| create(draft, spec, ctx))
    }
    fn update(&mut self, id: ServiceId, spec: ServiceSpec) -> Result<(), Denied> {
        let version = self.get(id).meta.version;
        self.run(|draft, _| update(draft, &id, version, spec))
    }
    fn get(&self, id: ServiceId) -> Service {
        Service::clone(self.store.view().service(&id).unwrap())
    }
}

fn web() -> ServiceSpec {
    testing::service("web").replicas(3).build()
}

#[test]
fn a_name_is_taken_once() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    assert_eq!(world.get(id).spec_version, 1);
    let denied = world.create(testing::service("WEB").build()).unwrap_err();
    assert_eq!(denied.to_string(), "service web already exists");
    assert_eq!(denied.kind(), DeniedKind::AlreadyExists);
}

#[test]
fn created_and_removed_many_times_under_one_name() {
    let mut world = Testbed::new();
    for _ in 0..10 {
        let id = world.create(web()).unwrap();
        world.run(|draft, _| remove(draft, &id)).unwrap();
        assert_eq!(world.run(|draft, _| remove(draft, &id)).unwrap_err().kind(), DeniedKind::NotFound);
    }
    assert_eq!(world.store.view().services().count(), 0);
}

#[test]
fn invalid_specs_are_denied() {
    let denied = Testbed::new().create(testing::service("-").build()).unwrap_err();
    assert_eq!(denied.kind(), DeniedKind::InvalidArgument);
}

#[test]
fn the_second_update_of_one_read_is_out_of_sequence() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    let read = world.get(id).meta.version;
    let spec = |n| testing::service("web").replicas(n).build();
    world.run(|draft, _| update(draft, &id, read, spec(4))).unwrap();
    let denied = world.run(|draft, _| update(draft, &id, read, spec(5))).unwrap_err();
    assert_eq!((denied.to_string().as_str(), denied.kind()), ("update out of sequence", DeniedKind::Aborted));
}

#[test]
fn what_the_cluster_notes_of_a_service_is_in_no_updates_way() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    let read = world.get(id).meta.version;
    let noted = |draft: &mut Draft| {
        draft.put_service(testing::with_update(get(draft, &id)?, UpdateState::Updating));
        Ok::<_, Denied>(())
    };
    world.run(|draft, _| noted(draft)).unwrap();
    assert_ne!(world.get(id).meta.version, read);
    world.run(|draft, _| update(draft, &id, read, testing::service("web").replicas(4).build())).unwrap();
    let again = world.run(|draft, _| update(draft, &id, read, web()));
    assert_eq!(again, Err(Denied::OutOfSequence), "the spec was changed since");
}

#[test]
fn labels_and_scale_do_not_touch_the_template() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    let labelled = testing::service("web").replicas(5).with(|spec, _| {
        spec.annotations.labels.insert("a".into(), "b".into());
    });
    world.update(id, labelled.build()).unwrap();
    let service = world.get(id);
    assert_eq!(service.spec_version, 1);
    assert_eq!(service.spec.annotations.labels["a"], "b");
    assert_eq!(service.previous_spec(), Some(&web()));
    world.update(id, testing::service("web").image("image:2").build()).unwrap();
    assert_eq!(world.get(id).spec_version, 2);
}

#[test]
fn names_and_modes_stay() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    for spec in [testing::service("other").build(), testing::service("web").global().build()] {
        assert_eq!(world.update(id, spec).unwrap_err().kind(), DeniedKind::InvalidArgument);
    }
}

#[test]
fn who_scales_during_an_update_still_returns_to_what_was_before_it() {
    let image = |image: &str, replicas| ServiceSpec {
        mode: Mode::Replicated { replicas },
        ..testing::service("web").image(image).build()
    };
    let mut service = Service { spec: image("a", 2), ..Service::default() };
    let mut draft = Draft::new(View::default(), Timestamp(1));
    change::replace_spec(&draft, &mut service, image("b", 2), None);
    change::replace_spec(&draft, &mut service, image("b", 5), None);
    assert_eq!(service.previous_spec(), Some(&image("a", 5)));
    assert_eq!(service.spec, image("b", 5));
    let (mut service, id) = (testing::with_update(service, UpdateState::Paused), ServiceId::new("s"));
    draft.put_service(Service { id, ..service.clone() });
    let version = draft.service(&id).unwrap().meta.version;
    update(&mut draft, &id, version, image("b", 7)).unwrap();
    assert_eq!(draft.service(&id).unwrap().previous_spec(), Some(&image("a", 7)), "also when it has stopped");
    service.releases.current.note(Event::Proven);
    change::replace_spec(&draft, &mut service, image("b", 3), None);
    assert_eq!(service.previous_spec(), Some(&image("b", 5)), "as Docker: the last change");
}

#[test]
fn rollback_swaps_the_specs() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    let version = world.get(id).meta.version;
    let denied = world.run(|draft, _| rollback(draft, &id, version)).unwrap_err();
    assert_eq!(denied.to_string(), "service web does not have a previous spec");
    let second = testing::service("web").image("image:2").build();
    world.update(id, second.clone()).unwrap();
    let version = world.get(id).meta.version;
    world.run(|draft, _| rollback(draft, &id, version)).unwrap();
    let service = world.get(id);
    assert_eq!((&service.spec, service.previous_spec()), (&web(), Some(&second)));
    assert_eq!(service.spec_version, 3, "it only grows");
    assert_eq!(service.update_status().unwrap().state, UpdateState::RollbackStarted);
}

#[test]
fn an_equal_spec_wakes_a_paused_update_and_nothing_else() {
    let mut world = Testbed::new();
    let id = world.create(web()).unwrap();
    world.update(id, web()).unwrap();
    assert_eq!(world.get(id).meta.version, 1, "nothing was written");
    let sent = ServiceSpec { sent: "{}".into(), ..web() };
    world.update(id, sent.clone()).unwrap();
    let now = world.get(id);
    assert_eq!(
        (now.meta.version, &now.spec, now.previous_spec()),
        (3, &sent, None),
        "no rollback leads there"
    );
    let pause = |draft: &mut Draft, _: &mut Context<'_>| {
        let mut service = Service::clone(draft.service(&id).unwrap());
        service
            .releases
            .current
            .set_status(Some(UpdateStatus { state: UpdateState::Paused, ..Default::default() }));
        draft.put_service(service);
        Ok(())
    };
    world.run(pause).unwrap();
    world.update(id, sent).unwrap();
    assert_eq!(world.get(id).update_status(), None);
    assert_eq!(View::clone(&world.store.view()).services().count(), 1);
}

fn with_domains(name: &str, domains: &[&str]) -> ServiceSpec {
    let domains = domains.iter().map(|text| text.parse().unwrap()).collect();
    ServiceSpec { domains, ..testing::service(name).build() }
}

/// Adds the ingress network, over which nodes reach tasks.
fn with_ingress() -> Testbed {
    let mut world = Testbed::new();
    world
        .run(|draft, _| {
            let mut network = swarm_types::network::Network { id: "in".into(), ..Default::default() };
            (network.spec.annotations.name, network.spec.ingress) = ("ingress".into(), true);
            draft.put_network(network);
            Ok(())
        })
        .unwrap();
    world
}

#[test]
fn a_domain_leads_to_one_service() {
    let mut world = with_ingress();
    let id = world.create(with_domains("web", &["a.example", "b.example"])).unwrap();
    assert!(world.get(id).spec.task.gateway, "nodes reach its tasks");
    let denied = world.create(with_domains("api", &["c.example", "a.example:81"])).unwrap_err().to_string();
    assert!(
        denied.contains("a.example is routed to service web") && denied.contains("--domain-rm a.example web")
    );
    let api = world.create(with_domains("api", &["a.example/api"])).unwrap();
    world.update(id, with_domains("web", &["b.example", "a.example:81"])).unwrap();
    assert!(world.update(api, with_domains("api", &["b.example"])).is_err());
    world.update(id, with_domains("web", &["a.example"])).unwrap();
    world.update(api, with_domains("api", &["b.example"])).unwrap();
    let denied = world.create(with_domains("www", &["www.b.example/x,redirect=www.b.example"])).unwrap_err();
    assert!(denied.to_string().contains("specify a different host"), "{denied}");
}

#[test]
fn redirects_in_a_circle_are_refused_or_named() {
    let mut world = with_ingress();
    let (there, back) = ("a.example,redirect=b.example", "b.example,redirect=a.example");
    let denied = world.create(with_domains("web", &[there, back])).unwrap_err().to_string();
    assert!(denied.contains("in a loop from a.example to b.example to a.example:"), "{denied}");
    let paths = ["c.example/old,redirect=d.example", "d.example,redirect=c.example", "d.example/old"];
    world.create(with_domains("paths", &paths)).unwrap();

    let mut is_named = |name: &str, domain: &str| {
        let id = world.create(with_domains(name, &[domain])).unwrap();
        let view = world.store.view();
        let warnings = admission::warnings(&view, &view.service(&id).unwrap().spec);
        warnings.iter().any(|text| text.contains("in a loop"))
    };
    assert!(!is_named("one", there));
    assert!(is_named("two", back));
}

#[test]
fn domains_and_published_ports_exclude_each_other() {
    let port =
        |published, target| swarm_types::network::endpoint::Port { published, target, ..Default::default() };
    let publishing = |name: &str, ports: &[_]| {
        testing::service(name).with(|spec, _| spec.endpoint.ports = ports.to_vec()).build()
    };
    let mut world = with_ingress();
    let proxy = world.create(publishing("proxy", &[port(443, 8443), port(8080, 80)])).unwrap();
    let denied = world.create(with_domains("web", &["a.example"])).unwrap_err().to_string();
    assert_eq!(
        denied,
        "service proxy publishes port 443, on which every node serves domains: free it with `swarmctl service update \
         --publish-rm 8443 proxy`"
    );
    world.update(proxy, publishing("proxy", &[port(8080, 80)])).unwrap();
    world.create(with_domains("web", &["a.example"])).unwrap();
    let denied = world.update(proxy, publishing("proxy", &[port(80, 80)])).unwrap_err().to_string();
    assert!(
        denied.starts_with("every node serves domains on port 80, such as a.example of service web"),
        "{denied}"
    );
    let mut both = with_domains("both", &["b.example"]);
    both.endpoint.ports = vec![port(443, 443)];
    let denied = with_ingress().create(both).unwrap_err().to_string();
    assert!(denied.contains("port 443 is shared by the domains") && !denied.contains("update"), "{denied}");
}

fn labelled(name: &str, image: &str, host: &str, ports: &[u16]) -> ServiceSpec {
    let port = |published: &u16| swarm_types::network::endpoint::Port {
        published: *published,
        target: 80,
        ..Default::default()
    };
    testing::service(name)
        .image(image)
        .with(|spec, _| {
            let rule = format!("traefik.http.routers.{name}.rule");
            spec.annotations.labels.insert(rule, format!("Host(`{host}`)"));
            spec.endpoint.ports = ports.iter().map(port).collect();
        })
        .build()
}

#[test]
fn traefik_s_labels_are_domains_until_a_traefik_is_there() {
    let mut world = with_ingress();
    let warnings = |world: &Testbed, id| {
        let view = View::clone(&world.store.view());
        admission::warnings(&view, &view.service(&id).unwrap().spec)
    };
    let web = world.create(labelled("web", "web:1", "a.example", &[])).unwrap();
    let domains = |world: &Testbed, id| {
        world.get(id).spec.domains.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(domains(&world, web), "a.example");
    let denied = world.create(with_domains("api", &["a.example"])).unwrap_err().to_string();
    assert!(
        denied.contains("by its Traefik labels") && denied.contains("traefik.enable=false web"),
        "{denied}"
    );
    let second = world.create(labelled("second", "web:1", "a.example", &[])).unwrap();
    assert_eq!(domains(&world, second), "", "the first service keeps the name");
    assert!(warnings(&world, second)[0].contains("a.example is routed to service web"));

    let nginx = world.create(labelled("nginx", "nginx:1", "", &[8080])).unwrap();
    let denied = world.create(labelled("other", "nginx:1", "", &[80])).unwrap_err().to_string();
    assert!(
        denied.starts_with("every node serves a.example (service web) on port 80, based on their"),
        "{denied}"
    );
    assert_eq!(world.update(nginx, labelled("nginx", "nginx:1", "", &[80])).unwrap_err().to_string(), denied);
    // Without sites, the port is free; sites that come later wait.
    world.run(|draft, _| remove(draft, &web)).unwrap();
    assert_eq!(domains(&world, second), "a.example", "the name is free");
    world.run(|draft, _| remove(draft, &second)).unwrap();
    world.update(nginx, labelled("nginx", "nginx:1", "", &[80])).unwrap();
    let web = world.create(labelled("web", "web:1", "a.example", &[])).unwrap();
    assert!(warnings(&world, web)[0].contains("while service nginx publishes port 80"));
    world.update(nginx, labelled("nginx", "nginx:1", "", &[80, 443])).unwrap();
    world.run(|draft, _| remove(draft, &nginx)).unwrap();
    let traefik = world.create(labelled("traefik", "library/traefik:v3.1", "t.example", &[80, 443])).unwrap();
    assert_eq!(domains(&world, traefik), "");
    let second = world.create(labelled("second", "web:1", "c.example", &[])).unwrap();
    assert_eq!(warnings(&world, second), [""; 0], "Traefik reads them");

    world.update(web, labelled("web", "web:1", "b.example", &[])).unwrap();
    assert_eq!(domains(&world, web), "b.example", "an update reads the labels anew");
}
