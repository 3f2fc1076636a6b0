//! Client of one daemon. It uses HTTP/1.0, in which a response has no chunks and ends with its connection.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};

use serde_json::Value;
use swarm_tests::hosts::PATIENCE;

pub(crate) struct Engine {
    socket: PathBuf,
}

impl Engine {
    pub(crate) fn new(socket: PathBuf) -> Engine {
        Engine { socket }
    }

    /// Sends a request such as `GET /nodes`. Returns the status and the body, as a string if it is not JSON.
    pub(super) fn call(&self, request: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, mut stream) = self.send(request, "application/json", body.as_bytes());
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap_or_else(|e| panic!("{request}: {e}"));
        (status, serde_json::from_slice(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into()))
    }

    /// Returns the body of a request that must succeed.
    pub(crate) fn get(&self, path: &str) -> Value {
        let (status, body) = self.call(&format!("GET {path}"), &Value::Null);
        assert_eq!(status, 200, "GET {path}: {body}");
        body
    }

    pub(super) fn list(&self, path: &str) -> Vec<Value> {
        self.get(path).as_array().cloned().unwrap_or_default()
    }

    pub(super) fn load(&self, image: &Path) {
        let archive = std::fs::read(image).unwrap();
        let (status, mut stream) = self.send("POST /images/load?quiet=1", "application/x-tar", &archive);
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        assert_eq!(status, 200, "{text}");
    }

    /// Subscribes to the events from now on.
    pub(super) fn events(&self) -> Events {
        let (status, stream) = self.send("GET /events", "application/json", &[]);
        assert_eq!(status, 200);
        let socket = stream.get_ref().try_clone().unwrap();
        socket.set_read_timeout(None).unwrap();
        let (sender, received) = channel();
        std::thread::spawn(move || {
            let lines = stream.lines().map_while(Result::ok);
            lines.map_while(|line| serde_json::from_str(&line).ok()).try_for_each(|event| sender.send(event))
        });
        Events { socket, received }
    }

    fn send(&self, request: &str, kind: &str, body: &[u8]) -> (u16, BufReader<UnixStream>) {
        let (method, path) = request.split_once(' ').unwrap();
        let mut stream = UnixStream::connect(&self.socket).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let length = body.len();
        let head = format!(
            "{method} /v1.50{path} HTTP/1.0\r\nHost: docker\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\r\n"
        );
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut stream = BufReader::new(stream);
        let lines = stream.by_ref().lines().map(|line| line.unwrap_or_else(|e| panic!("{request}: {e}")));
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let status = head.first().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        (status.unwrap_or_else(|| panic!("{request}: {head:?}")), stream)
    }
}

pub(super) struct Events {
    socket: UnixStream,
    received: Receiver<Value>,
}

impl Events {
    /// Returns the events that have arrived since the last call.
    pub(super) fn take(&self) -> impl Iterator<Item = Value> {
        self.received.try_iter()
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        // Ends the thread.
        self.socket.shutdown(Shutdown::Both).ok();
    }
}
