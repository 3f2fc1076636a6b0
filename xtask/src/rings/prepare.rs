//! Compiles the tests of a run, and installs what they need.

use anyhow::{Context, Result, bail, ensure};

use super::options::is_match;
use super::select::{self, Decision, Test};
use super::{Ring, Run, environment, runner, table};
use crate::package::{self, Need};
use crate::workspace::{self, TestBinary};
use crate::{guest, prove, web};

impl Run<'_> {
    /// Checks privileges and installs packages before the compilation, while the user is still there to answer.
    pub(super) fn check_machine(&self) -> Result<()> {
        if environment::is_strict() {
            environment::previous_release()?;
        }
        if let Some(obstacle) = &self.machine.obstacle {
            let flag = if self.options.tier() == table::Tier::Gate { "--gate" } else { "--all" };
            ensure!(
                !self.options.is_complete(),
                "{flag} runs containers, but {obstacle}: run it as root on a host, or leave out {flag} to skip those tests"
            );
            println!("Tests that need privileges are skipped: {obstacle}.");
        }
        package::install(package::BUILD)?;
        self.install_packages(&self.options.packages())
    }

    fn install_packages(&self, packages: &[Need]) -> Result<()> {
        if self.machine.obstacle.is_some() {
            return Ok(());
        }
        let result = package::install(packages);
        if self.options.is_complete() && package::has_apt() { result } else { or_skip(result) }
    }

    /// Compiles all that the rings run: a ring that compiled would wait for the lints, which lock the target directory.
    pub(super) fn compile(&mut self) -> Result<()> {
        self.tests = std::thread::scope(|scope| {
            let installation = (!self.options.has_filters()).then(|| scope.spawn(|| self.install_others()));
            let tests = self.build();
            let installed = installation.map_or(Ok(()), |one| one.join().expect("it returns its errors"));
            tests.and_then(|tests| installed.map(|()| tests))
        })?;
        select::check_tables(&self.tests)
    }

    /// Installs what the tests that the filters match need, and servers only if small tools are not enough.
    pub(super) fn prepare_matches(&self) -> Result<()> {
        let has_lack = |ring: &Ring| {
            self.selected(ring).any(|(binary, test)| self.decide(binary, test) != Decision::Run)
        };
        for with_servers in [false, true] {
            let rings = self.rings().filter(|ring| ring.is_emulated() || has_lack(ring));
            self.install_packages(&rings.flat_map(|ring| ring.packages(with_servers)).collect::<Vec<_>>())?;
        }
        self.options.filters.iter().try_for_each(|filter| self.check_filter(filter))?;
        self.install_others()
    }

    fn build(&self) -> Result<Vec<(TestBinary, Vec<Test>)>> {
        let mut binaries = workspace::build_all_tests()?;
        if self.options.rings().any(|ring| ring.name == "kernel" && ring.unsupported().is_none()) {
            binaries.extend(guest::build_tests()?);
        }
        runner::record_binaries()?;
        binaries.into_iter().map(|binary| select::list(&binary).map(|tests| (binary, tests))).collect()
    }

    /// Fails unless a test that the filter matches can run, so that a typo among several filters does not pass.
    fn check_filter(&self, filter: &str) -> Result<()> {
        let mut reason = "the name of no test in the selected rings contains it".to_owned();
        for ring in self.options.rings() {
            for (binary, test) in
                self.tests_of(ring).filter(|(binary, test)| is_match(filter, binary, &test.name))
            {
                let of_ring = ring.is_emulated().then(|| ring.lack(&self.machine)).flatten();
                let why = match of_ring.map_or_else(|| self.decide(binary, test), Decision::Skip) {
                    Decision::Run => return Ok(()),
                    Decision::Skip(lack) => lack,
                    Decision::LeftToAll => "is not in the gate".to_owned(),
                    Decision::NotInARing => {
                        format!("is in no ring: {}", test.ignored.as_deref().unwrap_or_default())
                    }
                };
                reason = format!("{binary}::{} {why}", test.name);
            }
        }
        bail!("`{filter}` selects no test: {reason}")
    }

    /// Installs what Debian has no package of, and the systems on which our package is tested. That takes longer than a test may.
    fn install_others(&self) -> Result<()> {
        if self.options.is_complete() || self.options.has_filters() {
            for tool in environment::TOOLS.iter().filter(|tool| self.will_run(tool.tests.0, tool.tests.1)) {
                or_skip(tool.install())?;
            }
        }
        self.will_run("hosts", "web::").then(web::install).transpose()?;
        let context = "install the systems on which packages are tested";
        self.will_run("hosts", "deploy::packages_")
            .then(package::install_debian)
            .transpose()
            .context(context)?;
        let with_machines =
            self.rings().any(|ring| ring.name == "machines" && ring.lack(&self.machine).is_none());
        with_machines.then(prove::prepare_ring).transpose().context(context).map(drop)
    }

    /// True if tests whose names begin with `prefix` are selected and can run. Without filters, they need not be compiled yet.
    fn will_run(&self, binary: &str, prefix: &str) -> bool {
        let is_selected = |ring: &Ring| match self.options.has_filters() {
            true => self.selected(ring).any(|(name, test)| name == binary && test.name.starts_with(prefix)),
            false => ring.has(binary) && self.options.tier().has(binary, prefix),
        };
        self.rings().any(is_selected) && self.machine.lack(table::needs(binary, prefix)).is_none()
    }
}

/// Continues after a failed installation, unless the run is strict.
fn or_skip(installed: Result<()>) -> Result<()> {
    match installed {
        Err(error) if !environment::is_strict() => {
            println!("Tests that need them are skipped: {error:#}");
            Ok(())
        }
        result => result,
    }
}
