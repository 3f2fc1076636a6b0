//! Values that stay as 0.5.0 has read them.

use swarm_stack::plan::settings;
use swarm_stack::{Choice, Corrections, Kept, Readings, Settings, load, specs};

use super::Machine;

const SHOP: &str = "
services:
  db: {image: db, environment: {PASSWORD: '$PW'}}
  web: {image: web, environment: {URL: 'db://$PW@db/$NAME', CLASS: '$CLASS'}}
";
const ENV: &str = "PW=\"a\\sb\"\nNAME=shop\nCLASS=\"App\\User\"\n";

fn read(machine: &Machine, kept: &Kept) -> (Settings, Corrections) {
    let choice = Choice { files: vec!["compose.yaml".into()], kept: kept.clone(), ..Choice::default() };
    let loaded = load(&choice, machine);
    let stack = specs(&loaded, "s", machine).stack.expect("it is valid");
    let data = stack.data.iter().map(|(kind, spec)| (*kind, spec));
    (settings(stack.services.iter().map(|service| &service.spec), data), loaded.corrections)
}

/// Deploys over `running`. Returns the lines with a warning.
fn deploy(machine: &Machine, running: &mut Settings) -> Vec<u32> {
    let ((corrected, _), (released, corrections)) = (read(machine, &Kept::None), read(machine, &Kept::All));
    let readings = Readings { corrected: &corrected, released: &released, running };
    let kept = corrections.in_use(readings, |kept| Some(read(machine, kept).0));
    let (settings, corrections) = read(machine, &kept);
    *running = settings;
    corrections.warnings().iter().map(|warning| warning.at.line).collect()
}

fn shop(env: &str) -> Machine {
    Machine::new(SHOP).file("/app/.env", env)
}

fn web(running: &Settings) -> [&str; 2] {
    ["URL", "CLASS"].map(|name| running[&format!("service s_web environment.{name}")].as_str())
}

#[test]
fn a_line_keeps_its_value_everywhere_until_it_changes() {
    let mut running = read(&shop(ENV), &Kept::All).0;
    assert_eq!(deploy(&shop(ENV), &mut running), [1, 3]);
    assert_eq!(web(&running), ["db://asb@db/shop", "AppUser"]);

    let env = ENV.replace("shop", "store").replace("User", "Order");
    for _ in 0..2 {
        assert_eq!(deploy(&shop(&env), &mut running), [1]);
        assert_eq!(web(&running), ["db://asb@db/store", r"App\Order"], "the database still has its password");
    }
    assert_eq!(deploy(&shop(&env.replace("\"a\\sb\"", r"'a\sb'")), &mut running), [0; 0]);
    assert_eq!(web(&running)[0], r"db://a\sb@db/store");
}

#[test]
fn a_new_stack_gets_the_corrected_values_and_keeps_them() {
    let mut running = Settings::new();
    for _ in 0..2 {
        assert_eq!(deploy(&shop(ENV), &mut running), [0; 0]);
        assert_eq!(web(&running), [r"db://a\sb@db/shop", r"App\User"]);
    }
}

#[test]
fn every_kind_of_correction_and_of_setting_is_kept() {
    let service = |keys: &str| format!("services: {{db: {{image: db, {keys}}}}}\n");
    let secret = service("secrets: [pw]") + "secrets: {pw: {environment: PW}}";
    for (text, env) in [
        (service("environment: {A: '${PW:-default}'}"), "PW=q7$4!m"),
        (service("environment: {A: '${PW}'}"), "PW= # none"),
        (service("environment: {A: '${U:-$$1$2}$(a)'}, x-pre_deploy: {command: 'echo $(a) $$'}"), ""),
        (service("environment: {USER: ann}, env_file: .env"), "URL=$USER@db"),
        (service("command: 'serve --password $PW'"), "PW=\"'a\\sb'\""),
        (secret, "PW=\"a\\sb\""),
    ] {
        let machine = Machine::new(&text).file("/app/.env", env);
        let released = read(&machine, &Kept::All).0;
        assert_ne!(released, read(&machine, &Kept::None).0, "{text}");
        let mut running = released.clone();
        assert_eq!(deploy(&machine, &mut running), [1], "{text}");
        assert_eq!(running, released, "{text}");
    }
}

#[test]
fn a_file_that_is_valid_only_with_the_released_value_stays_accepted() {
    let machine = Machine::new("services: {a: {image: a, ports: ['${PORT:-80}:80']}}")
        .file("/app/.env", "PORT= # optional");
    let loaded = machine.load(&["compose.yaml"]);
    assert!(loaded.project.is_some(), "{:?}", loaded.errors);
    assert_eq!(loaded.corrections.warnings().len(), 1);
}

#[test]
fn a_stack_keeps_a_single_dollar_with_a_warning() {
    let machine = Machine::new("services: {a: {image: a, command: [sh, -c, 'echo $(seq 1 60)']}}");
    assert!(machine.yaml().contains("echo $$(seq 1 60)"));
    assert!(
        machine.warnings().contains("service a: command: a `$` that begins no variable is kept"),
        "{}",
        machine.warnings()
    );
}
