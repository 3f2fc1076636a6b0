//! Writes all files of a container to an archive.

use std::path::Path;

use futures::StreamExt;
use http::Method;
use swarm_ctl_base::docker_api::{DockerApi, Route, empty, pieces, request};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;

use super::subject::task_instead;

/// Writes the archive to a file, or to standard output.
pub async fn export(api: &DockerApi, container: &str, path: Option<&Path>) -> Outcome {
    let route = |container: &str| Route::new(&["containers", container, "export"]);
    let Err(failure) = save(api, route(container), path).await else { return Ok(()) };
    let id = task_instead(api, container, failure).await?;
    save(api, route(&id), path).await
}

/// Writes the body of an answer to a file or standard output, but not to a terminal.
pub async fn save(api: &DockerApi, route: Route, path: Option<&Path>) -> Outcome {
    if path.is_none() && output::is_terminal() {
        return Err(Failure::Refused(
            "refusing to write an archive to a terminal: use -o FILE, or redirect the output".into(),
        ));
    }
    let mut pieces = pieces(api.send(request(Method::GET, route, empty())).await?);
    let Some(path) = path else {
        while let Some(piece) = pieces.next().await {
            output::bytes(&piece?);
        }
        return Ok(());
    };
    // Written to a temporary file first, so that the target never contains an incomplete archive.
    let failed = |e: std::io::Error| Failure::io(format!("write {}", path.display()), &e);
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(dir).map_err(failed)?;
    while let Some(piece) = pieces.next().await {
        std::io::Write::write_all(&mut file, &piece?).map_err(failed)?;
    }
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    file.as_file().set_permissions(mode).map_err(failed)?;
    file.persist(path).map(drop).map_err(|e| failed(e.error))
}
