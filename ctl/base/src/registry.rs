//! Reads and writes registry logins in Docker's configuration, `~/.docker/config.json`, and in the credential helpers
//! that it lists.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use http::{HeaderValue, Request};
use serde_json::{Map, Value, json};
use swarm_proto::v1::RegistryAuth;
use swarm_types::image::name::{HUB, HUB_LOGIN, ImageName, login_host};

use crate::docker_api::Body;
use crate::error::{Failure, Outcome};
use crate::{endpoint, output, text_file};

/// Error of a credential helper that has no login for a registry.
const NOT_FOUND: &str = "credentials not found in native keychain";

/// Docker's `config.json`. Settings other than logins are kept unchanged.
#[derive(Debug)]
pub struct DockerConfig {
    path: PathBuf,
    json: Map<String, Value>,
}

/// Returns the registry in an image's name.
pub fn host_of_image(image: &str) -> String {
    login_host(ImageName::split(image).registry()).to_owned()
}

/// Returns the login for an image's registry, if there is one. After an error, prints a warning and returns `None`.
pub fn login_for(image: &str) -> Option<RegistryAuth> {
    // Without a home directory, as in a container, there are no logins to miss.
    folder().ok()?;
    let found = DockerConfig::open().and_then(|config| config.login(&host_of_image(image)));
    found.unwrap_or_else(|failure| {
        output::warnings(&[failure.to_string()]);
        None
    })
}

/// Adds the user's login for an image's registry to a request.
pub fn with_login(mut request: Request<Body>, image: &str) -> Request<Body> {
    if let Some(login) = login_for(image) {
        let login = match login.username.as_str() {
            "<token>" => json!({"identitytoken": login.password}),
            name => json!({"username": name, "password": login.password}),
        };
        let header = HeaderValue::try_from(URL_SAFE.encode(login.to_string())).expect("base64 is text");
        request.headers_mut().insert("x-registry-auth", header);
    }
    request
}

/// Returns the folder of Docker's configuration: `DOCKER_CONFIG`, or `.docker` in the home directory.
pub fn folder() -> Outcome<PathBuf> {
    let dir = std::env::var_os("DOCKER_CONFIG").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".docker"));
    dir.or_else(home).ok_or_else(|| Failure::Refused("find Docker's configuration: HOME is not set".into()))
}

impl DockerConfig {
    /// Reads the configuration. A missing file counts as empty.
    pub fn open() -> Outcome<DockerConfig> {
        DockerConfig::read(folder()?.join("config.json"))
    }

    fn read(path: PathBuf) -> Outcome<DockerConfig> {
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => b"{}".to_vec(),
            Err(e) => return Err(Failure::io(format!("read {}", path.display()), &e)),
        };
        let text = text_file::decode(&path.display().to_string(), &text).map_err(Failure::Refused)?;
        let text = if text.trim().is_empty() { "{}" } else { &text };
        let json = serde_json::from_str(text)
            .map_err(|e| Failure::Refused(format!("read {}: {e}: fix or remove the file", path.display())))?;
        Ok(DockerConfig { path, json })
    }

    /// Returns the login for a registry.
    pub fn login(&self, registry: &str) -> Outcome<Option<RegistryAuth>> {
        if let Some(helper) = self.helper(registry) {
            return ask(&helper, &key(registry));
        }
        let Some((host, entry)) = self.entry(registry) else { return Ok(None) };
        let text = |name: &str| entry.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        if !text("identitytoken").is_empty() {
            return Ok(Some(RegistryAuth { username: "<token>".into(), password: text("identitytoken") }));
        }
        if !text("username").is_empty() {
            return Ok(Some(RegistryAuth { username: text("username"), password: text("password") }));
        }
        let packed = text("auth");
        if packed.is_empty() {
            return Ok(None);
        }
        let bytes = STANDARD.decode(packed.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = bytes.as_deref().and_then(|text| text.split_once(':'));
        let (username, password) = pair.ok_or_else(|| {
            let (path, retry) = (self.path.display(), format!("log in again: `swarmctl login {registry}`"));
            Failure::Refused(format!(
                "read the credentials for {host} in {path}: the entry is corrupt; {retry}"
            ))
        })?;
        Ok(Some(RegistryAuth { username: username.into(), password: password.trim_end_matches('\0').into() }))
    }

    /// Returns all logins by registry. Leaves out those that cannot be read.
    pub fn all(&self) -> BTreeMap<String, RegistryAuth> {
        let keys =
            |name: &str| self.json.get(name).and_then(Value::as_object).into_iter().flat_map(Map::keys);
        let hosts: BTreeSet<String> =
            keys("auths").chain(keys("credHelpers")).map(|key| login_host(key).to_owned()).collect();
        hosts.into_iter().filter_map(|host| Some((host.clone(), self.login(&host).ok()??))).collect()
    }

    /// Stores a login. Returns the path of the file if it contains the unencrypted password.
    pub fn store(&mut self, registry: &str, auth: &RegistryAuth) -> Outcome<Option<PathBuf>> {
        let (key, helper) = (key(registry), self.helper(registry));
        let mut entry = json!({});
        if let Some(helper) = &helper {
            let login = json!({ "ServerURL": key, "Username": auth.username, "Secret": auth.password });
            talk(helper, "store", &login.to_string())?;
        } else {
            entry["auth"] = STANDARD.encode(format!("{}:{}", auth.username, auth.password)).into();
        }
        let old = self.entry(registry).map(|(old, _)| old.to_owned());
        let auths = self.json.entry("auths").or_insert_with(|| json!({}));
        let Some(auths) = auths.as_object_mut() else {
            return Err(Failure::Refused(format!(
                "write {}: its `auths` is not an object",
                self.path.display()
            )));
        };
        auths.insert(old.unwrap_or(key), entry);
        self.save()?;
        Ok(helper.is_none().then(|| self.path.clone()))
    }

    /// Removes a login. Returns false if there was none.
    pub fn erase(&mut self, registry: &str) -> Outcome<bool> {
        if let Some(helper) = self.helper(registry) {
            let had = ask(&helper, &key(registry))?.is_some();
            if had {
                talk(&helper, "erase", &key(registry))?;
            }
        }
        let Some(old) = self.entry(registry).map(|(old, _)| old.to_owned()) else { return Ok(false) };
        if let Some(auths) = self.json.get_mut("auths").and_then(Value::as_object_mut) {
            auths.shift_remove(&old);
        }
        self.save()?;
        Ok(true)
    }

    fn entry(&self, registry: &str) -> Option<(&str, &Value)> {
        let auths = self.json.get("auths")?.as_object()?;
        auths.iter().find(|(key, _)| login_host(key) == registry).map(|(key, entry)| (key.as_str(), entry))
    }

    /// Returns the name of the credential helper for a registry, if there is one.
    fn helper(&self, registry: &str) -> Option<String> {
        let own = self.json.get("credHelpers").and_then(Value::as_object);
        let own =
            own.and_then(|all| all.iter().find(|(key, _)| login_host(key) == registry)).map(|(_, name)| name);
        let name = own.or_else(|| self.json.get("credsStore"))?.as_str()?;
        (!name.is_empty()).then(|| name.to_owned())
    }

    fn save(&self) -> Outcome {
        // Writes to the target of a symbolic link, so that the link itself is kept.
        let path = std::fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        endpoint::put(&path, output::json::pretty(&Value::Object(self.json.clone())).as_bytes())
    }
}

