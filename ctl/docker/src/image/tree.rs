//! `images --tree`: lists each image once, with all its names.

use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::{self, human, table};
use swarm_ctl_container::image_row::short_id;
use swarm_gateway_model::summary::{ContainerSummary, ImageSummary};

const HEADERS: [&str; 4] = ["IMAGE", "ID", "DISK USAGE", "EXTRA"];
/// Marks an image that a container needs.
const IN_USE: &str = "U";

/// Prints images of the API. Requests the containers, because the list of images does not show which are in use.
pub(super) async fn print(images: &[ImageSummary], is_whole: bool, api: &DockerApi) -> Outcome {
    let containers = api.list(Route::new(&["containers", "json"]).with("all", 1)).await?;
    output::text(&text(images, &containers, is_whole));
    Ok(())
}

fn text(images: &[ImageSummary], containers: &[ContainerSummary], is_whole: bool) -> String {
    let mut rows = vec![HEADERS.map(str::to_owned).to_vec()];
    for image in images {
        let mut names: Vec<&str> = image.repo_tags.iter().map(String::as_str).collect();
        let last = names.pop().unwrap_or("<untagged>");
        rows.extend(names.into_iter().map(|name| vec![name.to_owned()]));
        let is_used = containers.iter().any(|container| container.image_id == image.id);
        rows.push(vec![
            last.to_owned(),
            short_id(&image.id, is_whole).to_owned(),
            human::size(image.size),
            if is_used { IN_USE.to_owned() } else { String::new() },
        ]);
    }
    table::render(&rows)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn an_image_has_all_its_names_above_it() {
        let image = |digits: &str, names: &[&str], size| ImageSummary {
            id: format!("sha256:{}", digits.repeat(32)),
            repo_tags: names.iter().map(ToString::to_string).collect(),
            size,
            ..ImageSummary::default()
        };
        let images = [image("0a", &["demo:1", "reg:5000/demo:2"], 4_500_000), image("0b", &[], 12)];
        let containers = [ContainerSummary { image_id: images[0].id.clone(), ..ContainerSummary::default() }];
        expect![[r#"
            IMAGE             ID             DISK USAGE   EXTRA
            demo:1
            reg:5000/demo:2   0a0a0a0a0a0a   4.5MB        U
            <untagged>        0b0b0b0b0b0b   12B
        "#]]
        .assert_eq(&text(&images, &containers, false));
    }
}
