//! Versions of the programs: `0.6.0+202612240431.63b6b7202` has the number of its release, the time of its commit in UTC,
//! and the commit.

use crate::cluster::version::Version;

/// Returns the version as packages name it. `build`: commit and time, as in `63b6b7202 2026-12-24T04:31Z`; empty if unknown.
pub fn full(number: &str, build: &str) -> String {
    let (commit, time) = build.split_once(' ').unwrap_or((build, ""));
    let digits: String = time.chars().filter(char::is_ascii_digit).collect();
    let commit = commit.replace('-', ".");
    let parts = [digits, commit].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>();
    if parts.is_empty() { number.to_owned() } else { format!("{number}+{}", parts.join(".")) }
}

/// Reads the output of `swarmd --version`: `swarmd 0.6.0 (63b6b7202 2026-12-24T04:31Z)`. The build is optional.
pub fn printed(line: &str) -> String {
    let mut words = line.trim().splitn(3, ' ').skip(1);
    let number = words.next().unwrap_or_default();
    full(number, words.next().unwrap_or_default().trim_matches(['(', ')']))
}

/// Returns the parts of the number of a version.
pub(super) fn number(version: &str) -> Vec<u64> {
    let number = version.trim_start_matches('v').split(['-', '+', '~']).next().unwrap_or_default();
    number.split('.').map(|part| part.parse().unwrap_or(0)).collect()
}

/// Returns the release that a running cluster needs on its way between two others; none if it can get there at once.
pub(super) fn step(from: &str, to: &str) -> Option<String> {
    let (from, first) = (number(from), number(&Version::FIRST.to_string()));
    // The first release with a cluster version runs beside all before it.
    let next = vec![*from.first()?, from.get(1)? + 1].max(first[..2].to_vec());
    (next[..] < *number(to).get(..2)?).then(|| format!("{}.{}.0", next[0], next[1]))
}

/// True if version `a` is older than `b`: by its number (`1.2.3`), then by the time of its commit if both have one.
/// Everything else after a `-` or `+` is ignored.
pub fn is_older(a: &str, b: &str) -> bool {
    let time = |version: &str| {
        let build = version.split_once('+')?.1;
        build.split('.').next()?.parse::<u64>().ok()
    };
    match number(a).cmp(&number(b)) {
        std::cmp::Ordering::Equal => time(a).zip(time(b)).is_some_and(|(a, b)| a < b),
        order => order.is_lt(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_number_then_by_time() {
        for (a, b) in [
            ("0.9.0", "0.10.0"),
            ("0.1.0", "0.1.1"),
            ("1.2.3", "v2.0.0"),
            ("1.0.0-rc1", "1.0.1"),
            ("0.2.0+202612240431.ff0f34091", "0.2.0+202612250000.0a0000000"),
        ] {
            assert!(is_older(a, b) && !is_older(b, a), "{a} {b}");
        }
        for (a, b) in [("0.1.0", "0.1.0+debug"), ("0.2.0", "0.2.0+202612240431.ff0f34091")] {
            assert!(!is_older(a, b) && !is_older(b, a), "{a} {b}");
        }
    }

    #[test]
    fn a_build_is_part_of_the_version() {
        assert_eq!(printed("swarmd 0.1.0\n"), "0.1.0");
        let line = "swarmd 0.2.0 (ff0f34091-dirty 2026-12-24T04:31Z)\n";
        assert_eq!(printed(line), "0.2.0+202612240431.ff0f34091.dirty");
        assert_eq!(printed(""), "");
        assert_eq!(full("0.2.0", "ff0f34091"), "0.2.0+ff0f34091");
    }
}
