//! The proxies, each with one log line for a request, and the server behind them.

use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::json;
use swarm_worker_network_https::{Certificate, Proxy as Ours, Request};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::installed;
use crate::program::{self, Running};
use crate::{Order, cpu};

pub(super) const NAME: &str = "swarmd";
/// Name of the certificate.
pub(super) const HOST: &str = "bench.example";

/// The headers that swarmd sets, as Caddy and Traefik do by default.
const NGINX_HEADERS: &str = "proxy_set_header Host $host; proxy_set_header X-Real-IP $remote_addr; \
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme; \
    proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Forwarded-Port $server_port;";
const HAPROXY_HEADERS: &str = "  option forwardfor\n  http-request set-header X-Real-IP %[src]\n  \
    http-request set-header X-Forwarded-Proto https\n  http-request set-header X-Forwarded-Host %[req.hdr(host)]\n  \
    http-request set-header X-Forwarded-Port %[dst_port]\n";

/// A running proxy.
pub(super) struct Proxy {
    pub(super) name: &'static str,
    pub(super) addr: SocketAddr,
    pid: i32,
}

impl Proxy {
    /// Returns the sum of a figure over the proxy's processes.
    pub(super) fn sum(&self, of_process: impl Fn(i32) -> Result<f64>) -> Result<f64> {
        cpu::with_descendants(self.pid).into_iter().map(of_process).sum()
    }
}

/// Our proxy, nginx, haproxy and the installed ones, in this order, until the value is dropped.
pub(super) struct Proxies {
    pub(super) all: Vec<Proxy>,
    /// Address of the server behind them.
    pub(super) server: SocketAddr,
    /// Certificate that clients trust.
    pub(super) root: CertificateDer<'static>,
    _ours: Started,
    _peers: Vec<Running>,
}

/// Our process, which ends when the value is dropped.
struct Started(Ours);

impl Drop for Started {
    fn drop(&mut self) {
        // Fails if the process has ended already.
        let _ended = self.0.ask(&Request::Stop, &[]).is_ok();
    }
}

impl Proxies {
    pub(super) fn start(order: &Order, dir: &Path) -> Result<Proxies> {
        // nginx reads the pages as another user.
        fs::set_permissions(dir, Permissions::from_mode(0o755))?;
        for (name, size) in [("1k", 1000), ("1m", 1_000_000)] {
            fs::write(dir.join(name), vec![b'x'; size])?;
        }
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = rcgen::CertificateParams::new([HOST.to_owned()])?.self_signed(&key)?;
        let root = certificate.der().clone();
        fs::write(dir.join("both.pem"), certificate.pem() + &key.serialize_pem())?;
        let [server, nginx, haproxy] = [free()?, free()?, free()?];
        let pages = format!("server {{ listen {server}; access_log off; root {}; }}", dir.display());
        let tls = format!("ssl_certificate {0}/both.pem; ssl_certificate_key {0}/both.pem;", dir.display());
        let forward = format!(
            "upstream tasks {{ server {server}; keepalive 64; }}
             server {{ listen {nginx} ssl; ssl_protocols TLSv1.3; {tls} access_log {}/access.log;
             location / {{ proxy_pass http://tasks; proxy_http_version 1.1; proxy_set_header Connection \"\";
             {NGINX_HEADERS} proxy_max_temp_file_size 0; }} }}",
            dir.display()
        );
        let mut peers = vec![
            start_nginx(dir, "pages", "1", &pages)?,
            start_nginx(dir, "proxy", "auto", &forward)?,
            start_haproxy(dir, haproxy, server)?,
        ];
        let (mut ours, addr) = start_ours(order, dir, server)?;
        let own = Certificate {
            name: HOST.into(),
            chain: vec![root.to_vec()],
            key: key.serialize_der(),
            expires_ms: u64::MAX,
        };
        ours.0.ask(&Request::Certificate(own), &[])?;
        [server, nginx, haproxy, addr].iter().try_for_each(until_open)?;
        let pid = |running: &Running| i32::try_from(running.0.id());
        let mut all = vec![
            Proxy { name: NAME, addr, pid: ours.0.pid() },
            Proxy { name: "nginx", addr: nginx, pid: pid(&peers[1])? },
            Proxy { name: "haproxy", addr: haproxy, pid: pid(&peers[2])? },
        ];
        for (name, configure) in installed::ALL {
            let Some(file) = program::find(name) else {
                eprintln!("   {name} is not installed, and is left out");
                continue;
            };
            let (addr, mut command) = (free()?, Command::new("setpriv"));
            configure(command.args(["--pdeathsig", "KILL"]).arg(file), dir, addr, server)?;
            let running = start(&mut command)?;
            until_open(&addr).with_context(|| format!("start {name}"))?;
            all.push(Proxy { name, addr, pid: pid(&running)? });
            peers.push(running);
        }
        Ok(Proxies { all, server, root, _ours: ours, _peers: peers })
    }
}

