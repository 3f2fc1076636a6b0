use hickory_proto::op::Message;
use proptest::prelude::*;

use super::*;
use crate::fuzz::{check_query, handler, handler_with, valid};
use crate::message::HEADER_BYTES;
use crate::views::OwnResolver;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn garbage_is_handled(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let (handler, network) = handler();
        check_query(&handler, network, &bytes);
        // with a header that announces a question
        let mut bytes = bytes;
        if bytes.len() >= HEADER_BYTES {
            bytes[2..HEADER_BYTES].copy_from_slice(&[1, 0, 0, 1, 0, 0, 0, 0, 0, 1]);
            check_query(&handler, network, &bytes);
        }
    }

    #[test]
    fn damaged_questions_are_handled(
        name in prop::sample::select(vec![
            "web.", "db.", "tasks.db.", "db.7.", "_80._tcp.web.", "1.0.1.10.in-addr.arpa.", "x.example.", ".",
        ]),
        kind in prop::sample::select(vec![1u16, 28, 33, 12, 255, 6, 15, 65, 251, 252, 0, 65535]),
        edns in any::<bool>(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..5),
        more in prop::collection::vec(any::<u8>(), 0..20),
        cut in any::<prop::sample::Index>(),
    ) {
        let (handler, network) = handler();
        let good = valid(name, kind, edns);
        check_query(&handler, network, &good);
        let mut bytes = good;
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        bytes.extend(more);
        check_query(&handler, network, &bytes);
        let cut = cut.index(bytes.len());
        check_query(&handler, network, &bytes[..cut]);
    }
}

#[test]
fn a_name_of_ours_in_a_domain_of_the_host_is_not_forwarded() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "search lab.example\n").unwrap();
    let (handler, net) = handler_with(file.path());
    let source = "10.1.0.1".parse().unwrap();
    let step = |handler: &Handler, name: &str| {
        let bytes = valid(name, 1, false);
        handler.handle(Listener::Network(net), source, &bytes, Transport::Udp, &mut Shuffle::default())
    };
    let Step::Send(answer) = step(&handler, "tasks.gone.lab.example.") else { panic!("forwarded") };
    assert_eq!(Message::from_vec(&answer).unwrap().metadata.response_code, ResponseCode::NXDomain);
    assert!(matches!(step(&handler, "tasks.gone.lab.test."), Step::Forward(_)));
    // A task with its own search domains does not use the host's.
    let own = OwnResolver { domains: ["lab.test".to_owned()].into(), ..OwnResolver::default() };
    let task = handler.world.load().task_at(Listener::Network(net), source).unwrap();
    handler.resolvers.store(Arc::new([(task, own)].into()));
    assert!(matches!(step(&handler, "tasks.gone.lab.test."), Step::Send(_)));
    assert!(matches!(step(&handler, "tasks.gone.lab.example."), Step::Forward(_)));
}
