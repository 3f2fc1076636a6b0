//! `images --tree`: lists each image once, with all its names.

use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::{self, human, table};

use super::ls::short;

const HEADERS: [&str; 4] = ["IMAGE", "ID", "DISK USAGE", "EXTRA"];
/// Marks an image that a container needs.
const IN_USE: &str = "U";

/// Prints images of the API. Requests the containers, because the list of images does not show which are in use.
pub(super) async fn print(images: &Value, is_whole: bool, api: &DockerApi) -> Outcome {
    let containers = api.get(Route::new(&["containers", "json"]).with("all", 1)).await?;
    output::text(&text(images, &containers, is_whole));
    Ok(())
}

fn text(images: &Value, containers: &Value, is_whole: bool) -> String {
    let mut rows = vec![HEADERS.map(str::to_owned).to_vec()];
    for image in images.as_array().into_iter().flatten() {
        let names = image["RepoTags"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let mut names: Vec<&str> = names.collect();
        let last = names.pop().unwrap_or("<untagged>");
        rows.extend(names.into_iter().map(|name| vec![name.to_owned()]));
        let mut all = containers.as_array().into_iter().flatten();
        let is_used = all.any(|container| container["ImageID"] == image["Id"]);
        rows.push(vec![
            last.to_owned(),
            short(image["Id"].as_str().unwrap_or_default(), is_whole).to_owned(),
            human::size(image["Size"].as_u64().unwrap_or_default()),
            if is_used { IN_USE.to_owned() } else { String::new() },
        ]);
    }
    table::render(&rows)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_image_has_all_its_names_above_it() {
        let images = json!([
            {"Id": format!("sha256:{}", "0a".repeat(32)), "RepoTags": ["demo:1", "reg:5000/demo:2"], "Size": 4_500_000},
            {"Id": format!("sha256:{}", "0b".repeat(32)), "RepoTags": [], "Size": 12},
        ]);
        let containers = json!([{"ImageID": images[0]["Id"]}]);
        expect![[r#"
            IMAGE             ID             DISK USAGE   EXTRA
            demo:1
            reg:5000/demo:2   0a0a0a0a0a0a   4.5MB        U
            <untagged>        0b0b0b0b0b0b   12B
        "#]]
        .assert_eq(&text(&images, &containers, false));
    }
}
