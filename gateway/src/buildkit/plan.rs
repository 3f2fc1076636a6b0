//! [`Plan`]: the request to the node for one build, with the client's Dockerfile in it, and the folders to send after it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proto::pb;
use swarm_proto::v1;
use swarm_types::defaults::MAX_DOCKERFILE_BYTES;
use swarm_types::text::file::{decode, decode_ignore};
use tonic::Status;

use super::export::Output;
use super::folder::read_files;
use super::frontend::Frontend;
use super::listing::ignore_patterns;
use super::options::{self, Files, Named, Options, Place};
use super::session::ClientSession;
use super::{definition, failure, proto};

/// Name of the main context in the archive for the node.
const CONTEXT: &str = "context";

/// A folder to send.
pub(super) struct Part {
    pub(super) place: Place,
    /// Name in the archive.
    pub(super) name: String,
    pub(super) exclude: Vec<String>,
}

/// Everything that the node needs for a build.
pub(super) struct Plan {
    pub(super) header: v1::BuildHeader,
    pub(super) parts: Vec<Part>,
    /// Id of an archive that is sent instead of folders.
    pub(super) upload: Option<String>,
    /// The Dockerfile, for errors. Empty if it is in the archive.
    pub(super) file: pb::SourceInfo,
}

impl Frontend<'_> {
    /// Reads the Dockerfile and the patterns of files to leave out, and makes the plan.
    pub(super) async fn plan(
        &self,
        options: Options,
        inputs: &BTreeMap<String, pb::Definition>,
        own: &Arc<ClientSession>,
    ) -> Result<Plan, Status> {
        let Options { file, dockerfile, files, named, header, .. } = options;
        let info = pb::SourceInfo { filename: file, language: "Dockerfile".into(), ..Default::default() };
        let mut plan = Plan { header, parts: Vec::new(), upload: None, file: info };
        plan.header.file.clone_from(&plan.file.filename);
        let ignore = match &dockerfile {
            Some(place) => self.read_dockerfile(place, own, &mut plan).await?,
            None => None,
        };
        let is_report = !plan.header.report.is_empty();
        match files {
            Files::Folder(_) if is_report => {}
            Files::Upload(id) => plan.upload = Some(id),
            Files::Remote(url) => {
                plan.header.context_url = url;
                plan.header.context_folder = CONTEXT.into();
            }
            Files::Folder(place) => self.add_context(place, ignore, own, &mut plan).await?,
        }
        for (name, source) in named.into_iter().filter(|_| !is_report) {
            let source = self.named_context(&name, source, inputs, &mut plan)?;
            plan.header.contexts.insert(name, source);
        }
        plan.header.allows_host_network = self.build.allows_host_network;
        plan.header.inline_cache |= self.build.lists_steps;
        plan.header.sends_files = self.build.outputs.iter().any(Output::needs_files);
        // An image that is built with its name has a digest there, by which other nodes get it.
        plan.header.tags = self.build.outputs.iter().flat_map(Output::names).cloned().collect();
        Ok(plan)
    }

    /// Returns the session that offers a folder.
    pub(super) async fn session_of(
        &self,
        place: &Place,
        own: &Arc<ClientSession>,
    ) -> Result<Arc<ClientSession>, Status> {
        match &place.session {
            Some(id) => self.daemon.build_sessions.find(id).await,
            None => Ok(Arc::clone(own)),
        }
    }

    /// Reads the Dockerfile. Returns the text of the `.dockerignore` of its own, if it has one.
    async fn read_dockerfile(
        &self,
        place: &Place,
        own: &Arc<ClientSession>,
        plan: &mut Plan,
    ) -> Result<Option<String>, Status> {
        let session = self.session_of(place, own).await?;
        let name = plan.file.filename.clone();
        let other = if name == "Dockerfile" { "dockerfile" } else { &name }.to_owned();
        let names = [name.clone(), format!("{name}.dockerignore"), other];
        let mut found = read_files(&session, &place.folder, &names, MAX_DOCKERFILE_BYTES).await?;
        let text = found.remove(&names[0]).or_else(|| found.remove(&names[2]));
        plan.file.data = text.ok_or_else(|| {
            Status::unknown(format!("failed to read dockerfile: open {name}: no such file or directory"))
        })?;
        let text = decode(&plan.file.data).map_err(|e| Status::invalid_argument(e.in_file(&name)))?;
        if text.trim().is_empty() {
            return Err(Status::unknown(format!("the Dockerfile {name} is empty")));
        }
        options::check_syntax(&text).map_err(|(line, why)| failure::at_line(&why, &plan.file, line))?;
        plan.header.dockerfile = Bytes::from(plan.file.data.clone());
        let ignore =
            found.remove(&names[1]).map(|text| decode_ignore(&text).map_err(|e| e.in_file(&names[1])));
        ignore.transpose().map_err(Status::invalid_argument)
    }

    async fn add_context(
        &self,
        place: Place,
        ignore: Option<String>,
        own: &Arc<ClientSession>,
        plan: &mut Plan,
    ) -> Result<(), Status> {
        let session = self.session_of(&place, own).await?;
        let ignore = match ignore {
            Some(text) => Some(text),
            None => {
                let name = [".dockerignore".to_owned()];
                let found = read_files(&session, &place.folder, &name, MAX_DOCKERFILE_BYTES).await?;
                let text =
                    found.get(&name[0]).map(|text| decode_ignore(text).map_err(|e| e.in_file(&name[0])));
                text.transpose().map_err(Status::invalid_argument)?
            }
        };
        let exclude = ignore.map(|text| ignore_patterns(&text)).unwrap_or_default();
        // Without the client's key, folders of several clients would be mixed up.
        if !session.about.shared_key.is_empty() {
            plan.header.context_key = format!("{}\0{}", session.about.shared_key, place.folder);
        }
        plan.header.context_folder = CONTEXT.into();
        plan.parts.push(Part { place, name: CONTEXT.into(), exclude });
        Ok(())
    }

    /// Returns the source of a named context in the terms of the node.
    fn named_context(
        &self,
        name: &str,
        source: Named,
        inputs: &BTreeMap<String, pb::Definition>,
        plan: &mut Plan,
    ) -> Result<String, Status> {
        match source {
            Named::Image(image) => Ok(format!("docker-image://{image}")),
            Named::Remote(address) => Ok(address),
            Named::Input(key) => {
                let result = inputs.get(&key).and_then(definition::result_id);
                let image = result.and_then(|result| self.builds.image(&result));
                let image = image.ok_or_else(|| {
                    Status::invalid_argument(format!(
                        "context {name}: the build that produces it was not found"
                    ))
                })?;
                Ok(format!("docker-image://{image}"))
            }
            Named::Folder(_) if plan.upload.is_some() => Err(Status::invalid_argument(format!(
                "context {name}: a directory cannot be added to an archive from standard input: unpack it first"
            ))),
            Named::Folder(place) => {
                let folder = format!("named-{}", plan.parts.len());
                plan.parts.push(Part { place, name: folder.clone(), exclude: Vec::new() });
                Ok(format!("folder:{folder}"))
            }
        }
    }
}
