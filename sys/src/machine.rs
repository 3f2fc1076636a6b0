//! Memory of this machine, from which the limits of builds and backups follow.

/// Returns the size of the memory in bytes, and the part of it that programs can get, from `/proc/meminfo`.
pub fn memory() -> (u64, u64) {
    memory_in(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default())
}

/// Does the same as [`memory`] for the text of that file.
pub fn memory_in(text: &str) -> (u64, u64) {
    let bytes = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok());
        kib.unwrap_or(0) * 1024
    };
    (bytes("MemTotal:"), bytes("MemAvailable:"))
}
