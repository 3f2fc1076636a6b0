//! Pulls images for users, and resolves tags, with Docker's messages.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_sys::error::chain;
use swarm_types::task::placement::Platform;
use swarm_worker_executor::image::{LayerState, PullStep};
use swarm_worker_executor::{ExecError, ImageInfo, Known, Missing, RegistryAuth};
use swarm_worker_image::{
    self as image, ErrorClass, Image, ImageStore, Progress, PullError, PullProgress, Reference,
};
use tokio::sync::mpsc;

use super::super::{fatal, temporary};
use super::info;

/// Time limit for a registry to resolve a tag.
const LOOK: Duration = Duration::from_secs(30);
/// Time limit for connecting if this node already has an image for the tag: the cluster may have no internet access.
const CONNECT: Duration = Duration::from_secs(5);

pub(super) fn login(auth: RegistryAuth) -> image::RegistryAuth {
    image::RegistryAuth { username: auth.username, password: auth.password }
}

pub(super) fn of_registry(error: PullError) -> ExecError {
    match error.class() {
        ErrorClass::Temporary => temporary(error),
        ErrorClass::Fatal => fatal(error),
    }
}

/// Returns an error with Docker's message and the reason.
pub(super) fn refused(reference: &str, error: &PullError) -> ExecError {
    if error.is_disk_full() {
        return no_space(reference, error);
    }
    let text = format!("No such image: {reference}: {}", chain(error));
    match error.class() {
        ErrorClass::Temporary => ExecError::ImageUnavailable(text),
        ErrorClass::Fatal => ExecError::Missing(Missing::Image, text),
    }
}

pub(super) fn no_space(reference: &str, error: &dyn std::error::Error) -> ExecError {
    ExecError::DiskFull(format!(
        "not enough disk space for the image {reference}: {}: see `swarmctl system df`, and \
         free space with `swarmctl image prune -a`",
        chain(error)
    ))
}

fn with_class(error: &PullError, text: String) -> ExecError {
    match error.class() {
        ErrorClass::Temporary => ExecError::Temporary(text),
        ErrorClass::Fatal => ExecError::Fatal(text),
    }
}

/// Pulls an image from its registry.
pub(super) async fn pull(
    store: &ImageStore,
    reference: String,
    auth: Option<RegistryAuth>,
    progress: Progress<'_>,
) -> Result<ImageInfo, ExecError> {
    let parsed = Reference::parse(&reference).map_err(fatal)?;
    let pulled = store.pull(&parsed, auth.map(login).as_ref(), progress).await;
    pulled.map_err(|e| refused(&reference, &e))?;
    let mut pulled = info(&store.resolve(&reference).ok_or_else(|| super::missing(&reference))?);
    // Only the requested tag is returned, not others of the same image.
    if parsed.digest().is_none() {
        pulled.tags = vec![parsed.familiar()];
    }
    Ok(pulled)
}

/// Runs a pull, and yields the progress of each layer before the image.
pub(super) fn follow_pull(
    pull: impl for<'a> FnOnce(Progress<'a>) -> BoxFuture<'a, Result<ImageInfo, ExecError>> + Send + 'static,
) -> BoxStream<'static, Result<PullStep, ExecError>> {
    Box::pin(async_stream::stream! {
        let (reports, mut reported) = mpsc::unbounded_channel();
        let report = move |progress| {
            if let Some(step) = step(progress) {
                // Fails only if the client is gone.
                let _sent = reports.send(step);
            }
        };
        let mut pulling = Box::pin(async move { pull(&report).await });
        let done = loop {
            tokio::select! {
                biased;
                Some(step) = reported.recv() => yield Ok(step),
                done = &mut pulling => break done,
            }
        };
        // Closes the channel, so that the loop below ends.
        drop(pulling);
        while let Some(step) = reported.recv().await {
            yield Ok(step);
        }
        yield done.map(PullStep::Done);
    })
}

/// Returns the state of a layer; `None` for progress of the whole image.
fn step(progress: PullProgress) -> Option<PullStep> {
    let (layer, state) = match progress {
        PullProgress::Resolved { .. } => return None,
        PullProgress::Exists { layer } => (layer, LayerState::Exists),
        PullProgress::Downloading { layer, bytes, total } => {
            (layer, LayerState::Downloading { received: bytes, total })
        }
        PullProgress::Unpacking { layer } => (layer, LayerState::Unpacking),
        PullProgress::Done { layer } => (layer, LayerState::Complete),
    };
    Some(PullStep::Layer(layer.to_string(), state))
}

