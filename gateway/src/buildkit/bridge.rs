//! The service `LLBBridge`, with which a client runs its front end: here the node's own builder for Dockerfiles.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use proto::fsutil::types::Stat;
use proto::moby::buildkit::v1::apicaps::ApiCap;
use proto::moby::buildkit::v1::frontend as api;
use proto::moby::buildkit::v1::frontend::llb_bridge_server::LlbBridge;
use serde_json::Value;
use tonic::{Request, Response, Status, Streaming};

use super::build::{Build, Built};
use super::frontend::Frontend;
use super::{Client, definition, proto};

/// Metadata with the id of the build to which a call belongs.
const BUILD: &str = "buildkit-controlapi-buildid";
/// Features of this service. Without `return` clients would never return their result.
const FEATURES: [&str; 9] = [
    "solve.base",
    "return",
    "returnmap",
    "proto.refarray",
    "reference.output",
    "frontend.inputs",
    "gateway.evaluate",
    "readfile",
    "statfile",
];

/// Sources and operations that clients may name when they look into a remote context. Without this list they take an old
/// one, which lacks some.
const OPERATIONS: [&str; 21] = [
    "source.image",
    "source.image.resolvemode",
    "source.local",
    "source.local.sessionid",
    "source.local.includepatterns",
    "source.local.followpaths",
    "source.local.excludepatterns",
    "source.local.sharedkeyhint",
    "source.git",
    "source.git.keepgitdir",
    "source.git.fullurl",
    "source.git.subdir",
    "source.http",
    "source.http.checksum",
    "file.base",
    "constraints",
    "platform",
    "meta.ignorecache",
    "meta.description",
    "meta.exportcache",
    "exporter.multiple",
];
/// Version of the reports on Dockerfiles.
const REPORT_VERSION: &str = "1.0.0";

/// Result of a front end.
#[derive(Default)]
pub(super) struct Solved {
    pub(super) id: String,
    config: Vec<u8>,
    report: String,
}

impl Solved {
    /// Returns the report with the keys that clients read.
    fn report(&self) -> HashMap<String, Vec<u8>> {
        let report: Value = serde_json::from_str(&self.report).unwrap_or_default();
        let has_warnings = report["warnings"].as_array().is_some_and(|warnings| !warnings.is_empty());
        let values = [
            ("result.json", self.report.clone()),
            ("result.txt", self.report.clone()),
            ("result.statuscode", u8::from(has_warnings).to_string()),
            ("version", REPORT_VERSION.to_owned()),
        ];
        values.map(|(key, value)| (key.to_owned(), value.into_bytes())).into()
    }
}

impl Client {
    async fn build_of<T>(&self, request: &Request<T>) -> Result<Arc<Build>, Status> {
        let mut ids = request.metadata().get_all(BUILD).iter();
        match (ids.next().and_then(|id| id.to_str().ok()), ids.next()) {
            (Some(id), None) => self.builds.find(id).await,
            _ => Err(Status::invalid_argument(format!(
                "the call is not part of a build: {BUILD} is required exactly once"
            ))),
        }
    }

    /// Builds with a front end. Returns the id of the result.
    pub(super) async fn solve_frontend(
        &self,
        build: &Build,
        name: &str,
        attributes: impl IntoIterator<Item = (String, String)>,
        inputs: impl IntoIterator<Item = (String, proto::pb::Definition)>,
    ) -> Result<Solved, Status> {
        if !matches!(name, "dockerfile.v0" | "gateway.v0") {
            return Err(Status::invalid_argument(format!(
                "frontend {name} is not supported: use a Dockerfile"
            )));
        }
        let frontend = Frontend { daemon: &self.daemon, builds: &self.builds, build, body: Mutex::default() };
        let (attributes, inputs) = (attributes.into_iter().collect(), inputs.into_iter().collect());
        let built: Built = tokio::select! {
            built = Box::pin(frontend.run(&attributes, &inputs)) => built?,
            () = build.ended.cancelled() => return Err(Status::cancelled("the client has ended the build")),
        };
        let (config, report) = (built.config.clone(), built.report.clone());
        let solved = Solved { id: self.daemon.ids().next_id(), config, report };
        self.builds.add_result(solved.id.clone(), built);
        Ok(solved)
    }
}

fn unimplemented<T>(call: &str) -> Result<Response<T>, Status> {
    Err(Status::unimplemented(format!("{call}: only the built-in frontend is supported")))
}

#[tonic::async_trait]
impl LlbBridge for Client {
    async fn ping(&self, request: Request<api::PingRequest>) -> Result<Response<api::PongResponse>, Status> {
        self.build_of(&request).await?;
        let feature = |id: &str| ApiCap { id: id.to_owned(), enabled: true, ..ApiCap::default() };
        Ok(Response::new(api::PongResponse {
            frontend_api_caps: FEATURES.map(feature).to_vec(),
            llb_caps: OPERATIONS.map(feature).to_vec(),
            workers: vec![self.worker().await?],
        }))
    }

