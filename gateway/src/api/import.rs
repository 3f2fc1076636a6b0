//! `docker import`: makes an image of the archive of a file system, as `docker export` writes it.

use futures::{StreamExt, stream};
use serde_json::json;
use swarm_proto::v1;
use v1::build_image_request::Message as Input;
use v1::build_image_response::Message as Output;

use super::transfer::{body, line};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Instructions of a Dockerfile that only change settings of the image.
const SETTINGS: [&str; 11] = [
    "CMD",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "HEALTHCHECK",
    "LABEL",
    "ONBUILD",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

/// Builds an image without a base, whose files are those of the archive.
pub(crate) async fn import(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let mut header = header(call)?;
    match call.text("fromSrc") {
        "-" => {}
        "" => return Err(Problem::invalid("fromImage: missing")),
        // The node downloads the archive.
        source if source.contains("://") => source.clone_into(&mut header.context_url),
        source => header.context_url = format!("http://{source}"),
    }
    let messages = stream::iter([Input::Header(header)]).chain(body(call).map(Input::Chunk));
    let messages = messages.map(|message| v1::BuildImageRequest { message: Some(message) });
    let mut steps = daemon.own_streams().build_image(messages).await?.into_inner();
    while let Some(step) = steps.message().await? {
        if let Some(Output::ImageId(id)) = step.message {
            return Ok(reply::with(http::StatusCode::OK, "application/json", line(&json!({"status": id}))));
        }
    }
    Err(Problem::new(
        http::StatusCode::INTERNAL_SERVER_ERROR,
        "import the archive: the node did not create an image",
    ))
}

fn header(call: &Call) -> Outcome<v1::BuildHeader> {
    let mut dockerfile = "FROM scratch\nCOPY . /\n".to_owned();
    for change in call.all("changes").filter(|change| !change.trim().is_empty()) {
        let word = change.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
        if !SETTINGS.contains(&word.as_str()) || change.trim().contains('\n') {
            return Err(Problem::invalid(format!("{change} is not a valid change command")));
        }
        dockerfile.push_str(change.trim());
        dockerfile.push('\n');
    }
    let name = match (call.text("repo"), call.text("tag")) {
        (name, "") => name.to_owned(),
        (name, tag) => format!("{name}:{tag}"),
    };
    Ok(v1::BuildHeader {
        dockerfile: dockerfile.into(),
        tags: Some(name).filter(|name| !name.is_empty()).into_iter().collect(),
        no_cache: true,
        platform: call.text("platform").to_owned(),
        network: "none".into(),
        keep_owners: true,
        comment: call.text("message").to_owned(),
        ..v1::BuildHeader::default()
    })
}