/// Resolves a name with its registry. A digest in the result shows that the registry accepted the login. After a
/// temporary error, nothing is known about either.
pub(super) async fn look(
    store: &ImageStore,
    reference: String,
    auth: Option<RegistryAuth>,
) -> Result<Known, ExecError> {
    let here = store.resolve(&reference);
    let parsed = Reference::parse(&reference).map_err(fatal)?;
    // With this digest, other nodes fetch the image from here, and do not use an older one with the same name.
    if let (Some(image), Some(digest)) = (&here, store.built_digest(&parsed)) {
        let (os, architecture) = (image.config.os.clone(), image.config.architecture.clone());
        let platforms = vec![Platform { os, architecture }];
        return Ok(Known { digest: Some(digest.to_string()), platforms });
    }
    let name = format!("{}@", parsed.familiar_name());
    let is_from_registry = |image: &Image| image.repo_digests.iter().any(|digest| digest.starts_with(&name));
    let is_pinned = parsed.digest().is_some();
    // For an image with a digest, the registry can only confirm the login.
    let is_known = |image: &Image| !is_from_registry(image) || is_pinned && auth.is_none();
    if here.as_ref().is_some_and(is_known) {
        return Ok(Known::default());
    }
    let auth = auth.map(login);
    let connect = if here.is_some() { CONNECT } else { Duration::MAX };
    let without_digest = |why: String| format!("the registry did not return its current digest: {why}");
    match tokio::time::timeout(LOOK, store.look(&parsed, auth.as_ref(), connect)).await {
        Ok(Ok(image::Looked { digest, platforms })) => {
            Ok(Known { digest: Some(digest.to_string()), platforms })
        }
        Ok(Err(e)) if here.is_some() => Err(with_class(&e, without_digest(chain(&e)))),
        Ok(Err(e)) => Err(refused(&reference, &e)),
        Err(_) => {
            Err(ExecError::Temporary(without_digest(format!("no response within {} s", LOOK.as_secs()))))
        }
    }
}

/// Returns the tags that the registry has of a repository.
pub(super) async fn tags(
    store: &ImageStore,
    repository: String,
    auth: Option<RegistryAuth>,
) -> Result<Vec<String>, ExecError> {
    let parsed = Reference::parse(&repository).map_err(fatal)?;
    store.tags(&parsed, auth.map(login).as_ref()).await.map_err(|e| refused(&repository, &e))
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use swarm_worker_image::testing::Tar;
    use swarm_worker_image::testing::real_registry::RealRegistry;
    use swarm_worker_image::{Compression, Settings};

    use super::*;

    /// Services have a digest in the name of their image. Their login is renewed only if this succeeds.
    #[tokio::test]
    #[ignore = "needs root, docker-registry"]
    async fn an_image_with_a_digest_shows_whether_a_login_works() {
        let registry = RealRegistry::start("auth: {htpasswd: {realm: r, path: @DIR@/users}}").await;
        let bob = |password: &str| Some(RegistryAuth { username: "bob".into(), password: password.into() });
        let layers = [Tar::default().file("f", "a").end()];
        registry.push("a:1", &layers, Compression::Gzip, bob("secret").map(login).as_ref()).await;
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open_with(dir.path().join("s"), Settings::default()).unwrap();
        let tag = registry.reference("a:1").familiar();
        let digest = look(&store, tag.clone(), bob("secret")).await.unwrap().digest.unwrap();
        let pinned = format!("{tag}@{digest}");
        for is_here in [false, true] {
            if is_here {
                pull(&store, pinned.clone(), bob("secret"), &|_| {}).await.unwrap();
            }
            let accepted = look(&store, pinned.clone(), bob("secret")).await.unwrap();
            assert_eq!(accepted.digest.as_ref(), Some(&digest), "is here: {is_here}");
            let refused = look(&store, pinned.clone(), bob("wrong")).await;
            assert_eq!(refused.ok().and_then(|known| known.digest), None, "is here: {is_here}");
        }
    }

    #[tokio::test]
    #[ignore = "needs root, docker-registry"]
    async fn a_pull_shows_each_layer_and_ends_with_the_image() {
        let registry = RealRegistry::start("").await;
        let layers = ["a", "b"].map(|text| Tar::default().file("f", text).end());
        registry.push("a:1", &layers, Compression::Gzip, None).await;
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open_with(dir.path().join("s"), Settings::default()).unwrap();
        let tag = registry.reference("a:1").familiar();
        let steps = |name: &str| {
            let (store, name) = (store.clone(), name.to_owned());
            follow_pull(|progress| Box::pin(async move { pull(&store, name, None, progress).await }))
                .collect::<Vec<_>>()
        };
        let mut first = steps(&tag).await;
        assert!(matches!(first.pop(), Some(Ok(PullStep::Done(image))) if image.tags == [tag.clone()]));
        let reached = |all: &[Result<PullStep, ExecError>], wanted| {
            all.iter()
                .filter(|step| matches!(step, Ok(PullStep::Layer(_, state)) if *state == wanted))
                .count()
        };
        assert_eq!((reached(&first, LayerState::Unpacking), reached(&first, LayerState::Complete)), (2, 2));
        let again = steps(&tag).await;
        assert_eq!((reached(&again, LayerState::Exists), again.len()), (2, 3));
        assert!(matches!(steps(&format!("{tag}-none")).await.as_slice(), [Err(_)]));
    }
}