    async fn solve(
        &self,
        request: Request<api::SolveRequest>,
    ) -> Result<Response<api::SolveResponse>, Status> {
        let build = self.build_of(&request).await?;
        let request = request.into_inner();
        let has_steps = request.definition.is_some_and(|definition| !definition.def.is_empty());
        let solved = match request.frontend.as_str() {
            // Clients look for a policy in a remote context, whose files do not exist here.
            "" if has_steps => Solved { id: self.daemon.ids().next_id(), ..Solved::default() },
            name => self.solve_frontend(&build, name, request.frontend_opt, request.frontend_inputs).await?,
        };
        if !solved.report.is_empty() {
            let result = Some(api::Result { metadata: solved.report(), ..api::Result::default() });
            return Ok(Response::new(api::SolveResponse { result, ..api::SolveResponse::default() }));
        }
        let Solved { id, config, .. } = solved;
        let reference = api::Ref { def: Some(definition::of_result(&id)), id };
        let metadata = [("containerimage.config".to_owned(), config)];
        let result = api::Result {
            metadata: metadata.into_iter().filter(|(_, config)| !config.is_empty()).collect(),
            result: Some(api::result::Result::Ref(reference)),
            ..api::Result::default()
        };
        Ok(Response::new(api::SolveResponse { result: Some(result), ..api::SolveResponse::default() }))
    }

    async fn r#return(
        &self,
        request: Request<api::ReturnRequest>,
    ) -> Result<Response<api::ReturnResponse>, Status> {
        let build = self.build_of(&request).await?;
        let api::ReturnRequest { result, error } = request.into_inner();
        build.give_back(match (error, result.and_then(|result| result.result)) {
            (Some(error), _) => Err(error),
            (None, Some(api::result::Result::Ref(reference))) => Ok(reference.id),
            (None, Some(api::result::Result::RefDeprecated(id))) => Ok(id),
            (None, None) => Ok(String::new()),
            (None, Some(_)) => {
                return Err(Status::invalid_argument(
                    "return the build: multi-platform builds are not supported",
                ));
            }
        });
        Ok(Response::new(api::ReturnResponse {}))
    }

    async fn evaluate(
        &self,
        request: Request<api::EvaluateRequest>,
    ) -> Result<Response<api::EvaluateResponse>, Status> {
        self.build_of(&request).await?;
        let id = request.into_inner().r#ref;
        // Results are complete as soon as they have an id.
        match self.builds.image(&id) {
            Some(_) => Ok(Response::new(api::EvaluateResponse {})),
            None => Err(Status::not_found(format!("no such result: {id}"))),
        }
    }

    async fn read_file(
        &self,
        request: Request<api::ReadFileRequest>,
    ) -> Result<Response<api::ReadFileResponse>, Status> {
        Err(Status::not_found(format!("{}: no such file or directory", request.into_inner().file_path)))
    }

    async fn stat_file(
        &self,
        request: Request<api::StatFileRequest>,
    ) -> Result<Response<api::StatFileResponse>, Status> {
        let api::StatFileRequest { r#ref: id, path, .. } = request.into_inner();
        // Clients look at the root of a result to make sure that it is complete.
        if matches!(path.as_str(), "." | "/") && self.builds.image(&id).is_some() {
            let stat = Some(Stat { path, mode: 1 << 31 | 0o755, ..Stat::default() });
            return Ok(Response::new(api::StatFileResponse { stat }));
        }
        Err(Status::not_found(format!("{path}: no such file or directory")))
    }

    async fn read_dir(
        &self,
        _: Request<api::ReadDirRequest>,
    ) -> Result<Response<api::ReadDirResponse>, Status> {
        unimplemented("ReadDir")
    }

    async fn inputs(&self, _: Request<api::InputsRequest>) -> Result<Response<api::InputsResponse>, Status> {
        unimplemented("Inputs")
    }

    async fn resolve_image_config(
        &self,
        _: Request<api::ResolveImageConfigRequest>,
    ) -> Result<Response<api::ResolveImageConfigResponse>, Status> {
        unimplemented("ResolveImageConfig")
    }

    async fn resolve_source_meta(
        &self,
        _: Request<api::ResolveSourceMetaRequest>,
    ) -> Result<Response<api::ResolveSourceMetaResponse>, Status> {
        unimplemented("ResolveSourceMeta")
    }

    async fn new_container(
        &self,
        _: Request<api::NewContainerRequest>,
    ) -> Result<Response<api::NewContainerResponse>, Status> {
        unimplemented("NewContainer")
    }

    async fn release_container(
        &self,
        _: Request<api::ReleaseContainerRequest>,
    ) -> Result<Response<api::ReleaseContainerResponse>, Status> {
        unimplemented("ReleaseContainer")
    }

    type ExecProcessStream = futures::stream::Empty<Result<api::ExecMessage, Status>>;

    async fn exec_process(
        &self,
        _: Request<Streaming<api::ExecMessage>>,
    ) -> Result<Response<Self::ExecProcessStream>, Status> {
        unimplemented("ExecProcess")
    }

    async fn read_file_container(
        &self,
        _: Request<api::ReadFileRequest>,
    ) -> Result<Response<api::ReadFileResponse>, Status> {
        unimplemented("ReadFileContainer")
    }

    async fn read_dir_container(
        &self,
        _: Request<api::ReadDirRequest>,
    ) -> Result<Response<api::ReadDirResponse>, Status> {
        unimplemented("ReadDirContainer")
    }

    async fn stat_file_container(
        &self,
        _: Request<api::StatFileRequest>,
    ) -> Result<Response<api::StatFileResponse>, Status> {
        unimplemented("StatFileContainer")
    }

    async fn warn(&self, _: Request<api::WarnRequest>) -> Result<Response<api::WarnResponse>, Status> {
        unimplemented("Warn")
    }
}
