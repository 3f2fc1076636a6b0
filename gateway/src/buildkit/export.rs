//! Outputs of a build: names for the image on this node, or its files for the client.

use std::collections::{BTreeMap, HashMap};

use proto::moby::buildkit::v1::{Exporter, SolveRequest};
use proto::moby::filesync::v1::BytesMessage;
use proto::moby::filesync::v1::file_send_client::FileSendClient;
use swarm_proto::v1;
use swarm_types::image::name::ImageName;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};
use v1::build_image_response::Message as Event;

use super::build::{Build, Built};
use super::export_folder::send_folder;
use super::progress::Steps;
use super::proto;
use crate::daemon::Daemon;

/// Metadata with the position of an output, by which the client knows the destination.
const OUTPUT: &str = "buildkit-attachable-exporter-id";
/// Key of the step that exports.
const STEP: &str = "export";

/// Destination of the result of a build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Output {
    /// An image on this node, with these names.
    Image(Vec<String>),
    /// A folder of the client (`-o DIR`).
    Folder,
    /// A tar archive for the client (`-o type=tar`).
    Tar,
}

impl Output {
    pub(super) fn needs_files(&self) -> bool {
        matches!(self, Output::Folder | Output::Tar)
    }

    /// Returns the names for the image.
    pub(super) fn names(&self) -> &[String] {
        match self {
            Output::Image(names) => names,
            Output::Folder | Output::Tar => &[],
        }
    }

    fn read(exporter: &Exporter) -> Result<Output, Status> {
        match exporter.r#type.as_str() {
            "moby" | "image" => {
                let names = exporter.attrs.get("name").map_or("", String::as_str).split(',');
                let names = names.map(str::trim).filter(|name| !name.is_empty());
                Ok(Output::Image(names.map(full_name).collect::<Result<_, _>>()?))
            }
            "local" => Ok(Output::Folder),
            "tar" => Ok(Output::Tar),
            other => Err(Status::invalid_argument(format!(
                "exporter {other:?} could not be found: use image, local or tar, or `docker save` for an image archive"
            ))),
        }
    }
}

