//! Fuzz target `traefik`: the first line of the input is a rule, and each other one a label below `traefik.http`.
//!
//! Reads:   an input of the fuzzer.
//! Writes:  nothing.
//! Never:   is part of a program.
//! Start:   [`check`].

use swarm_types::domain::{Domain, MOST};
use swarm_types::meta::Labels;
use swarm_types::service::ServiceSpec;

use super::rule::places;
use super::{Former, Shared, constraint, read};

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "Host(`a.example`) && (PathPrefix(`/api`) || PathPrefix(`/v2/`))\nservices.s.loadbalancer.server.port=80\nrouters.r.middlewares=m\nmiddlewares.m.stripprefix.prefixes=/api",
        "HostRegexp(`^(app|www)\\.b\\.example$`) || HostRegexp(`{n:[a-z]+}.c.example`) || Host(\"a.example\", 'd.example')\nrouters.r.priority=9\nrouters.q.rule=Host(`a.example`) && !Path(`/x`)",
        "Host(`a.example`, `www.a.example`)\nrouters.r.middlewares=c\nmiddlewares.c.chain.middlewares=m,i,h\nmiddlewares.m.redirectregex.regex=^https://www\\.(.+)\nmiddlewares.m.redirectregex.replacement=https://${1}\nmiddlewares.i.ipallowlist.sourcerange=10.0.0.0/8\nmiddlewares.h.headers.customresponseheaders.X-A=b",
        "Host(`a.example`)\nrouters.r.middlewares=l,b,z\nmiddlewares.l.ratelimit.average=5\nmiddlewares.l.ratelimit.period=1m\nmiddlewares.b.buffering.maxrequestbodybytes=9\nmiddlewares.z.compress=true\nservices.s.loadbalancer.sticky.cookie.name=s",
        "Label(`zone`, `public`) && !(Label(`a`, `1`) || Label(`b`, `2`))",
    ];
    texts.map(Vec::from).into()
}

/// Checks that a rule selects no more than its conditions allow, and that domains are printed as they are parsed.
pub fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let (rule, rest) = text.split_once('\n').unwrap_or((&text, ""));
    let pairs = rest.lines().filter_map(|line| line.split_once('=')).chain([("routers.r.rule", rule)]);
    let labels: Labels =
        pairs.map(|(key, value)| (format!("traefik.http.{key}"), value.to_owned())).collect();
    if let Ok((selected, _)) = places(rule) {
        // Only `&&` multiplies places. One long list is cut to the limit later, with a remark.
        assert!(selected.len() <= MOST.max(rule.len()), "{} places", selected.len());
        let with = |rule: String| places(&rule).map(|(selected, _)| selected);
        for unsupported in [format!("!({rule})"), format!("({rule}) && Method(`GET`)")] {
            assert_eq!(with(unsupported).unwrap_or_default(), []);
        }
        let narrower = with(format!("({rule}) && Host(`a.example`)")).unwrap_or_default();
        assert!(narrower.iter().all(|place| place.host == "a.example"), "{narrower:?}");
    }
    if let Ok(is_met) = constraint::is_met(rule, &labels) {
        assert_ne!(constraint::is_met(&format!("!({rule})"), &labels), Ok(is_met));
    }
    let mut shared = Shared::default();
    shared.add(&labels);
    let former = Former { domains: &[], described: &|_| false };
    let domains = read(&ServiceSpec::default(), &labels, &shared, &former).domains;
    assert!(domains.len() <= MOST, "{} domains", domains.len());
    for domain in domains {
        let printed = domain.to_string();
        assert_eq!(printed.parse::<Domain>().map(|domain| domain.to_string()), Ok(printed));
    }
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