fn start_ours(order: &Order, dir: &Path, server: SocketAddr) -> Result<(Started, SocketAddr)> {
    let mut ours = Started(Ours::start(&dir.join("https"), &order.programs.join("swarmd"))?);
    let route = json!({
        "path": "", "service": "web", "sticky": false, "rules": "", "tasks": [{"addr": server, "weight": 1}],
    });
    let routes = json!({"Routes": {"names": {HOST: [route]}, "trusted_proxies": []}});
    ours.0.ask(&serde_json::from_value(routes)?, &[])?;
    let sockets =
        [TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?];
    ours.0.ask(&Request::Listen, &sockets.each_ref().map(AsFd::as_fd))?;
    Ok((ours, sockets[1].local_addr()?))
}

/// Starts nginx with its default settings and this number of workers.
fn start_nginx(dir: &Path, name: &str, workers: &str, servers: &str) -> Result<Running> {
    let file = dir.join(format!("{name}.conf"));
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary =
        temporary.map(|kind| format!("{kind}_temp_path {}/{name}-{kind};", dir.display())).concat();
    let text = format!(
        "daemon off; worker_processes {workers}; pid {0}/{name}.pid; error_log {0}/{name}.log;
         events {{ worker_connections 20000; }}
         http {{ {temporary} sendfile on; keepalive_requests 1000000; {servers} }}",
        dir.display()
    );
    fs::write(&file, text)?;
    // In a PID namespace, the workers end with their master.
    let words = ["--pdeathsig", "KILL", "unshare", "--pid", "--kill-child", "nginx", "-c"];
    start(Command::new("setpriv").args(words).arg(&file))
}

fn start_haproxy(dir: &Path, listen: SocketAddr, server: SocketAddr) -> Result<Running> {
    let file = dir.join("haproxy.cfg");
    let text = format!(
        "global\n  maxconn 8000\n  log {0}/haproxy.sock local0\ndefaults\n  mode http\n  log global\n  \
         option httplog\n  timeout connect 5s\n  timeout client 60s\n  timeout server 30s\nlisten bench\n  \
         bind {listen} ssl crt {0}/both.pem\n{HAPROXY_HEADERS}  server task {server}\n",
        dir.display()
    );
    fs::write(&file, text)?;
    start(Command::new("setpriv").args(["--pdeathsig", "KILL", "haproxy", "-db", "-f"]).arg(&file))
}

fn start(command: &mut Command) -> Result<Running> {
    // Settings of this machine for OpenSSL may require a slower key exchange than clients prefer.
    let child = command.env("OPENSSL_CONF", "/dev/null").stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    Ok(Running(child.with_context(|| format!("run {command:?}"))?))
}

/// Returns an address on which nothing listens.
fn free() -> Result<SocketAddr> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?)
}

fn until_open(addr: &SocketAddr) -> Result<()> {
    let end = Instant::now() + Duration::from_secs(10);
    while TcpStream::connect(addr).is_err() {
        if Instant::now() > end {
            bail!("nothing listens on {addr}");
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}
