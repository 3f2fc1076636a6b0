//! Debian's registry, for tests.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;

use super::super::auth::RegistryAuth;
use super::super::compression::Compression;
use super::super::reference::Reference;
use super::{config, pack};

/// Debian's registry on a loopback port, killed when dropped.
pub struct RealRegistry {
    child: Child,
    pub dir: tempfile::TempDir,
    pub(crate) address: String,
}

impl RealRegistry {
    pub async fn start(extra: &str) -> RealRegistry {
        swarm_sys::tls::install_provider();
        let dir = tempfile::tempdir().unwrap();
        let address = {
            let probe = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            probe.local_addr().unwrap().to_string()
        };
        let at = dir.path().display();
        let config = format!(
            "version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {at}/data}}}}\nhttp:\n  addr: {address}\n{extra}\n"
        )
        .replace("@DIR@", &at.to_string());
        std::fs::write(dir.path().join("c.yml"), config).unwrap();
        // bcrypt of `secret`
        std::fs::write(
            dir.path().join("users"),
            "bob:$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n",
        )
        .unwrap();
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(dir.path().join("c.yml")).stdout(Stdio::null()).stderr(Stdio::null());
        let child = command.spawn().expect("Debian's package docker-registry is installed");
        let registry = RealRegistry { child, dir, address };
        let deadline = Instant::now() + Duration::from_secs(20);
        while TcpStream::connect(&registry.address).await.is_err() {
            assert!(Instant::now() < deadline, "the registry starts");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        registry
    }

    pub async fn push(&self, name: &str, layers: &[Vec<u8>], how: Compression, auth: Option<&RegistryAuth>) {
        let client = oci_client::Client::new(oci_client::client::ClientConfig {
            protocol: oci_client::client::ClientProtocol::Http,
            ..Default::default()
        });
        let at: oci_client::Reference = format!("{}/{name}", self.address).parse().unwrap();
        let auth = auth.map_or(oci_client::secrets::RegistryAuth::Anonymous, |a| {
            oci_client::secrets::RegistryAuth::Basic(a.username.clone(), a.password.clone())
        });
        let packed: Vec<_> = layers
            .iter()
            .map(|l| {
                oci_client::client::ImageLayer::new(pack(l, how), how.layer_media_type().to_string(), None)
            })
            .collect();
        let config = oci_client::client::Config::oci_v1(config(layers), None);
        client.push(&at, &packed, config, &auth, None).await.unwrap();
    }

    pub fn reference(&self, name: &str) -> Reference {
        Reference::parse(&format!("{}/{name}", self.address)).unwrap()
    }
}

impl Drop for RealRegistry {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}
