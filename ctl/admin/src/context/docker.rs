//! Docker's form of contexts: the flag `--docker`, and archives that `docker context export` writes and `import` reads.

use std::io::Read;
use std::path::Path;

use serde_json::{Value, json};
use swarm_ctl_base::endpoint::{Context, Contexts};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::text_file;
use swarm_identity::credentials::{Credentials, certs_to_pem, key_to_pem};
use swarm_sys::error::chain;
use tar::{Archive, Builder, Header};

use crate::admin_cert::ENDPOINT_LINE;

/// Files of a certificate, by their keys in `--docker`, with their names in an archive.
const FILES: [(&str, &str); 3] = [("ca", "ca.pem"), ("cert", "cert.pem"), ("key", "key.pem")];
/// Folder of these files in an archive.
const TLS: &str = "tls/docker/";
const META: &str = "meta.json";
/// Largest file in an archive, in bytes.
const LARGEST: u64 = 1 << 20;

/// An address, with the certificate for it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) url: String,
    pub(super) pem: Option<String>,
}

impl Endpoint {
    /// Returns the endpoint of a context.
    pub(super) fn of(contexts: &Contexts, name: &str) -> Outcome<Endpoint> {
        let context = contexts.known(name)?;
        let pem = context.credentials.as_deref().map(text_file::read).transpose()?;
        Ok(Endpoint { url: context.endpoint, pem })
    }

    /// Parses the values of `--docker`: `host=tcp://…`, `ca=FILE`, `cert=FILE`, `key=FILE`, or `from=CONTEXT`.
    pub(super) fn parse(settings: &[String], contexts: &Contexts) -> Outcome<Endpoint> {
        let mut endpoint = Endpoint::default();
        let mut files = Vec::new();
        for setting in settings {
            let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
            match key.trim() {
                "from" => return Endpoint::of(contexts, value),
                "host" => value.clone_into(&mut endpoint.url),
                "skip-tls-verify" if value == "false" => {}
                "skip-tls-verify" => {
                    return Err(Failure::Usage("skip-tls-verify: managers are always verified".into()));
                }
                key if FILES.iter().any(|(name, _)| *name == key) => {
                    files.push(text_file::read(Path::new(value))?);
                }
                key => return Err(Failure::Usage(format!("unrecognized config key: {key}"))),
            }
        }
        endpoint.pem = Some(files.join("\n")).filter(|text| !text.is_empty());
        Ok(endpoint)
    }
}

/// Returns the parts of a context that Docker's clients read.
pub(super) fn meta(context: &Context) -> Value {
    let first = context.endpoint.split(',').next().unwrap_or_default();
    let mut about = json!({});
    if !context.description.is_empty() {
        about["Description"] = context.description.as_str().into();
    }
    json!({
        "Name": context.name, "Metadata": about,
        "Endpoints": {"docker": {"Host": first, "SkipTLSVerify": false}},
    })
}

/// Returns an archive with a context. Secret, if the context has a certificate.
pub(super) fn pack(context: &Context) -> Outcome<Vec<u8>> {
    let failed =
        |e: &dyn std::error::Error| Failure::Refused(format!("export {}: {}", context.name, chain(e)));
    let mut meta = meta(context);
    // Docker's clients know only one address.
    meta["Metadata"]["SwarmEndpoint"] = context.endpoint.as_str().into();
    let mut files = vec![(META.to_owned(), meta.to_string())];
    if let Some(file) = &context.credentials {
        let own = Credentials::from_pem(&text_file::read(file)?).map_err(|e| failed(&e))?;
        let texts = [certs_to_pem(&own.roots), certs_to_pem(&own.chain), key_to_pem(&own.key)];
        files.extend(FILES.iter().zip(texts).map(|((_, name), text)| (format!("{TLS}{name}"), text)));
    }
    let mut archive = Builder::new(Vec::new());
    for (name, text) in files {
        let mut header = Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, name, text.as_bytes()).map_err(|e| failed(&e))?;
    }
    archive.into_inner().map_err(|e| failed(&e))
}

