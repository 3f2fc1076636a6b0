//! `build --print`: writes the builds of a project as a file for `docker buildx bake`.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Map, Value, json};
use swarm_stack::model::{Build, BuildSecret, Service, Ulimit};

use super::build::{BuildArgs, own_labels};
use super::project::Project;

/// Returns the file. Its default group has the chosen services.
pub(crate) fn file(project: &Project, chosen: &BTreeSet<String>, args: &BuildArgs) -> Value {
    let services = project.model.services.iter();
    let built: Vec<_> =
        services.filter_map(|(name, service)| Some((name, service, service.build.as_ref()?))).collect();
    let targets = built.iter().map(|(name, service, build)| {
        (target_name(name), Value::from(target(project, name, service, build, args)))
    });
    let group = built.iter().map(|(name, ..)| *name).filter(|name| chosen.contains(*name));
    json!({
        "group": {"default": {"targets": group.map(|name| target_name(name)).collect::<Vec<_>>()}},
        "target": targets.collect::<Map<_, _>>(),
    })
}

/// Returns the name of a service's target, in which a dot has another meaning.
fn target_name(service: &str) -> String {
    service.replace('.', "_")
}

fn target(
    project: &Project,
    name: &str,
    service: &Service,
    build: &Build,
    args: &BuildArgs,
) -> Map<String, Value> {
    let context = build.context.clone().unwrap_or_else(|| project.folder.clone());
    let dockerfile = build.dockerfile.as_deref().unwrap_or("Dockerfile");
    let dockerfile =
        build.dockerfile_inline.is_none().then(|| Path::new(&context).join(dockerfile).display().to_string());
    // `${` begins a variable of bake.
    let literal = |text: &str| text.replace("${", "$${");
    let given = args.build_args.iter().map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let own = build.args.0.iter().filter_map(|(name, value)| Some((name.as_str(), value.as_deref()?)));
    let variables: Map<_, _> =
        own.chain(given).map(|(name, value)| (name.to_owned(), literal(value).into())).collect();
    let labels = own_labels(project, name).map(|(key, value)| (key.to_owned(), value.to_owned()));
    let labels: Map<_, _> =
        build.labels.0.clone().into_iter().chain(labels).map(|(key, value)| (key, value.into())).collect();
    let tags: Vec<_> = build.tags.iter().cloned().chain([project.image(name, service)]).collect();
    let is_pushed = args.push && service.image.is_some();
    let output = match (build.platforms.len() > 1, is_pushed) {
        (true, _) => format!("type=image,push={is_pushed}"),
        (false, true) => "type=registry".to_owned(),
        (false, false) => "type=docker".to_owned(),
    };
    let hosts = build.extra_hosts.0.iter().map(|(name, all)| (name.clone(), all.join(",").into()));
    let fields = [
        ("context", json!(context)),
        ("contexts", json!(build.additional_contexts.0)),
        ("dockerfile", json!(dockerfile)),
        ("dockerfile-inline", json!(build.dockerfile_inline.as_deref().map(literal))),
        ("args", variables.into()),
        ("labels", labels.into()),
        ("tags", json!(tags)),
        ("cache-from", json!(build.cache_from)),
        ("cache-to", json!(build.cache_to)),
        ("target", json!(build.target)),
        ("secret", json!(secrets(project, &build.secrets))),
        ("ssh", json!(build.ssh.0.iter().map(pair).collect::<Vec<_>>())),
        ("platforms", json!(build.platforms)),
        ("pull", json!(build.pull || args.pull)),
        ("no-cache", json!(build.no_cache || args.no_cache)),
        ("network", json!(build.network)),
        ("no-cache-filter", json!(build.no_cache_filter.0)),
        ("shm-size", json!(build.shm_size.map(|size| size.0.to_string()))),
        ("ulimits", json!(build.ulimits.iter().map(ulimit).collect::<Vec<_>>())),
        ("entitlements", json!(build.entitlements)),
        ("extra-hosts", Value::Object(hosts.collect())),
        ("output", json!([output])),
    ];
    let is_set = |value: &Value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(all) => !all.is_empty(),
        Value::Object(all) => !all.is_empty(),
        _ => true,
    };
    fields
        .into_iter()
        .filter(|(_, value)| is_set(value))
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

fn pair((name, value): (&String, &String)) -> String {
    if value.is_empty() { name.clone() } else { format!("{name}={value}") }
}

fn ulimit((name, limit): (&String, &Ulimit)) -> String {
    let (soft, hard) = (limit.soft.or(limit.hard), limit.hard.or(limit.soft));
    format!("{name}={}:{}", soft.unwrap_or_default(), hard.unwrap_or_default())
}

fn secrets(project: &Project, all: &[BuildSecret]) -> Vec<String> {
    let one = |secret: &BuildSecret| {
        let source = secret.source.as_ref()?;
        let id = secret.target.as_ref().unwrap_or(source);
        let known = project.model.secrets.get(source)?;
        match (&known.environment, &known.file) {
            (Some(variable), _) => Some(format!("id={id},type=env,env={variable}")),
            (None, Some(file)) => Some(format!("id={id},type=file,src={}", file.0)),
            (None, None) => None,
        }
    };
    all.iter().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_have_the_settings_of_the_builds() {
        let project = Project::of(
            "
services:
  web.1: {build: {context: ., args: {A: '1'}, target: final, secrets: [key], ulimits: {nofile: 9}}}
  db: {image: db:1, build: {context: db, no_cache: true}}
  other: {image: a}
secrets: {key: {environment: TOKEN}}
",
        );
        let found = file(&project, &["db".to_owned()].into(), &BuildArgs::default());
        assert_eq!(found["group"], json!({"default": {"targets": ["db"]}}));
        let web = &found["target"]["web_1"];
        assert_eq!(web["args"], json!({"A": "1"}));
        assert_eq!(web["dockerfile"], "/srv/shop/Dockerfile");
        assert_eq!(web["secret"], json!(["id=key,type=env,env=TOKEN"]));
        assert_eq!(web["ulimits"], json!(["nofile=9:9"]));
        assert_eq!(found["target"]["db"]["tags"], json!(["db:1"]));
        assert!(web.get("no-cache").is_none() && found["target"]["db"]["no-cache"] == true);
    }
}
