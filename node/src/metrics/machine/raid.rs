//! Arrays of Linux' software RAID, from `/proc/mdstat`.

use super::super::exposition::{Kind, Labels, Page};

/// Numbers of the disks of an array.
struct Array {
    labels: Labels,
    required: usize,
    active: usize,
    failed: usize,
    spare: usize,
}

/// Reads the lines `md0 : active raid1 sdb1[1](F) sda1[0]` and `1046528 blocks super 1.2 [2/1] [U_]`.
fn parse(first: &str, second: &str) -> Option<Array> {
    let (name, disks) = first.split_once(" : ").filter(|(name, _)| name.starts_with("md"))?;
    let count = |mark: &str| disks.matches(mark).count();
    let (failed, spare) = (count("(F)"), count("(S)"));
    let numbers = |word: &str| -> Option<(usize, usize)> {
        let (required, active) = word.strip_prefix('[')?.strip_suffix(']')?.split_once('/')?;
        Some((required.parse().ok()?, active.parse().ok()?))
    };
    // Arrays without redundancy have no such numbers.
    let working = count("[").saturating_sub(failed + spare);
    let (required, active) = second.split_whitespace().find_map(numbers).unwrap_or((working, working));
    Some(Array { labels: Labels::of(&[("device", name.trim())]), required, active, failed, spare })
}

pub(super) fn add(page: &mut Page, text: &str) {
    let pairs = text.lines().zip(text.lines().skip(1));
    let arrays: Vec<Array> = pairs.filter_map(|(first, second)| parse(first, second)).collect();
    let mut disks = page.family("node_md_disks", Kind::Gauge, "Disks of the array in each state.");
    for array in &arrays {
        for (state, count) in [("active", array.active), ("failed", array.failed), ("spare", array.spare)] {
            disks.add(&array.labels.with("state", state), count);
        }
    }
    drop(disks);
    let mut required = page.family("node_md_disks_required", Kind::Gauge, "Disks required by the array.");
    arrays.iter().for_each(|array| required.add(&array.labels, array.required));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_disk_is_counted() {
        let mdstat = "\
Personalities : [raid1] [raid0]
md0 : active raid1 sdc1[2](S) sdb1[1](F) sda1[0]
      1046528 blocks super 1.2 [2/1] [U_]

md1 : active raid0 sdb2[1] sda2[0]
      2093056 blocks super 1.2 512k chunks

unused devices: <none>
";
        let mut page = Page::default();
        add(&mut page, mdstat);
        let text = page.into_text();
        let found: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("node_md_disks")).collect();
        let expected = [
            r#"{device="md0",state="active"} 1"#,
            r#"{device="md0",state="failed"} 1"#,
            r#"{device="md0",state="spare"} 1"#,
            r#"{device="md1",state="active"} 2"#,
            r#"{device="md1",state="failed"} 0"#,
            r#"{device="md1",state="spare"} 0"#,
            r#"_required{device="md0"} 2"#,
            r#"_required{device="md1"} 2"#,
        ];
        assert_eq!(found, expected);
    }
}
