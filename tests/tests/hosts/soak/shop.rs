//! The stack of the soak test, and what a team does with it.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use swarm_tests::hosts::{Hosts, PATIENCE, poll, run, until};

const FILES: [(&str, &str); 6] = [
    ("stack.yaml", include_str!("stack.yaml")),
    ("preview.yaml", include_str!("preview.yaml")),
    ("writer.sh", include_str!("writer.sh")),
    ("schema.sql", "create table confirmed (id bigint); create table runs (due text);"),
    ("password", "secret"),
    ("log/confirmed", ""),
];

/// As in `stack.yaml`.
const JOB_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Release {
    Good,
    Exits,
    Unhealthy,
}

pub(super) struct Shop<'a> {
    h: &'a Hosts,
    releases: u32,
}

impl<'a> Shop<'a> {
    pub(super) fn open(h: &'a Hosts) -> Shop<'a> {
        let mut shop = Shop { h, releases: 0 };
        for archive in
            std::env::split_paths(&std::env::var_os("SWARM_TEST_IMAGES").expect("SWARM_TEST_IMAGES is set"))
        {
            let loaded =
                run(h.ctl_command("m1", &format!("image load -q -i {}", archive.display())), 5 * PATIENCE);
            assert_eq!(loaded.code, 0, "{loaded}");
        }
        ["log", "backups"].iter().for_each(|name| fs::create_dir(shop.path(name)).unwrap());
        FILES.iter().for_each(|(name, text)| fs::write(shop.path(name), text).unwrap());
        // The root of a container is not the host's root.
        fs::set_permissions(shop.path("log/confirmed"), Permissions::from_mode(0o666)).unwrap();
        h.ok("m1", &format!("backup target set {}", shop.path("backups").display()));
        h.ok("m1", "backup key -q");
        shop.deploy("m1", Release::Good);
        shop
    }

    /// Deploys a new release of nginx. A broken one must fail the command and be rolled back.
    pub(super) fn deploy(&mut self, via: &str, release: Release) {
        let before = (release != Release::Good).then(|| self.deployed());
        let (code, output) = self.run_deploy(via, release, "");
        assert_eq!(code, i32::from(before.is_some()), "deploy of {release:?}: {output}");
        self.until_converged();
        assert_eq!(
            self.deployed(),
            before.unwrap_or_else(|| format!("RELEASE={}", self.releases)),
            "{output}"
        );
    }

    pub(super) fn start_deploy(&mut self) {
        let (code, output) = self.run_deploy("m1", Release::Good, "--detach");
        assert_eq!(code, 0, "{output}");
    }

    fn run_deploy(&mut self, via: &str, release: Release, flags: &str) -> (i32, String) {
        self.releases += 1;
        let program = match release {
            Release::Good => "exec /usr/sbin/nginx",
            Release::Exits => "exit 1",
            Release::Unhealthy => "trap exit QUIT; sleep 600 & wait",
        };
        let mut command =
            self.h.ctl_command(via, &format!("{} {flags}", self.deploy_line("stack.yaml", "shop")));
        command.env("COMMAND", program).env("RELEASE", self.releases.to_string());
        let result = run(command, 2 * PATIENCE);
        (result.code, result.to_string())
    }

    fn deploy_line(&self, file: &str, stack: &str) -> String {
        format!("stack deploy --resolve-image never -c {} {stack}", self.path(file).display())
    }

    fn deployed(&self) -> String {
        let service = self.h.inspect("m1", "service inspect shop_web");
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"][0].as_str().unwrap().to_owned()
    }

    pub(super) fn deploy_preview(&self, via: &str, name: &str) {
        self.h.ok(via, &self.deploy_line("preview.yaml", name));
    }

    pub(super) fn remove_preview(&self, via: &str, name: &str) {
        self.h.ok(via, &format!("stack rm {name}"));
        until("the network of the preview is removed", || !self.h.ok(via, "network ls").contains(name));
    }

    /// Waits until no update is in progress, and all tasks run.
    pub(super) fn until_converged(&self) {
        let state = "service inspect --format '{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}' shop_web";
        let has_ended = poll(2 * PATIENCE, || {
            let state = self.h.ctl("m1", state);
            state.code == 0 && ["", "completed", "rollback_completed"].contains(&state.out.trim())
        });
        assert!(has_ended, "the update does not end: {}", self.h.ctl("m1", "why shop_web"));
        for (service, count) in [("shop_web", 5), ("shop_db", 1), ("shop_writer", 1)] {
            self.h.until_running("m1", service, count);
        }
    }

    pub(super) fn back_up(&self, via: &str) {
        self.h.ok(via, "volume backup shop_data");
        let file = self.path("cluster.swb");
        self.h.ok(via, &format!("backup create {}", file.display()));
        self.h.ok(via, &format!("backup check {}", file.display()));
        fs::remove_file(file).unwrap();
    }

    /// Returns the ids of the rows that Postgres has confirmed to the writer.
    pub(super) fn confirmed(&self) -> BTreeSet<String> {
        let text = fs::read_to_string(self.path("log/confirmed")).unwrap();
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(Into::into).collect()
    }

    pub(super) fn check_rows(&self, confirmed: &BTreeSet<String>) {
        let stored = BTreeSet::from_iter(self.query("select id from confirmed"));
        let missing = Vec::from_iter(confirmed.difference(&stored));
        assert!(missing.is_empty(), "of {} confirmed rows, these are lost: {missing:?}", confirmed.len());
    }

    /// Checks that the backup schedule has run, and the job for most of its times, but never twice for the same one.
    pub(super) fn check_schedules(&self, elapsed: Duration, manual_backups: usize) {
        let (runs, due) = (self.query("select due from runs"), elapsed.as_secs() / JOB_INTERVAL.as_secs());
        let scheduled = self.h.rows("m1", "backup ls shop_data").len() - manual_backups;
        println!("{} of {due} scheduled runs have written a row; {scheduled} scheduled backups", runs.len());
        assert!(runs.len() as u64 > due / 2 && scheduled > 0, "a schedule has stopped");
        assert_eq!(BTreeSet::from_iter(&runs).len(), runs.len(), "a scheduled time ran twice: {runs:?}");
    }

    /// Checks that a backup has all rows that were confirmed before it, and that they return with a restore.
    pub(super) fn check_restore(&self) {
        self.h.ok("m1", "volume update --backup off shop_data");
        let confirmed = self.confirmed();
        self.h.ok("m1", "volume backup shop_data");
        self.query("truncate confirmed");
        self.h.ok("m1", "volume restore -f shop_data");
        self.until_converged();
        self.check_rows(&confirmed);
        println!("all {} confirmed rows are stored, also after a restore", confirmed.len());
    }

    fn query(&self, sql: &str) -> Vec<String> {
        let rows = self.h.ok("m1", &format!("exec shop_db psql -U postgres -Atc '{sql}'"));
        rows.lines().map(Into::into).collect()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.h.scratch().join(name)
    }
}
