//! The load of the demo: a process on the host `client` sends HTTP requests, and the show counts their results.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{NAME, ctl_path};
use crate::program::built;

/// A request that takes longer has failed.
pub const LIMIT: Duration = Duration::from_secs(5);
/// Time between the starts of two requests.
pub const INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Default, PartialEq)]
pub struct Counts {
    pub answered: usize,
    pub failed: usize,
    pub slowest_ms: u64,
}

pub struct Load {
    sender: Child,
    counts: JoinHandle<Counts>,
}

impl Load {
    /// Starts sending requests to these addresses in turn.
    pub fn start(addresses: &[String]) -> Result<Load> {
        let mut command = Command::new(ctl_path()?);
        command.args(["dev", "exec", "--name", NAME, "client", "--"]).arg(built("debug")?.join("xtask"));
        command.args(["demo-step", "requests"]).args(addresses).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut sender = command.spawn().context("start the requests")?;
        let mut lines = BufReader::new(sender.stdout.take().context("read the results")?).lines();
        // The first result shows that the load is there before the change begins.
        let first = lines.next().context("the requests did not start")??;
        let counts =
            std::thread::spawn(move || count(std::iter::once(first).chain(lines.map_while(Result::ok))));
        Ok(Load { sender, counts })
    }

    /// Waits for the requests that are under way.
    pub fn stop(mut self) -> Result<Counts> {
        // `wait` closes the standard input, which ends the sender.
        let status = self.sender.wait()?;
        ensure!(status.success(), "the sender of requests failed: {status}");
        Ok(self.counts.join().expect("counting does not panic"))
    }
}

fn count(lines: impl Iterator<Item = String>) -> Counts {
    let mut counts = Counts::default();
    for line in lines {
        match line.parse::<u64>() {
            Ok(ms) => (counts.answered, counts.slowest_ms) = (counts.answered + 1, counts.slowest_ms.max(ms)),
            Err(_) => counts.failed += 1,
        }
    }
    counts
}

/// Sends requests until the standard input ends, and prints for each its time in milliseconds, or its error. Each has its own
/// thread, so that a slow one does not hide an outage by holding up the next ones.
pub fn send(addresses: &[&str]) -> Result<()> {
    let addresses = addresses.iter().map(|text| text.parse()).collect::<Result<Vec<SocketAddr>, _>>()?;
    let input = std::thread::spawn(|| std::io::stdin().read_to_end(&mut Vec::new()));
    std::thread::scope(|scope| {
        for address in addresses.iter().cycle().take_while(|_| !input.is_finished()) {
            scope.spawn(move || match request(address) {
                Ok(took) => println!("{}", took.as_millis()),
                Err(error) => println!("failed: {error}"),
            });
            std::thread::sleep(INTERVAL);
        }
    });
    Ok(())
}

fn request(address: &SocketAddr) -> Result<Duration> {
    let began = std::time::Instant::now();
    let mut stream = TcpStream::connect_timeout(address, LIMIT)?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.split(' ').nth(1) == Some("200"), "the status is not 200");
    ensure!(began.elapsed() < LIMIT, "too slow");
    Ok(began.elapsed())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn only_a_status_of_200_is_an_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = std::thread::spawn(move || {
            for response in ["HTTP/1.0 200 OK\r\n\r\n", "HTTP/1.0 503 Unavailable\r\n\r\n", ""] {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        assert_eq!([(); 3].map(|()| request(&address).is_ok()), [true, false, false]);
        server.join().unwrap();
        let lines = ["3", "failed: too slow", "1200"].map(String::from);
        assert_eq!(count(lines.into_iter()), Counts { answered: 2, failed: 1, slowest_ms: 1200 });
    }
}
