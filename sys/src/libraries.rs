//! The shared libraries of a program, for running it in an empty file system.

use std::io;
use std::path::Path;
use std::process::Command;

/// Returns the name and the path of each library of one of our programs, and of its loader; none for a static one. Blocks.
///
/// # Errors
/// The program cannot be started.
pub fn of(program: &Path) -> io::Result<Vec<(String, String)>> {
    // A static program ignores the variable.
    let listed =
        Command::new(program).arg("--version").env_clear().env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    Ok(parse(&String::from_utf8_lossy(&listed.stdout)))
}

/// Reads the format of `ldd`.
fn parse(list: &str) -> Vec<(String, String)> {
    let files = list.lines().filter_map(|line| {
        let (file, _address) = line.trim().rsplit_once(" (")?;
        let (name, path) = file.split_once(" => ").unwrap_or((file, file));
        path.starts_with('/').then(|| (name.to_owned(), path.to_owned()))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_are_listed() {
        let list =
            "\tlinux-vdso.so.1 (0x01)\n\tlibc.so.6 => /usr/lib/x/libc.so.6 (0x02)\n\t/lib64/ld.so.2 (0x03)\n";
        let expected = [("libc.so.6", "/usr/lib/x/libc.so.6"), ("/lib64/ld.so.2", "/lib64/ld.so.2")];
        assert_eq!(parse(list), expected.map(|(name, path)| (name.to_owned(), path.to_owned())));
        assert_eq!(parse("swarmctl 0.5.0 (ff0f34091 2026-12-24T04:31Z)\n"), []);
    }
}
