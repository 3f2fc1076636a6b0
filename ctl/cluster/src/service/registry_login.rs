//! `--with-registry-auth`: stores the user's registry logins in the cluster, so that nodes can pull images.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::registry::{DockerConfig, host_of_image};
use swarm_proto::v1::PutRegistryLoginRequest;
use swarm_types::image::name::HUB;

use super::image;

/// Stores your logins in the cluster, for the repositories of these images. Fails if a login would replace another one, and the
/// registry gives no answer: the stored one may have expired.
pub async fn share(client: &Client, images: &[&String]) -> Outcome {
    let config = DockerConfig::open()?;
    let mut logins = BTreeMap::new();
    for registry in images.iter().map(|image| host_of_image(image)).collect::<BTreeSet<_>>() {
        let Some(auth) = config.login(&registry)? else {
            let command = if registry == HUB { String::new() } else { format!(" {registry}") };
            output::warnings(&[format!(
                "no credentials for {registry}: log in with `swarmctl login{command}`"
            )]);
            continue;
        };
        let own = images.iter().filter(|image| host_of_image(image) == registry);
        logins.extend(own.map(|image| (*image, (registry.clone(), auth.clone()))));
    }
    let lookups = join_all(logins.keys().map(|image| image::look(client, image))).await;
    for ((image, (registry, auth)), looked) in logins.into_iter().zip(lookups) {
        let (auth, unproven, why) = (Some(auth), !looked.is_on_registry(), looked.error());
        let request =
            PutRegistryLoginRequest { registry: registry.clone(), auth, unproven, image: image.clone() };
        if !client.control().put_registry_login(request).await?.into_inner().refused {
            continue;
        }
        if looked.is_unknown {
            return Err(Failure::Refused(format!(
                "your credentials for {registry} could not be verified ({why}), so no service was changed: try again, or omit \
                 --with-registry-auth to use the stored credentials"
            )));
        }
        let what = match why.is_empty() {
            true => format!("cannot be verified with image {image}, which is not from the registry"),
            false => format!("do not grant access to image {image} ({why})"),
        };
        output::warnings(&[format!(
            "your credentials for {registry} {what}: the cluster keeps its stored credentials"
        )]);
    }
    Ok(())
}
