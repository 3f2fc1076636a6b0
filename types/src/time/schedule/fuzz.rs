//! Fuzz target `cron`: the input is a schedule.

use super::Schedule;
use crate::time::Timestamp;

/// Hours before clocks in Europe skip and repeat an hour, and before a leap day.
const TIMES: [u64; 3] = [1_774_741_000_000, 1_792_885_000_000, 1_835_390_000_000];

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "30 2 * * *",
        "*/15 9-17 1,15,L jan-jun mon-fri",
        "0 0 22-6/2 ? * fri#2,sunL",
        "CRON_TZ=Europe/Berlin 30 2 * * saturday-sunday",
        "TZ=Australia/Lord_Howe @daily",
        "@every 1h30m",
        "@every 2w1d",
        "0 0 29 February *",
    ];
    texts.map(Vec::from).into()
}

/// Checks that a schedule is printed as it is parsed, and that its times are in order.
pub fn check(input: &[u8]) {
    let Ok(schedule) = Schedule::parse(&String::from_utf8_lossy(input)) else { return };
    // Managers store the printed text.
    let stored = Schedule::parse(&schedule.to_string()).expect("the printed schedule is valid");
    assert_eq!(stored, schedule);
    assert_eq!((stored.in_words(), stored.warning()), (schedule.in_words(), schedule.warning()));
    for now in TIMES.map(Timestamp) {
        let next = schedule.next(now);
        assert!(next > now, "{next} is not after {now}");
        assert_eq!(stored.next(now), next);
        if next != Timestamp::MAX {
            assert_eq!(schedule.last(now, next), Some(next));
            assert_eq!(schedule.next(Timestamp(next.0 - 1)), next, "the time depends on when it is computed");
        }
    }
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}
