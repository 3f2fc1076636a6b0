//! Volumes and folders of a container of one node.

use std::path::Path;

use serde_json::json;
use swarm_gateway_model::request;
use swarm_gateway_model::request::create::Create;
use swarm_types::container::Mount;
use swarm_types::text::volume as short;

use crate::mount;

/// Path of the socket where clients of Docker's API look for it.
const SOCKET: &str = "/var/run/docker.sock";

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct MountFlags {
    /// Mount a volume or a host directory: NAME:/PATH[:ro], /FOLDER:/PATH[:ro], or /PATH for an anonymous volume
    #[arg(short, long, value_name = "VOLUME", value_parser = volume)]
    volume: Vec<Volume>,
    /// Mount, e.g. type=volume,source=data,target=/data, type=bind,source=/srv,target=/srv,readonly or
    /// type=tmpfs,target=/tmp
    #[arg(long, value_name = "MOUNT", value_parser = mount::parse)]
    mount: Vec<Mount>,
    /// Mount a tmpfs, e.g. /run:exec,size=64m,mode=755
    #[arg(long, value_name = "PATH[:OPTIONS]", value_parser = tmpfs)]
    tmpfs: Vec<(String, String)>,
    /// Mount the volumes of another container too: CONTAINER[:ro]
    #[arg(long, value_name = "CONTAINER")]
    volumes_from: Vec<String>,
    /// Driver of volumes that the container creates: local
    #[arg(long, value_name = "DRIVER", default_value = "", hide_default_value = true)]
    volume_driver: String,
    /// Mount the container's root file system read-only
    #[arg(long)]
    read_only: bool,
    /// Mount the Docker API socket, which gives the container cluster admin permissions
    #[arg(long)]
    use_api_socket: bool,
}

/// A parsed `--volume` flag.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Volume {
    /// Path of a volume without a name.
    Anonymous(String),
    /// `SOURCE:TARGET[:OPTIONS]`.
    Bind(String),
}

/// Parses `--volume`. The source may be relative to the current directory: `.`, `./data`.
fn volume(text: &str) -> Result<Volume, String> {
    let short = short::parse(text).map_err(|why| format!("invalid volume specification: '{text}': {why}"))?;
    let target = short.target;
    if !target.starts_with('/') || target == "/" {
        return Err(format!("`{target}` must be an absolute path in the container, and not /"));
    }
    let Some(source) = short.source else { return Ok(Volume::Anonymous(target.to_owned())) };
    if !source.starts_with('.') {
        return Ok(Volume::Bind(text.to_owned()));
    }
    let absolute = std::path::absolute(Path::new(source)).map_err(|e| format!("find {source}: {e}"))?;
    Ok(Volume::Bind(format!("{}{}", absolute.display(), &text[source.len()..])))
}

/// Parses `--tmpfs` to its path and options.
fn tmpfs(text: &str) -> Result<(String, String), String> {
    mount::tmpfs(text)?;
    let (path, options) = text.split_once(':').unwrap_or((text, ""));
    Ok((path.to_owned(), options.to_owned()))
}

impl MountFlags {
    pub(super) fn apply(&self, body: &mut Create) -> Result<(), String> {
        let host = &mut body.host_config;
        for volume in &self.volume {
            match volume {
                Volume::Anonymous(path) => {
                    body.volumes.insert(path.clone(), json!({}));
                }
                Volume::Bind(text) => host.binds.push(text.clone()),
            }
        }
        if self.use_api_socket {
            host.binds.push(format!("{SOCKET}:{SOCKET}"));
        }
        for one in &self.mount {
            host.mounts.push(request::read(swarm_gateway_model::mount(one)).map_err(|why| why.to_string())?);
        }
        host.tmpfs = self.tmpfs.iter().cloned().collect();
        host.volumes_from.clone_from(&self.volumes_from);
        host.volume_driver.clone_from(&self.volume_driver);
        host.readonly_rootfs = self.read_only;
        Ok(())
    }
}
