use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::v1;

/// As if version 8 had added a method and a mode of ports, and version 9 a field.
const LATER: &str = "\
/swarm.v1.Control/CreateService 0 Control.CreateService 7 message CreateServiceRequest
/swarm.v1.Control/GetService 0 Control.GetService 7 message CreateServiceRequest
/swarm.v1.Control/ListStacks 0 Control.ListStacks 8
CreateServiceRequest 1 CreateServiceRequest.spec 7 message ServiceSpec
EndpointSpec 9 EndpointSpec.ports 7 message Port
Port 4 Port.mode 7 enum Port.Mode
Port.Mode 1 Port.Mode.HOST 8
ServiceSpec 6 ServiceSpec.endpoint 7 message EndpointSpec
ServiceSpec 11 ServiceSpec.sent 9
Tree 1 Tree.branch 7 message Tree";

fn nested(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &content.to_vec(), &mut out);
    out
}

fn with_port(port: &[u8]) -> Vec<u8> {
    nested(6, &nested(9, port))
}

#[test]
fn the_newest_field_or_value_at_any_depth_counts() {
    let stamps = Stamps::parse(LATER);
    let newest = |bytes: &[u8]| stamps.newest("ServiceSpec", bytes).map(|stamp| stamp.name);
    let port = |mode| with_port(&v1::Port { target: 80, mode, ..v1::Port::default() }.encode_to_vec());
    assert_eq!(newest(&port(0)), None);
    assert_eq!(newest(&port(1)), Some("Port.Mode.HOST"));
    assert_eq!(newest(&with_port(&nested(4, &[0, 1]))), Some("Port.Mode.HOST"), "a packed list");
    assert_eq!(newest(&[nested(11, b"x"), port(1)].concat()), Some("ServiceSpec.sent"));
    let deep = (0..20_000).fold(Vec::new(), |inner, _| nested(1, &inner));
    assert_eq!(stamps.newest("Tree", &deep), None);
}

#[tokio::test]
async fn a_request_is_judged_by_its_method_and_if_it_writes_by_its_message_and_arrives_whole() {
    let stamps = Stamps::parse(LATER);
    let message = nested(1, &nested(11, &[b'x'; 100]));
    let sent = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message, b"next"].concat();
    for (method, expected) in [
        ("CreateService", Some("ServiceSpec.sent")),
        ("GetService", None),
        ("ListStacks", Some("Control.ListStacks")),
        ("RemoveService", None),
    ] {
        let pieces = sent.chunks(3).map(|piece| BodyStream::new(Full::new(Bytes::copy_from_slice(piece))));
        let body = StreamBody::new(futures::stream::iter(Vec::from_iter(pieces)).flatten());
        let request = Request::post(format!("/swarm.v1.Control/{method}")).body(Body::new(body)).unwrap();
        let (request, stamp) = stamps.of_request(request).await.unwrap();
        assert_eq!(stamp.map(|stamp| stamp.name), expected, "{method}");
        assert_eq!(request.into_body().collect().await.unwrap().to_bytes(), sent, "{method}");
    }
}

#[test]
fn a_client_must_know_what_it_replaces() {
    let stamp = Some(Stamp { version: Version(8), name: "ServiceSpec.x" });
    assert_eq!(
        check_known(stamp, Version(7)).unwrap_err().message(),
        "this update would remove ServiceSpec.x, which the client does not know: upgrade swarmctl to 0.7.0"
    );
    assert!(check_known(stamp, Version(8)).is_ok());
    let stored = v1::ClusterSpec { published_ports_chosen: Some(true), ..v1::ClusterSpec::default() };
    let accepts = |stored, level| check_update("ClusterSpec", stored, level).is_ok();
    assert_eq!([7, 8].map(|level| accepts(&stored, level)), [false, true]);
    let plain = v1::ClusterSpec::default();
    assert_eq!([0, 6, 7].map(|level| accepts(&plain, level)), [false, false, true]);
    assert_eq!([0, 6, 7].map(|level| check_creation(level).is_ok()), [true, false, true]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_new_field_is_found_before_any_bytes(noise in prop::collection::vec(any::<u8>(), 0..64)) {
        let bytes = [nested(11, b"x"), noise].concat();
        prop_assert_eq!(Stamps::parse(LATER).newest("ServiceSpec", &bytes).map(|stamp| stamp.version), Some(Version(9)));
    }
}
