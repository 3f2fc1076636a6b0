//! `--with-registry-auth`: stores the user's registry logins in the cluster, so that nodes can pull images.

use std::collections::BTreeSet;

use swarm_proto::v1::PutRegistryLoginRequest;

use super::image;
use crate::client::Client;
use crate::error::Outcome;
use crate::output;
use crate::registry::{DockerConfig, HUB, host_of_image};

/// Stores your logins in the cluster, for the repositories of these images.
pub(crate) async fn share(client: &Client, images: &[&String]) -> Outcome {
    let config = DockerConfig::open()?;
    let hosts: BTreeSet<String> = images.iter().map(|image| host_of_image(image)).collect();
    for registry in hosts {
        let Some(auth) = config.login(&registry)? else {
            let command = if registry == HUB { String::new() } else { format!(" {registry}") };
            output::warnings(&[format!(
                "no credentials for {registry}: log in with `swarmctl login{command}`"
            )]);
            continue;
        };
        let own: BTreeSet<&String> =
            images.iter().copied().filter(|image| host_of_image(image) == registry).collect();
        for image in own {
            let unproven = !image::look(client, image).await.is_on_registry();
            let (auth, name) = (Some(auth.clone()), image.clone());
            let request = PutRegistryLoginRequest { registry: registry.clone(), auth, unproven, image: name };
            if client.control().put_registry_login(request).await?.into_inner().refused {
                output::warnings(&[format!(
                    "your credentials for {registry} do not grant access to image {image}: the cluster keeps its stored credentials"
                )]);
            }
        }
    }
    Ok(())
}
