//! Parses numbers: CPUs in billionths, ratios in thousandths, and counts.

use std::num::IntErrorKind;

use swarm_types::text::{AmountError, decimal};

/// Parses a number of CPUs, in billionths.
pub(crate) fn cpus(text: &str) -> Result<u64, String> {
    decimal::cpus(text).map_err(|why| refused(text, why, "a number of CPUs: use a value such as 0.5 or 2"))
}

/// Parses a ratio between 0 and 1, rounded to thousandths.
pub(crate) fn permille(text: &str) -> Result<u32, String> {
    decimal::permille(text).map_err(|why| refused(text, why, "a ratio between 0 and 1, such as 0.25"))
}

/// Parses a whole number, 0 or more.
pub fn count(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let why = match text.strip_prefix('-').unwrap_or(text).parse::<u64>() {
        Ok(n) if n == 0 || !text.starts_with('-') => return Ok(n),
        Ok(_) => AmountError::Negative,
        Err(e) if *e.kind() == IntErrorKind::PosOverflow => AmountError::TooLarge,
        Err(_) => AmountError::Format,
    };
    Err(refused(text, why, "a whole number"))
}

/// Returns the error for a flag with this text. `expected`: description of valid values.
pub(crate) fn refused(text: &str, why: AmountError, expected: &str) -> String {
    match why {
        AmountError::Format => format!("`{text}` is not {expected}"),
        AmountError::Negative | AmountError::TooLarge | AmountError::TooPrecise => format!("`{text}` {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts() {
        assert_eq!((count("3"), count("-0")), (Ok(3), Ok(0)));
        for (text, why) in
            [("-1", "negative"), ("x", "whole number"), ("1.5", "whole"), ("99999999999999999999", "large")]
        {
            assert!(count(text).unwrap_err().contains(why), "{text}");
        }
    }

    #[test]
    fn refusals_name_the_cause() {
        for (error, expected) in [
            (cpus("two"), "`two` is not a number of CPUs: use a value such as 0.5 or 2"),
            (cpus("1/3"), "`1/3` is too precise: at most nine decimal places are supported"),
            (super::super::size::parse("-1m"), "`-1m` is negative: it must be 0 or more"),
            (
                super::super::size::parse("lots"),
                "`lots` is not a size: use a value such as 64k, 512m or 1.5g",
            ),
        ] {
            assert_eq!(error.unwrap_err(), expected);
        }
        let error = super::super::duration::parse("10").unwrap_err();
        assert_eq!(error, "`10` is not a duration: use a value such as 1h5m30s or 500ms");
    }
}
