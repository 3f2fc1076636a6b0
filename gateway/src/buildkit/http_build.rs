//! `POST /build?version=2`: a build with BuildKit's progress in an HTTP answer, as Tilt and Docker's Go SDK request it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use prost::Message;
use proto::moby::buildkit::v1::{Exporter, SolveRequest, StatusResponse};
use serde_json::{Value, json};
use swarm_proto::v1;
use tonic::Status;

use super::build::{Build, Builds};
use super::export::{Output, export, outputs};
use super::frontend::Frontend;
use super::options::{Options, Refused, UPLOAD};
use super::proto;
use super::session::ClientSession;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};

/// Starts a build, which ends when the returned messages are dropped. `header`: the parameters that the classic builder
/// has too.
pub(crate) fn http_build(
    daemon: &Daemon,
    call: &mut Call,
    header: v1::BuildHeader,
) -> Outcome<BoxStream<'static, Value>> {
    let outputs = chosen_outputs(call.text("outputs"), &header.tags)?;
    let (id, allows_host_network) = (daemon.ids().next_id(), header.network == "host");
    let build = Build::new(id, call.text("session").to_owned(), outputs, allows_host_network);
    if build.session.is_empty() && build.outputs.iter().any(Output::needs_files) {
        return Err(Problem::invalid(
            "outputs: exporting files requires a session: specify one in `session`",
        ));
    }
    let options = options(call, header)?;
    let body: Option<BoxStream<'static, Bytes>> =
        if call.text("remote").is_empty() { Some(call.pieces().boxed()) } else { None };
    let (daemon, is_quiet) = (daemon.clone(), call.is_on("q"));
    let mut progress = build.log.read().expect("the log of a new build has no reader");
    let mut solved = Box::pin(solve(daemon, build, options, body));
    let messages = async_stream::stream! {
        // Progress of a quiet build, which is sent only if it fails.
        let mut held = Vec::new();
        let result = loop {
            let message = tokio::select! {
                Some(message) = progress.recv() => message,
                result = &mut solved => break result,
            };
            if is_quiet {
                held.push(message);
            } else {
                yield trace(&message);
            }
        };
        while let Ok(message) = progress.try_recv() {
            held.push(message);
        }
        if !is_quiet || result.is_err() {
            for message in held {
                yield trace(&message);
            }
        }
        for message in last_messages(result, is_quiet) {
            yield message;
        }
    };
    Ok(messages.boxed())
}

/// Builds and exports. Returns the id of the image, unless the client has chosen another output.
async fn solve(
    daemon: Daemon,
    build: Build,
    options: Options,
    body: Option<BoxStream<'static, Bytes>>,
) -> Result<Option<String>, Status> {
    let session = match build.session.as_str() {
        "" => Arc::new(ClientSession::absent()),
        id => daemon.build_sessions.find(id).await?,
    };
    let (builds, inputs) = (Builds::default(), BTreeMap::new());
    let frontend = Frontend { daemon: &daemon, builds: &builds, build: &build, body: Mutex::new(body) };
    let built = Box::pin(frontend.run_with(options, &inputs, &session)).await?;
    let has_image = build.outputs.iter().any(|output| !output.needs_files());
    let image = has_image.then(|| built.image.clone());
    Box::pin(export(&daemon, &build, built)).await?;
    Ok(image)
}

fn trace(message: &StatusResponse) -> Value {
    json!({"id": "moby.buildkit.trace", "aux": STANDARD.encode(message.encode_to_vec())})
}

fn last_messages(result: Result<Option<String>, Status>, is_quiet: bool) -> Vec<Value> {
    match result {
        Ok(Some(id)) => {
            let printed = is_quiet.then(|| json!({"stream": format!("{id}\n")}));
            [json!({"id": "moby.image.id", "aux": {"ID": id}})].into_iter().chain(printed).collect()
        }
        Ok(None) => Vec::new(),
        Err(e) => vec![json!({"errorDetail": {"message": e.message()}, "error": e.message()})],
    }
}

/// Returns the options of the front end. The context is the body, a folder of the session, or at the address `remote`.
fn options(call: &Call, header: v1::BuildHeader) -> Outcome<Options> {
    let context = match call.text("remote") {
        "" => format!("{UPLOAD}body"),
        "client-session" if call.text("session").is_empty() => {
            return Err(Problem::invalid("remote=client-session: specify the session in `session`"));
        }
        "client-session" => String::new(),
        "upload-request" => {
            return Err(Problem::unsupported(
                "remote=upload-request: not supported: send the archive as the body of this request, or \
                 build from a directory",
            ));
        }
        address => address.to_owned(),
    };
    let mut attributes: BTreeMap<String, String> =
        header.args.iter().map(|(name, value)| (format!("build-arg:{name}"), value.clone())).collect();
    attributes.insert("context".into(), context);
    if header.file != "." {
        attributes.insert("filename".into(), header.file.clone());
    }
    let mut options = Options::read(&attributes)
        .map_err(|(Refused::Report(why) | Refused::Other(why))| Problem::invalid(why))?;
    options.header = v1::BuildHeader {
        args: std::mem::take(&mut options.header.args),
        inline_cache: options.header.inline_cache,
        answers: true,
        no_cache: call.is_on("nocache"),
        lists_settings: false,
        context_url: String::new(),
        ..header
    };
    Ok(options)
}

/// An entry of the parameter `outputs`.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OutputField {
    r#type: String,
    attrs: Option<HashMap<String, String>>,
}

/// Parses the parameter `outputs`. Without it, the output is an image. `tags` are the names of an image.
fn chosen_outputs(json: &str, tags: &[String]) -> Outcome<Vec<Output>> {
    let fields: Option<Vec<OutputField>> = match json {
        "" => None,
        json => serde_json::from_str(json).map_err(|e| Problem::invalid(format!("outputs: {e}")))?,
    };
    let image = || vec![OutputField { r#type: "moby".into(), attrs: None }];
    let fields = fields.filter(|fields| !fields.is_empty()).unwrap_or_else(image);
    let exporter = |field: OutputField| {
        let mut attrs = field.attrs.unwrap_or_default();
        if !tags.is_empty() {
            attrs.insert("name".into(), tags.join(","));
        }
        Exporter { r#type: field.r#type, attrs }
    };
    let exporters = fields.into_iter().filter(|field| field.r#type != "cacheonly").map(exporter).collect();
    Ok(outputs(&SolveRequest { exporters, ..SolveRequest::default() })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_is_an_image_unless_another_is_chosen() {
        let chosen = |json: &str| chosen_outputs(json, &["shop".to_owned()]);
        let image = Output::Image(vec!["docker.io/library/shop:latest".into()]);
        for json in ["", "null", "[]", r#"[{"Type": "image", "Attrs": null}]"#] {
            assert_eq!(chosen(json), Ok(vec![image.clone()]), "{json}");
        }
        assert_eq!(chosen(r#"[{"Type": "local", "Attrs": {}}]"#), Ok(vec![Output::Folder]));
        assert_eq!(chosen(r#"[{"Type": "cacheonly"}]"#), Ok(Vec::new()));
        assert!(chosen(r#"[{"Type": "oci"}]"#).is_err());
    }
}
