//! Malicious Dockerfiles: parsing must always return a result or an error, and quickly.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use proptest::prelude::*;

use super::fuzz::read;
use super::*;

/// Pieces to nest, to leave open and to repeat.
const PIECES: &[&str] = &[
    "FROM a\n",
    "FROM a AS b\n",
    "FROM b\n",
    "RUN ",
    "COPY ",
    "ADD ",
    "ENV A=",
    "ARG A=",
    "LABEL ",
    "ONBUILD ",
    "HEALTHCHECK ",
    "CMD ",
    "EXPOSE ",
    "--from=b ",
    "--mount=type=bind,",
    "--x ",
    "${A:-",
    "${A:+",
    "${A##*",
    "${A%?",
    "${A//A/",
    "${A/",
    "$A",
    "}",
    "\"",
    "'",
    "\\",
    "\\\n",
    "`",
    "\n",
    "\r\n",
    "<<EOF ",
    "<<-'EOF' ",
    "\nEOF\n",
    "[",
    "]",
    "{",
    ",",
    "=",
    "#",
    "# escape=`\n",
    "*",
    "x",
    "ä",
    " ",
    "\t",
    "\0",
    "\u{feff}",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn any_text_is_read_or_refused_with_its_line(
        pieces in proptest::collection::vec((proptest::sample::select(PIECES), 1usize..300), 0..30),
    ) {
        let text: String = pieces.iter().map(|(piece, times)| piece.repeat(if times % 10 == 0 { *times } else { 1 })).collect();
        if let Err(e) = read(&text) {
            prop_assert!(e.line >= 1 && e.line <= text.lines().count().max(1), "{e}");
        }
    }
}

/// Time must grow in proportion to the text: 16 times, and not 256 times, for a text 16 times as long.
#[test]
fn time_grows_as_the_text_does() {
    for (start, piece) in [
        ("FROM a\nRUN ", "--x "),
        ("FROM a\nRUN ", "--mount=type=tmpfs,target=/a "),
        ("FROM a\nRUN x", "\\\n"),
        ("FROM a\nCOPY ", "<<A "),
        ("FROM a\nCMD ", "["),
        ("FROM a\nENV A=", "${A:-"),
        ("FROM a\nENV A=", "${A%%*b}"),
        ("FROM a\nENV A=", "\"$A\""),
        ("FROM a\n", "ENV A=b\n"),
        ("FROM a\n", "COPY --from=b a b\n"),
        ("", "FROM a AS b\n"),
        ("", "ARG A=$A\nFROM $A\n"),
        ("FROM a\n", "x"),
    ] {
        let time = |bytes: usize| -> Duration {
            let text = start.to_owned() + &piece.repeat(bytes / piece.len());
            let once = || {
                // Wall time would also count the other processes of a busy machine.
                let cpu_time = || Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap());
                let begun = cpu_time();
                drop(read(&text));
                cpu_time().saturating_sub(begun)
            };
            (0..3).map(|_| once()).min().unwrap_or_default()
        };
        let (short, long) = (time(8 << 10), time(128 << 10));
        let most = short * 16 * 5 + Duration::from_millis(20);
        assert!(long < most, "{start:?} and {piece:?} again and again: {long:?}, 1/16 of it {short:?}");
    }
}

#[test]
fn a_text_that_is_too_large_is_refused_at_once() {
    let why = Dockerfile::parse(&"FROM a\n".repeat(1 << 20)).unwrap_err();
    assert_eq!((why.line, why.why.starts_with("it is larger than 4 MiB")), (1, true));
    let why = Dockerfile::parse(&"FROM a\n".repeat(1001)).unwrap_err();
    assert_eq!((why.line, why.why.as_str()), (1001, "more than 1000 stages"));
}
