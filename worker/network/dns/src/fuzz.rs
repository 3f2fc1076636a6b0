//! Fuzz target `dns`: the input is a query of a task, or a response of one of the host's resolvers.

use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use swarm_types::id::NetworkId;
use swarm_types::network::set::NetworkSet;

use crate::forward::Forwarder;
use crate::handler::{Handler, Step, Tally};
use crate::listener::{Listener, Settings};
use crate::message::{HEADER_BYTES, Parsed, Transport, name_bytes};
use crate::shuffle::Shuffle;
use crate::testing;
use crate::views::Views;
use crate::wire::Relayed;

static HANDLER: LazyLock<(Arc<Handler>, NetworkId)> = LazyLock::new(handler);

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let names = [
        ("www.", 28),
        ("tasks.db.", 1),
        ("db.7.", 255),
        ("_80._tcp.web.", 33),
        ("1.0.1.10.in-addr.arpa.", 12),
    ];
    let mut seeds: Vec<_> = names.iter().map(|(name, kind)| valid(name, *kind, kind % 2 == 0)).collect();
    let (handler, network) = &*HANDLER;
    for query in seeds.clone() {
        let (listener, source) = (Listener::Network(*network), [10, 1, 0, 1].into());
        if let Step::Send(response) =
            handler.handle(listener, source, &query, Transport::Tcp, &mut Shuffle::default())
        {
            seeds.push(response);
        }
    }
    seeds.push(valid("x.example.", 15, true));
    seeds
}

/// Checks that each response to a task is valid, belongs to its query, and fits the size that the task has announced.
pub fn check(input: &[u8]) {
    check_query(&HANDLER.0, HANDLER.1, input);
    check_response(input);
}

fn check_response(input: &[u8]) {
    let Some(relayed) = Relayed::new(input.to_vec()) else { return };
    let question = [&[0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0], &input[HEADER_BYTES..]].concat();
    let answers = Message::from_vec(input).ok().map(|message| message.answers.len());
    for (transport, edns) in [(Transport::Udp, None), (Transport::Udp, Some(true)), (Transport::Tcp, None)] {
        let Parsed::Request(mut request) = Parsed::new(&question, transport) else { return };
        request.edns = edns;
        // `upstream` passes on only responses with the one question that was sent, which is not compressed.
        let name = &request.query.name;
        let labels =
            name.iter().flat_map(|label| u8::try_from(label.len()).into_iter().chain(label.to_vec()));
        if input[4..6] != [0, 1]
            || !input[HEADER_BYTES..].starts_with(&labels.chain([0]).collect::<Vec<u8>>())
        {
            return;
        }
        let response = relayed.to(&request, Duration::from_secs(3));
        assert!(response.len() <= request.limit.into(), "{} bytes", response.len());
        assert_eq!(response[..2], [0, 7]);
        let part = HEADER_BYTES..HEADER_BYTES + name_bytes(name) + 4;
        assert_eq!(response.get(part.clone()), question.get(part));
        assert!(Relayed::new(response.clone()).is_some(), "the counts do not match the records");
        let kept = usize::from(u16::from_be_bytes([response[6], response[7]]));
        let is_truncated = response[2] & crate::wire::TRUNCATED != 0;
        assert!(answers.is_none_or(|all| kept == all) || is_truncated, "records are left out without notice");
    }
}

pub(crate) fn handler() -> (Arc<Handler>, NetworkId) {
    handler_with("/nonexistent".as_ref())
}

pub(crate) fn handler_with(resolv_conf: &std::path::Path) -> (Arc<Handler>, NetworkId) {
    let mut set = NetworkSet::default();
    let net = testing::network(&mut set, "front", 1);
    testing::service(&mut set, net, "web", &["www"], &["10.1.1.1", "fd00:1::100"]);
    testing::service(&mut set, net, "db", &[], &[]);
    for slot in 0..100 {
        testing::task(&mut set, net, "db", slot, &[&format!("10.1.0.{slot}")]);
    }
    let before = Views::default();
    let world = Views::new(&set, Arc::default(), &before, &NetworkSet::default());
    let world = Arc::new(ArcSwap::from_pointee(world));
    let settings = Settings { resolv_conf: resolv_conf.into(), ..Settings::default() };
    let handler = Handler {
        forwarder: Arc::new(Forwarder::new(&settings, world.clone())),
        settings,
        tally: Tally::default(),
        world,
        resolvers: Default::default(),
        floods: Mutex::default(),
    };
    (Arc::new(handler), net)
}

pub(crate) fn valid(name: &str, kind: u16, edns: bool) -> Vec<u8> {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(Name::from_ascii(name).expect("a name"), RecordType::from(kind)));
    if edns {
        message.set_edns(Edns::new());
    }
    message.to_vec().expect("a short message")
}

/// Handles a message over UDP and TCP, and checks what holds for every answer.
pub(crate) fn check_query(handler: &Handler, network: NetworkId, bytes: &[u8]) {
    let source = [10, 1, 0, 1].into();
    for (transport, limit) in [(Transport::Udp, 1232), (Transport::Tcp, 65535)] {
        match handler.handle(Listener::Network(network), source, bytes, transport, &mut Shuffle::default()) {
            Step::Send(answer) => {
                assert!((12..=limit).contains(&answer.len()), "{} bytes", answer.len());
                assert_eq!(answer[..2], bytes[..2], "another number");
                assert_eq!((bytes[2] & 0x80, answer[2] & 0x80), (0, 0x80), "an answer to an answer");
                Message::from_vec(&answer).expect("the answer is valid");
            }
            Step::Forward(request) => {
                let failed = request.error(ResponseCode::ServFail);
                assert!(failed.len() <= bytes.len().max(HEADER_BYTES) + 11);
            }
            Step::Nothing => {}
        }
    }
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
