//! The long forms behind `docs/reliability.md`: linearizability, the soak test, and real applications.

use anyhow::{Context, Result, ensure};

use super::{Options, Proof, Verdict, long_form, testbed};

pub(super) const PROOFS: &[Proof] = &[
    Proof {
        name: "reliability/api",
        about: "the API is linearizable while managers are killed, paused and partitioned; 10 minutes",
        run: |options, _| run(options, "linearizability::", 10 * 60, &[]),
    },
    Proof {
        name: "reliability/soak",
        about: "Postgres and nginx with deploys, backups and faults lose nothing and leak nothing; 30 minutes",
        run: |options, _| {
            let images = std::env::join_paths([testbed::images("readme")?, testbed::images("tutorial")?])?;
            run(options, "soak::nothing", 30 * 60, &[("SWARM_TEST_IMAGES", &images.to_string_lossy())])
        },
    },
    Proof {
        name: "applications",
        about: "Node, gunicorn, nginx and a JVM lose no request in updates, rollbacks, scaling and drains",
        run: |_, _| {
            let images = testbed::images("applications")?;
            long_form("hosts", &["applications::"], &[("SWARM_TEST_IMAGES", &images.to_string_lossy())])
        },
    },
];

/// A long form is ended after six hours.
const MOST_SECONDS: u64 = 5 * 3600;

fn run(options: &Options, test: &str, seconds: u64, variables: &[(&str, &str)]) -> Result<Verdict> {
    let seconds = options.seconds.unwrap_or(seconds).to_string();
    long_form("hosts", &[test], &[&[("SWARM_TEST_SECONDS", seconds.as_str())], variables].concat())
}

/// Returns the seconds of a duration such as `90s`, `10m` or `2h`.
pub(super) fn parse_duration(text: &str) -> Result<u64> {
    let in_unit =
        |(unit, factor): (char, u64)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(factor);
    let seconds = [('s', 1), ('m', 60), ('h', 3600)].into_iter().find_map(in_unit);
    let seconds = seconds.with_context(|| {
        format!("invalid duration {text:?}: use a number and a unit, such as 90s, 10m or 2h")
    })?;
    ensure!((1..=MOST_SECONDS).contains(&seconds), "invalid duration {text:?}: use 1s to 5h");
    Ok(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_unit_and_a_limit() {
        assert_eq!(["90s", "10m", "5h"].map(|text| parse_duration(text).unwrap()), [90, 600, 18_000]);
        for text in ["", "10", "m", "0s", "6h", "-1m", "1.5h", "18446744073709551615h"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
