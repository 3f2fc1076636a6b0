//! Caddy and Traefik, which take part if they are installed. They listen on loopback, and call only the server there: no
//! certificate authority, OCSP responder, check for new versions or usage statistics.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use serde_json::json;

use super::proxy::HOST;

/// Adds the arguments of a proxy that listens on the first address and forwards to the second, and writes its settings into
/// the folder, which has the certificate and its key in `both.pem`.
pub(super) type Configure = fn(&mut Command, &Path, SocketAddr, SocketAddr) -> Result<()>;

/// The proxies by the names of their programs.
pub(super) const ALL: [(&str, Configure); 2] = [("caddy", caddy), ("traefik", traefik)];

fn caddy(command: &mut Command, dir: &Path, listen: SocketAddr, server: SocketAddr) -> Result<()> {
    let (file, pem) = (dir.join("caddy.json"), dir.join("both.pem"));
    let proxy = json!({
        "listen": [listen], "protocols": ["h1", "h2"], "logs": {},
        "automatic_https": {"disable": true}, "tls_connection_policies": [{}],
        "routes": [{"handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": server}]}]}],
    });
    let tls = json!({"certificates": {"load_files": [{"certificate": pem, "key": pem}]}, "disable_ocsp_stapling": true});
    let log = json!({"output": "file", "filename": dir.join("caddy.log"), "roll": false});
    let settings = json!({
        "admin": {"disabled": true, "config": {"persist": false}},
        "logging": {"logs": {"default": {"writer": log}}},
        "apps": {"tls": tls, "http": {"servers": {"bench": proxy}}},
    });
    fs::write(&file, settings.to_string())?;
    command.args(["run", "--config"]).arg(&file).env("XDG_DATA_HOME", dir).env("XDG_CONFIG_HOME", dir);
    Ok(())
}

fn traefik(command: &mut Command, dir: &Path, listen: SocketAddr, server: SocketAddr) -> Result<()> {
    // JSON is YAML too.
    let (file, routes_file, pem) = (dir.join("traefik.yml"), dir.join("routes.yml"), dir.join("both.pem"));
    let routes = json!({
        "http": {
            "routers": {"bench": {"rule": format!("Host(`{HOST}`)"), "service": "task", "tls": {}}},
            "services": {"task": {"loadBalancer": {"servers": [{"url": format!("http://{server}")}]}}},
        },
        "tls": {"certificates": [{"certFile": pem, "keyFile": pem}]},
    });
    let settings = json!({
        "global": {"checkNewVersion": false, "sendAnonymousUsage": false},
        "entryPoints": {"bench": {"address": listen}},
        "providers": {"file": {"filename": routes_file, "watch": false}},
        "accessLog": {"filePath": dir.join("traefik.log")},
    });
    fs::write(&routes_file, routes.to_string())?;
    fs::write(&file, settings.to_string())?;
    command.arg(format!("--configFile={}", file.display()));
    Ok(())
}
