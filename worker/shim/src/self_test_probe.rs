//! The commands that run in the containers of `swarmd --self-test`, whose image is made of this small binary. They print
//! what they observe, and the checks in `node/src/self_test/check.rs` judge it.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use nix::time::ClockId;

/// First argument of this mode.
pub(crate) const ARGUMENT: &str = "--self-test-probe";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Runs the command that follows [`ARGUMENT`]. As `/bin/sh -c LINE`, it runs the words of the line.
pub(crate) fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().skip(2).map(|word| word.to_string_lossy().into_owned()).collect();
    let line = words.join(" ");
    run(line.trim_start_matches("/bin/sh -c ")).unwrap_or_else(|e| {
        eprintln!("{line}: {e}");
        ExitCode::FAILURE
    })
}

fn run(line: &str) -> Result<ExitCode> {
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["exit", code] => return print("exiting").and(Ok(ExitCode::from(code.parse::<u8>()?))),
        ["read", ref paths @ ..] => paths.iter().try_for_each(|path| print(read(path)?.trim_end()))?,
        ["write", path, text] => fs::write(path, text)?,
        ["tick", path] => tick(path)?,
        ["hold", path, text] => hold(path, text)?,
        ["allocate", mib] => allocate(mib.parse()?)?,
        ["spin"] => print(&spin()?.to_string())?,
        ["threads", most] => print(&threads(most.parse()?).to_string())?,
        ["idle"] => idle(),
        ["serve", port, text, count] => serve(port.parse()?, &text.repeat(count.parse()?))?,
        ["fetch", address, seconds] => print(&retry(seconds.parse()?, || fetch(address.parse()?))?)?,
        ["resolve", name, seconds] => print(&retry(seconds.parse()?, || resolve(name))?)?,
        _ => return Err("unknown command".into()),
    }
    Ok(ExitCode::SUCCESS)
}

fn print(line: &str) -> Result<()> {
    Ok(writeln!(io::stdout(), "{line}")?)
}

fn read(path: &str) -> Result<String> {
    Ok(fs::read_to_string(path).map_err(|e| format!("read {path}: {e}"))?)
}

/// Appends to a file for as long as the process runs.
fn tick(path: &str) -> Result<()> {
    let mut file = File::create(path)?;
    loop {
        file.write_all(b".")?;
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Writes a file, reports that, and keeps running.
fn hold(path: &str, text: &str) -> Result<()> {
    fs::write(path, text)?;
    print("written")?;
    idle()
}

fn idle() -> ! {
    loop {
        std::thread::park();
    }
}

fn allocate(mib: usize) -> Result<()> {
    print("allocating")?;
    drop(std::hint::black_box(vec![1_u8; mib << 20]));
    print("allocated")
}

/// Uses the CPU until the kernel has throttled the cgroup, for at most 3 s of CPU time. Returns how often it has.
fn spin() -> Result<u64> {
    let files =
        ["cpu.stat", "cpu/cpu.stat", "cpu,cpuacct/cpu.stat"].map(|name| format!("/sys/fs/cgroup/{name}"));
    loop {
        let stat = files.iter().find_map(|path| read(path).ok()).ok_or("the cgroup has no cpu.stat")?;
        let throttled = stat.lines().find_map(|line| line.strip_prefix("nr_throttled ")?.parse().ok());
        if throttled > Some(0) || ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?.tv_sec() >= 3 {
            return Ok(throttled.unwrap_or(0));
        }
    }
}

/// Returns the number of threads that could be started.
fn threads(most: usize) -> usize {
    let start = || std::thread::Builder::new().spawn(|| std::thread::sleep(Duration::MAX));
    (0..most).take_while(|_| start().is_ok()).count()
}

fn serve(port: u16, response: &str) -> Result<()> {
    for stream in TcpListener::bind(("0.0.0.0", port))?.incoming() {
        // The client reports a failure.
        let _sent = stream.and_then(|mut stream| stream.write_all(response.as_bytes()));
    }
    Ok(())
}

fn fetch(address: SocketAddr) -> Result<String> {
    let stream = TcpStream::connect_timeout(&address, Duration::from_secs(3))?;
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    Ok(io::read_to_string(stream)?)
}

fn resolve(name: &str) -> Result<String> {
    Ok((name, 0).to_socket_addrs()?.next().ok_or("no address")?.ip().to_string())
}

/// A node learns of a task on another node a moment after it runs. Returns the last error after `seconds`.
fn retry(seconds: u64, attempt: impl Fn() -> Result<String>) -> Result<String> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed().as_secs() < seconds => std::thread::sleep(Duration::from_millis(100)),
            result => return result,
        }
    }
}
