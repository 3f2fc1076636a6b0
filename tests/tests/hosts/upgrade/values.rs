//! What a release has deployed keeps the passwords that it has read.

use std::fs;

use super::{Programs, install, with_releases};

const FILE: &str = "
x-db: &db {image: 'demo:1', command: sleep 1d, stop_signal: KILL, deploy: {update_config: {monitor: 100ms}}}
services:
  db: {<<: *db, env_file: db.env, environment: {RELEASE: '${RELEASE}'}, secrets: [key]}
secrets: {key: {environment: KEY}}
";

#[test]
fn a_corrected_value_waits_until_its_line_changes() {
    with_releases("release from 0.3.0 on", Programs::reports_level, |programs| {
        ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
        let mut h = programs.hosts(1, programs.old().join("swarmctl"));
        let dir = h.scratch().to_owned();
        fs::write(dir.join("shop.yaml"), FILE).unwrap();
        let write = |release: u32, password: &str| {
            fs::write(dir.join(".env"), format!("RELEASE={release}\nKEY=\"k\\ey\"\n")).unwrap();
            fs::write(dir.join("db.env"), format!("PASSWORD={password}\n")).unwrap();
        };
        let (stack, compose) = (
            format!("-c {}/shop.yaml shop", dir.display()),
            format!("compose -p own -f {}/shop.yaml", dir.display()),
        );
        let print = r#"sh -c 'printf "%s " $RELEASE "$PASSWORD" "$(cat /run/secrets/key)"'"#;
        // Returns the number of warnings and the values, which are the same for the stack and for Compose.
        let deploy = |h: &swarm_tests::hosts::Hosts| {
            let of_stack =
                (format!("stack deploy --resolve-image never {stack}"), format!("exec shop_db {print}"));
            let of_compose = (format!("{compose} up -d"), format!("{compose} exec -T db {print}"));
            [of_stack, of_compose].map(|(deploy, read)| {
                let deployed = h.ctl("m1", &deploy);
                assert_eq!(deployed.code, 0, "{deployed}");
                format!("{} {}", deployed.err.matches("keeps the value").count(), h.ok("m1", &read).trim())
            })
        };
        // Releases before 0.6.0 dropped the backslashes.
        let (kept, password, key) =
            if programs.stores_deploys() { (0, r"SITE\shop", r"k\ey") } else { (1, "SITEshop", "key") };
        let both = |warnings: u32, release: u32, password: &str| {
            [(); 2].map(|()| format!("{warnings} {release} {password} {key}"))
        };
        write(1, r#""SITE\shop""#);
        assert_eq!(deploy(&h), both(0, 1, password));

        h.use_swarmctl(programs.new.join("swarmctl"));
        assert_eq!(deploy(&h), both(2 * kept, 1, password));
        h.ok("m1", &format!("stack diff --exit-code --resolve-image never {stack}"));
        write(2, r#""SITE\shop""#);
        assert_eq!(deploy(&h), both(2 * kept, 2, password));
        write(2, r#""SITE\other""#);
        assert_eq!(deploy(&h), both(kept, 2, r"SITE\other"));
        h.ok("m1", &format!("{compose} down"));
        h.end();
    });
}
