//! Determines which images run on this machine, and which of them fits best.

use swarm_types::task::placement::go_architecture;

/// Returns this machine's architecture, as named in images.
pub fn architecture() -> &'static str {
    go_architecture(std::env::consts::ARCH)
}

/// Returns this machine's platform, such as `linux/amd64`.
pub(crate) fn name() -> String {
    format!("linux/{}", architecture())
}

/// Returns how well an image for this platform fits this machine (higher is better); none if it does not run.
pub(crate) fn fit(os: &str, architecture: &str, variant: &str) -> Option<u32> {
    fit_on((self::architecture(), level()), (os, architecture, variant))
}

/// Compares an image with `machine`: its architecture, and its x86-64 level.
fn fit_on(machine: (&str, u32), (os, architecture, variant): (&str, &str, &str)) -> Option<u32> {
    let is_narrow = matches!((architecture, machine.0), ("386", "amd64") | ("arm", "arm64"));
    if (os.is_empty() && architecture.is_empty()) || (os == "linux" && is_narrow) {
        return Some(0); // platform unknown, or for 32 bits: better than none
    }
    if !matches!(os, "" | "linux") || (!architecture.is_empty() && architecture != machine.0) {
        return None;
    }
    match (machine.0, variant) {
        ("amd64", "" | "v1") => Some(1),
        ("amd64", variant) => {
            let level = variant.strip_prefix('v')?.parse().ok()?;
            (level <= machine.1).then_some(level)
        }
        ("arm64", "v8") | (_, "") => Some(2),
        // The processor may lack this variant, so an image without one is preferred.
        _ => Some(1),
    }
}

/// Returns the x86-64 level of this processor (System V ABI, "Micro-Architecture Levels").
#[cfg(target_arch = "x86_64")]
fn level() -> u32 {
    use std::arch::is_x86_feature_detected as has;
    let second = has!("cmpxchg16b") && has!("popcnt") && has!("ssse3") && has!("sse4.1") && has!("sse4.2");
    let third = has!("avx2")
        && has!("bmi1")
        && has!("bmi2")
        && has!("f16c")
        && has!("fma")
        && has!("lzcnt")
        && has!("movbe");
    let fourth =
        has!("avx512f") && has!("avx512bw") && has!("avx512cd") && has!("avx512dq") && has!("avx512vl");
    match (second, third, fourth) {
        (true, true, true) => 4,
        (true, true, false) => 3,
        (true, false, _) => 2,
        (false, ..) => 1,
    }
}

#[cfg(not(target_arch = "x86_64"))]
fn level() -> u32 {
    1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_runs_where_the_processor_has_all_that_it_needs() {
        let (old, new, arm) = (("amd64", 1), ("amd64", 3), ("arm64", 1));
        for (machine, image, expected) in [
            (old, ("linux", "amd64", ""), Some(1)),
            (old, ("linux", "amd64", "v2"), None),
            (new, ("linux", "amd64", "v3"), Some(3)),
            (new, ("linux", "amd64", "v4"), None),
            (new, ("linux", "arm64", ""), None),
            (new, ("linux", "386", ""), Some(0)),
            (arm, ("linux", "arm", "v7"), Some(0)),
            (new, ("windows", "amd64", ""), None),
            (new, ("", "", ""), Some(0)),
            (arm, ("linux", "arm64", "v8"), Some(2)),
            (arm, ("linux", "arm64", "v9"), Some(1)),
        ] {
            assert_eq!(fit_on(machine, image), expected, "{image:?} on {machine:?}");
        }
        assert!(fit("linux", architecture(), "").is_some());
    }
}
