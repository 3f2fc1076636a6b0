//! Opens a backup of each release that has the command `backup create`. Each is of a test cluster with a secret that contains `hello`.

use std::fs;
use std::io::Read;

#[test]
fn backups_of_all_releases_open() {
    for release in ["ff0f340", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"] {
        let keys = swarm_backup::keys(&fs::read_to_string(format!("tests/releases/{release}.key")).unwrap());
        let file = fs::read(format!("tests/releases/{release}.swb")).unwrap();
        let keys = keys.unwrap();
        let (about, mut content) = swarm_backup::open(&file[..], &keys).unwrap();
        assert_eq!(about.key, keys[0].public_text(), "{release}");
        let mut state = Vec::new();
        content.read_to_end(&mut state).unwrap();
        assert!(state.windows(6).any(|part| part == b"hello\n"), "{release}");
    }
}