/// Returns the outputs that a client has chosen, in its order.
pub(super) fn outputs(request: &SolveRequest) -> Result<Vec<Output>, Status> {
    let old = Exporter {
        r#type: request.exporter_deprecated.clone(),
        attrs: request.exporter_attrs_deprecated.clone(),
    };
    let old = (request.exporters.is_empty() && !old.r#type.is_empty()).then_some(old);
    let outputs: Vec<Output> =
        request.exporters.iter().chain(&old).map(Output::read).collect::<Result<_, _>>()?;
    match outputs.iter().filter(|output| output.needs_files()).count() {
        0 | 1 => Ok(outputs),
        _ => Err(Status::invalid_argument(
            "a build can export to only one directory or archive: run a separate build for each",
        )),
    }
}

/// Returns the name with its registry and tag: `docker.io/library/x:latest` for `x`.
fn full_name(name: &str) -> Result<String, Status> {
    let parsed = ImageName::parse(name).ok().filter(|name| name.digest.is_none());
    let parsed = parsed.ok_or_else(|| Status::invalid_argument(format!("invalid image name: {name:?}")))?;
    Ok(format!("{}/{}:{}", parsed.registry(), parsed.full_path(), parsed.version()))
}

/// Sends the result of a build to all its outputs. Returns what the client prints about them.
pub(super) async fn export(
    daemon: &Daemon,
    build: &Build,
    mut built: Built,
) -> Result<HashMap<String, String>, Status> {
    let mut response = HashMap::new();
    let mut steps = Steps::new(&build.id);
    for (position, output) in build.outputs.iter().enumerate() {
        let title = match output {
            Output::Image(names) if names.is_empty() => None,
            Output::Image(_) => Some("naming the image"),
            Output::Folder => Some("exporting to client directory"),
            Output::Tar => Some("exporting to client tarball"),
        };
        let step = format!("{STEP}-{position}");
        if let Some(title) = title {
            build.log.send(steps.begin(&step, title, daemon.now())).await;
        }
        let done = match output {
            Output::Image(names) => name_image(daemon, build, &built.image, names, (&steps, &step)).await,
            Output::Folder | Output::Tar => {
                let files = built.files.take().ok_or_else(|| Status::internal("the node sent no files"));
                let session = daemon.build_sessions.find(&build.session).await?;
                match output {
                    Output::Folder => send_folder(session.channel(), position, files?).await,
                    _ => send_tar(session.channel(), position, files?).await,
                }
            }
        };
        let error = done.as_ref().err().map_or("", |e| e.message());
        build.log.send(steps.end(&step, false, error, daemon.now())).await;
        done?;
        if let Output::Image(names) = output {
            response.extend(about(&built.image, names));
        }
    }
    Ok(response)
}

/// Returns the keys that clients read. Both digests are the id of the image, as in Docker without containerd's store.
fn about(image: &str, names: &[String]) -> BTreeMap<String, String> {
    let mut about = BTreeMap::new();
    for key in ["containerimage.digest", "containerimage.config.digest"] {
        about.insert(key.to_owned(), image.to_owned());
    }
    if !names.is_empty() {
        about.insert("image.name".to_owned(), names.join(","));
    }
    about
}

async fn name_image(
    daemon: &Daemon,
    build: &Build,
    image: &str,
    names: &[String],
    (steps, step): (&Steps, &str),
) -> Result<(), Status> {
    for name in names {
        let request = v1::TagImageRequest { image: image.to_owned(), name: name.clone() };
        daemon.own_node().tag_image(request).await?;
        let now = daemon.now();
        build.log.send(steps.note(step, &format!("naming to {name}"), 0, now, now)).await;
    }
    Ok(())
}

/// Adds the metadata from which the client knows the output.
pub(super) fn mark<T>(request: &mut Request<T>, position: usize) {
    request.metadata_mut().insert(OUTPUT, MetadataValue::from(position));
}

/// Sends the files as a tar archive.
async fn send_tar(
    client: tonic::transport::Channel,
    position: usize,
    mut files: Streaming<v1::BuildImageResponse>,
) -> Result<(), Status> {
    let (pieces, receiver) = mpsc::channel(4);
    let mut request = Request::new(ReceiverStream::new(receiver));
    mark(&mut request, position);
    let mut client = FileSendClient::new(client);
    let send = async move {
        while let Some(event) = files.message().await? {
            if let Some(Event::FileChunk(data)) = event.message
                && pieces.send(BytesMessage { data: data.to_vec() }).await.is_err()
            {
                break; // the client reports the reason
            }
        }
        Ok::<_, Status>(())
    };
    let receive = async {
        let mut answers = client.diff_copy(request).await?.into_inner();
        while answers.message().await?.is_some() {}
        Ok(())
    };
    tokio::try_join!(send, receive).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exporter(kind: &str, name: &str) -> Exporter {
        Exporter { r#type: kind.into(), attrs: [("name".to_owned(), name.to_owned())].into() }
    }

    #[test]
    fn outputs_are_those_of_the_request() {
        let request = SolveRequest {
            exporters: vec![exporter("moby", "shop,registry:5000/a/b:2"), exporter("local", "")],
            exporter_deprecated: "oci".into(),
            ..SolveRequest::default()
        };
        let names = ["docker.io/library/shop:latest", "registry:5000/a/b:2"].map(str::to_owned).to_vec();
        assert_eq!(outputs(&request).unwrap(), [Output::Image(names.clone()), Output::Folder]);
        let old = SolveRequest { exporter_deprecated: "tar".into(), ..SolveRequest::default() };
        assert_eq!(outputs(&old).unwrap(), [Output::Tar]);
        for bad in [vec![exporter("oci", "")], vec![exporter("moby", "A B")], vec![exporter("tar", ""); 2]] {
            assert!(outputs(&SolveRequest { exporters: bad, ..SolveRequest::default() }).is_err());
        }
        let about = about("sha256:aa", &names);
        assert_eq!((about["containerimage.digest"].as_str(), about.len()), ("sha256:aa", 3));
    }
}
