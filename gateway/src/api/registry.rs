//! Registries: manifests of images, and logins.

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_proto::v1;
use swarm_types::image::name::{ImageName, login_host};
use tonic::{Code, Status};

use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// User name in the login that marks the password as an identity token.
const IDENTITY: &str = "<token>";

/// Requests information about an image from its registry, through this node.
async fn ask(
    daemon: &Daemon,
    image: &str,
    auth: Option<v1::RegistryAuth>,
) -> Result<v1::FindImageResponse, Status> {
    let request = v1::FindImageRequest { image: image.to_owned(), auth, only_tags: false };
    Ok(daemon.own_node().find_image(request).await?.into_inner())
}

/// Returns the error for a failed request to a registry. `refused` applies only if the registry has answered.
fn failure(status: &Status, refused: StatusCode) -> Problem {
    let is_unknown = status.code() == Code::Unavailable;
    Problem::new(if is_unknown { StatusCode::INTERNAL_SERVER_ERROR } else { refused }, status.message())
}

pub(crate) async fn look(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    let found = ask(daemon, name, auth(call)?).await.map_err(|e| failure(&e, StatusCode::NOT_FOUND))?;
    if found.digest.is_empty() {
        return Err(Problem::missing(format!("{name} exists only on the nodes, not in a registry")));
    }
    let platform = |p: &v1::Platform| json!({"architecture": p.architecture, "os": p.os});
    Ok(reply::json(&json!({
        "Descriptor": {
            "mediaType": "application/vnd.oci.image.index.v1+json", "digest": found.digest, "size": 0,
        },
        "Platforms": found.platforms.iter().map(platform).collect::<Vec<_>>(),
    })))
}

/// Decodes base64url JSON from a header, with or without padding. Returns `None` for an empty header, which some
/// clients send.
fn header(call: &Call, name: &str) -> Outcome<Option<Value>> {
    let Some(header) = call.headers.get(name).filter(|header| !header.is_empty()) else { return Ok(None) };
    let config = GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let decoded = GeneralPurpose::new(&URL_SAFE, config).decode(header.as_bytes()).ok();
    match decoded.and_then(|text| serde_json::from_slice(&text).ok()) {
        Some(value) => Ok(Some(value)),
        None => Err(Problem::invalid(format!("{name}: not base64url-encoded JSON"))),
    }
}

/// Returns the user name and password of a login. An identity token takes precedence over both.
fn login(auth: &Value) -> Option<v1::RegistryAuth> {
    let text = |key: &str| auth[key].as_str().unwrap_or_default().to_owned();
    let auth = match text("identitytoken") {
        token if token.is_empty() => {
            v1::RegistryAuth { username: text("username"), password: text("password") }
        }
        token => v1::RegistryAuth { username: IDENTITY.into(), password: token },
    };
    Some(auth).filter(|auth| !auth.username.is_empty())
}

/// Returns the login for the registry of the requested image.
pub(super) fn auth(call: &Call) -> Outcome<Option<v1::RegistryAuth>> {
    Ok(header(call, "x-registry-auth")?.as_ref().and_then(login))
}

/// Returns the logins for all registries that a build may need, by host.
pub(super) fn logins(call: &Call) -> Outcome<std::collections::HashMap<String, v1::RegistryAuth>> {
    let all = header(call, "x-registry-config")?;
    let all = all.as_ref().and_then(Value::as_object).into_iter().flatten();
    Ok(all.filter_map(|(address, auth)| Some((login_host(address).to_owned(), login(auth)?))).collect())
}

/// Stores the login of `--with-registry-auth`, with which nodes pull the service's image. A login that does not give
/// access to the image never replaces another one. Returns a warning for the user in that case, and fails if the registry
/// gives no answer.
pub(super) async fn keep_login(daemon: &Daemon, call: &Call, image: &str) -> Outcome<Option<String>> {
    let Some(auth) = auth(call)? else { return Ok(None) };
    let name =
        ImageName::parse(image).map_err(|_| Problem::invalid(format!("invalid image name `{image}`")))?;
    let registry = login_host(name.registry()).to_owned();
    let (why, is_unknown) = match ask(daemon, image, Some(auth.clone())).await {
        Ok(found) => (found.digest.is_empty().then(|| "no registry has the image".to_owned()), false),
        Err(status) => (Some(status.message().to_owned()), status.code() == Code::Unavailable),
    };
    let unproven = why.is_some();
    let request = v1::PutRegistryLoginRequest {
        registry: registry.clone(),
        auth: Some(auth),
        unproven,
        image: image.to_owned(),
    };
    let refused = daemon.control().put_registry_login(request).await?.into_inner().refused;
    let Some(why) = why.filter(|_| refused) else { return Ok(None) };
    if is_unknown {
        let text = format!(
            "your credentials for {registry} could not be verified ({why}), so the service was not changed: try again, or \
             omit --with-registry-auth to use the stored credentials"
        );
        return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text));
    }
    Ok(Some(format!(
        "your credentials for {registry} do not grant access to {image} ({why}): the cluster keeps its stored credentials"
    )))
}

/// `docker login`.
pub(crate) async fn check(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let body = call.json().await?;
    let registry = login_host(body["serveraddress"].as_str().unwrap_or_default()).to_owned();
    // Without a user name, the node checks that the registry needs none.
    let auth = login(&body).unwrap_or_default();
    let request = v1::CheckLoginRequest { registry, auth: Some(auth) };
    let checked = daemon.own_node().check_login(request).await;
    checked.map_err(|e| failure(&e, StatusCode::UNAUTHORIZED))?;
    Ok(reply::json(&json!({"Status": "Login Succeeded", "IdentityToken": ""})))
}