fn key(registry: &str) -> String {
    if registry == HUB { HUB_LOGIN.into() } else { registry.into() }
}

/// Returns a login from a credential helper.
fn ask(helper: &str, key: &str) -> Outcome<Option<RegistryAuth>> {
    let said = match talk(helper, "get", key) {
        Err(Failure::NotFound(_)) => return Ok(None),
        said => said?,
    };
    let json: Value = serde_json::from_str(&said).map_err(|e| {
        Failure::Refused(format!("docker-credential-{helper} get: its output is not valid JSON: {e}"))
    })?;
    let text = |name: &str| json.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
    Ok(Some(RegistryAuth { username: text("Username"), password: text("Secret") }))
}

/// Calls a credential helper with Docker's protocol: the verb as an argument, the data on standard input.
fn talk(helper: &str, verb: &str, input: &str) -> Outcome<String> {
    let name = format!("docker-credential-{helper}");
    let run = || {
        let mut command = Command::new(&name);
        let mut child =
            command.arg(verb).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // Fails if the helper exits before it has read everything. Its output then contains the reason.
            let _ended = stdin.write_all(input.as_bytes());
        }
        child.wait_with_output()
    };
    let done = run().map_err(|e| {
        Failure::io(format!("run {name}, the credential helper in Docker's configuration"), &e)
    })?;
    let said = String::from_utf8_lossy(&done.stdout).trim().to_owned();
    match done.status.success() {
        true => Ok(said),
        false if said.contains(NOT_FOUND) => Err(Failure::NotFound(said)),
        false => {
            let why =
                if said.is_empty() { String::from_utf8_lossy(&done.stderr).trim().to_owned() } else { said };
            Err(Failure::Refused(format!("{name} {verb}: {why}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn config(dir: &tempfile::TempDir, text: &str) -> DockerConfig {
        let path = dir.path().join("config.json");
        std::fs::write(&path, text).unwrap();
        DockerConfig::read(path).unwrap()
    }

    fn auth(username: &str, password: &str) -> RegistryAuth {
        RegistryAuth { username: username.into(), password: password.into() }
    }

    #[test]
    fn logins_are_those_of_docker() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(
            &dir,
            "\u{feff}{\"auths\":{\"https://index.docker.io/v1/\":{\"auth\":\"Ym9iOnM6ZWNyZXQ=\"},\"reg:5000\":{\"identitytoken\":\"t\"},\r\n\
             \"bad\":{\"auth\":\"!!\"}},\"detachKeys\":\"x\"}",
        );
        assert_eq!(config.login("docker.io").unwrap(), Some(auth("bob", "s:ecret")));
        assert_eq!(config.login("reg:5000").unwrap(), Some(auth("<token>", "t")));
        assert_eq!(config.login("other").unwrap(), None);
        assert!(config.login("bad").unwrap_err().to_string().contains("log in again"));
        assert_eq!(config.all().into_keys().collect::<Vec<_>>(), ["docker.io", "reg:5000"]);
        assert_eq!(host_of_image("nginx"), "docker.io");
        assert_eq!(host_of_image("reg:5000/a/b:1"), "reg:5000");
    }

    #[test]
    fn what_is_kept_is_found_again_and_the_rest_stays() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = config(&dir, "{\"detachKeys\":\"x\"}");
        assert!(first.store("reg:5000", &auth("a", "b:c")).unwrap().is_some());
        first.store("docker.io", &auth("hub", "h")).unwrap();
        let path = dir.path().join("config.json");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let mut again = DockerConfig::read(path.clone()).unwrap();
        assert_eq!(again.login("reg:5000").unwrap(), Some(auth("a", "b:c")));
        assert_eq!(again.json["detachKeys"], "x");
        assert!(again.json["auths"].get(HUB_LOGIN).is_some());
        assert!(again.erase("reg:5000").unwrap() && !again.erase("reg:5000").unwrap());
        assert_eq!(DockerConfig::read(path).unwrap().login("reg:5000").unwrap(), None);
    }
}
