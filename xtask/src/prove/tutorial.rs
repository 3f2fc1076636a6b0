//! The tutorial on three machines with different root file systems, and a reboot and a power cut of each under its stack.

use anyhow::{Context, Result, ensure};

use super::reader::{self, Reader};
use super::testbed::{SLOW_HEARTBEAT, Testbed, on_each};
use crate::machine::Machine;
use crate::machine::system::{FileSystem, System};
use crate::page::Step;

/// Runs as it is written, but takes the SSH connection with it.
const POWER_OFF: &str = "poweroff -f";

pub fn run(bed: &Testbed, system: System) -> Result<()> {
    run_with(bed, system, |_| Ok(()))
}

pub fn run_with_restarts(bed: &Testbed, system: System) -> Result<()> {
    run_with(bed, system, |machines| restart_each(bed, machines))
}

fn run_with(bed: &Testbed, system: System, before_clean_up: impl Fn(&[Machine]) -> Result<()>) -> Result<()> {
    let steps = reader::steps("docs/tutorial.md")?;
    let init = reader::position(&steps, "swarmctl init")?;
    let clean_up = reader::position(&steps, "swarmctl stack rm")?;
    let file_systems = [FileSystem::Ext4, FileSystem::Xfs, FileSystem::Btrfs];
    let machines = bed.boot(file_systems.map(|file_system| System { file_system, ..system }))?;
    on_each(machines.each_ref(), |machine| bed.install(machine))?;
    // The ring `machines` runs it on ext4.
    on_each([&machines[1], &machines[2]], |machine| bed.self_test(machine))?;
    on_each(machines.each_ref(), |machine| bed.load_images(machine, "tutorial"))?;
    let mut reader = Reader::new(bed);
    for (index, step) in steps.iter().enumerate() {
        if index == clean_up {
            before_clean_up(&machines)?;
        }
        let machine = machines.iter().find(|machine| machine.name == step.host);
        follow(bed, &mut reader, machine.context("the page names an unknown machine")?, step)?;
        if index == init {
            machines[0].ok(SLOW_HEARTBEAT)?;
        }
    }
    Ok(())
}

fn follow(bed: &Testbed, reader: &mut Reader, machine: &Machine, step: &Step) -> Result<()> {
    if step.command == POWER_OFF {
        bed.step(&format!("{}# {POWER_OFF}", machine.name));
        return machine.power_off(POWER_OFF);
    }
    if !machine.is_on() {
        bed.step(&format!("switch {} on", machine.name));
        machine.power_on()?;
        machine.wait_for_boot()?;
    }
    reader.follow(machine, step)
}

/// Reboots each machine and cuts its power. A row that was committed just before must be there afterwards.
fn restart_each(bed: &Testbed, machines: &[Machine]) -> Result<()> {
    let mut rows = vec!["first".to_owned()];
    for machine in machines {
        for is_clean in [true, false] {
            let title = format!("{} {}", if is_clean { "reboot" } else { "cut the power of" }, machine.name);
            bed.step(&title);
            machine.ok(&format!(
                "swarmctl exec notes_db psql -U postgres -c \"insert into notes values ('{title}')\""
            ))?;
            rows.push(title);
            if is_clean {
                machine.reboot()?;
            } else {
                machine.cut_power()?;
                machine.power_on()?;
                machine.wait_for_boot()?;
            }
            until_recovered(machines, &rows)?;
        }
    }
    Ok(())
}

/// Waits until every node serves the application, all managers are reachable, and all tasks run.
fn until_recovered(machines: &[Machine], rows: &[String]) -> Result<()> {
    let expected: Vec<String> = rows.iter().map(|row| format!("{{\"body\":\"{row}\"}}")).collect();
    let expected = format!("[{}]", expected.join(", \n "));
    for (number, machine) in (1..).zip(machines) {
        let address = format!("notes.example.com:443:192.0.2.{number}");
        let request =
            format!("curl -fsS -m 60 --cacert ca.pem --resolve {address} https://notes.example.com/notes");
        let served = machines[0].until_ok(&request)?;
        ensure!(served == expected, "{} serves\n{served}\ninstead of\n{expected}", machine.name);
    }
    machines[0].until_ok(
        "test $(swarmctl node ls | grep -cE ' Ready +Active +(Leader|Reachable) ') = 3
        test $(swarmctl service ls | grep -cE ' (1/1|2/2) ') = 2",
    )?;
    Ok(())
}
