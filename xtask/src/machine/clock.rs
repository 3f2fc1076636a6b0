//! Sets the clock of a machine to that of the host, in place of a time server.
//!
//! The emulated hardware clock is off by up to a second, and a cluster alerts on a difference of 50 ms. Clocks do not drift
//! afterwards, so once for each boot is enough.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};

use super::Machine;

/// Answers each line with the time, without starting a process.
const SERVER: &str = "while read -r _; do echo $EPOCHREALTIME; done";
/// Enough for one of them to be fast on a busy host.
const SAMPLES: usize = 50;
/// Two clocks that are each this close to the host's cause no alert.
const TOLERANCE_SECONDS: f64 = 0.02;
/// A correction falls short by the time that `date` needs between reading and setting the clock.
const ATTEMPTS: usize = 10;

/// One reading of the machine's clock. All times are seconds since 1970.
struct Sample {
    sent: f64,
    shown: f64,
    received: f64,
}

impl Sample {
    fn round_trip(&self) -> f64 {
        self.received - self.sent
    }
}

pub(super) fn synchronize(machine: &Machine) -> Result<()> {
    for _ in 0..ATTEMPTS {
        let samples = read(machine).with_context(|| format!("read the clock of {}", machine.name))?;
        let correction = correction(&samples).context("there is no reading of the clock")?;
        if correction.abs() < TOLERANCE_SECONDS {
            return Ok(());
        }
        machine.ok(&format!("date -s '{correction:+.3} seconds'"))?;
    }
    bail!("the clock of {} is still off after {ATTEMPTS} corrections: the host is too busy", machine.name)
}

fn read(machine: &Machine) -> Result<Vec<Sample>> {
    let mut ssh = machine.shell(SERVER);
    let mut server = ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("run ssh")?;
    let mut requests = server.stdin.take().context("the input of ssh")?;
    let mut responses = BufReader::new(server.stdout.take().context("the output of ssh")?).lines();
    let mut samples = Vec::new();
    for _ in 0..SAMPLES {
        let sent = now()?;
        writeln!(requests)?;
        let response = responses.next().context("the connection has ended")??;
        let received = now()?;
        let shown = response.parse().with_context(|| format!("`{response}` is not a time"))?;
        samples.push(Sample { sent, shown, received });
    }
    drop(requests);
    ensure!(server.wait()?.success(), "ssh has failed");
    Ok(samples)
}

#[expect(clippy::disallowed_methods, reason = "the real clock of the host is the reference")]
fn now() -> Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64())
}

/// Returns the seconds to add to the machine's clock. The error is at most half of the shortest round trip.
fn correction(samples: &[Sample]) -> Option<f64> {
    let fastest = samples.iter().min_by(|a, b| a.round_trip().total_cmp(&b.round_trip()))?;
    Some(fastest.sent.midpoint(fastest.received) - fastest.shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fastest_reading_gives_the_correction() {
        let delayed = Sample { sent: 10.0, shown: 13.0, received: 14.0 };
        let fast = Sample { sent: 20.0, shown: 19.5, received: 20.5 };
        assert_eq!(correction(&[delayed, fast]), Some(0.75));
    }
}