/// Reads a context from an archive, or from a file of `swarmctl admin-cert`. Returns it without a name.
pub(super) fn unpack(file: &str, bytes: Vec<u8>) -> Outcome<(Context, Endpoint)> {
    let is_archive = bytes.get(257..262) == Some(b"ustar");
    if !is_archive {
        let text = text_file::decode(file, &bytes).map_err(Failure::Refused)?;
        let url =
            text.lines().find_map(|line| line.strip_prefix(ENDPOINT_LINE)).unwrap_or_default().to_owned();
        return Ok((Context::default(), Endpoint { url, pem: Some(text) }));
    }
    let failed =
        |e: &dyn std::error::Error| Failure::Refused(format!("read the archive {file}: {}", chain(e)));
    let (mut context, mut endpoint, mut parts) = (Context::default(), Endpoint::default(), Vec::new());
    for entry in Archive::new(&bytes[..]).entries().map_err(|e| failed(&e))? {
        let entry = entry.map_err(|e| failed(&e))?;
        let name = entry.path().map_err(|e| failed(&e))?.to_string_lossy().into_owned();
        let mut text = String::new();
        if !entry.header().entry_type().is_file() {
            continue;
        }
        entry.take(LARGEST).read_to_string(&mut text).map_err(|e| failed(&e))?;
        if name == META {
            let meta: Value = serde_json::from_str(&text).map_err(|e| failed(&e))?;
            let text = |place: &str| meta.pointer(place).and_then(Value::as_str).map(str::to_owned);
            context.description = text("/Metadata/Description").unwrap_or_default();
            endpoint.url =
                text("/Metadata/SwarmEndpoint").or(text("/Endpoints/docker/Host")).unwrap_or_default();
        } else if name.starts_with(TLS) {
            parts.push(text);
        }
    }
    endpoint.pem = Some(parts.join("\n")).filter(|text| !text.is_empty());
    Ok((context, endpoint))
}

#[cfg(test)]
mod tests {
    use swarm_identity::ca::{Grant, RootCa};
    use swarm_identity::csr::NodeKey;
    use swarm_identity::role::Role;
    use swarm_types::time::Timestamp;

    use super::*;

    fn pem() -> String {
        let now = Timestamp(1_795_232_523_000);
        let ttl = std::time::Duration::from_secs(3600);
        let grant = Grant { node: "alice".into(), role: Role::Admin, cluster: "c1".into(), ttl, addr: None };
        RootCa::create(now).unwrap().credentials(NodeKey::generate().unwrap(), &grant, now).unwrap().to_pem()
    }

    #[test]
    fn an_exported_context_is_imported_whole() {
        let dir = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(dir.path().to_owned());
        let urls = "tcp://m1:2377,tcp://m2:2377";
        let given = Context {
            name: "prod".into(),
            endpoint: urls.into(),
            description: "the shop".into(),
            ..Context::default()
        };
        let pem = pem();
        contexts.write(given, Some(&pem)).unwrap();
        let archive = pack(&contexts.read("prod").unwrap()).unwrap();
        let (context, endpoint) = unpack("prod.dockercontext", archive).unwrap();
        assert_eq!((context.description.as_str(), endpoint.url.as_str()), ("the shop", urls));
        let again = Credentials::from_pem(&endpoint.pem.unwrap()).unwrap();
        assert_eq!(again.to_pem(), pem);
    }

    #[test]
    fn the_flag_names_an_address_and_files() {
        let dir = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(dir.path().to_owned());
        let file = dir.path().join("key");
        std::fs::write(&file, "KEY\r\n").unwrap();
        let parse = |line: &str| {
            let all: Vec<String> = line.split(',').map(str::to_owned).collect();
            Endpoint::parse(&all, &contexts)
        };
        let found = parse(&format!("host=tcp://m:2377,key={}", file.display())).unwrap();
        assert_eq!(found, Endpoint { url: "tcp://m:2377".into(), pem: Some("KEY\n".into()) });
        assert_eq!(parse("from=default").unwrap().url, swarm_ctl_base::endpoint::DEFAULT_SOCKET);
        assert!(parse("hosts=x").unwrap_err().to_string().contains("unrecognized config key: hosts"));
        assert!(parse("host=unix:///a,skip-tls-verify=true").is_err());
    }
}
