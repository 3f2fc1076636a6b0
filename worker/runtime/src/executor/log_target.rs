//! Settings of a container's log driver on this node: its tag, and the fields of its records.

use regex_lite::Regex;
use swarm_types::container::LogDriver;
use swarm_types::container::log::Transport;
use swarm_types::meta::Labels;
use swarm_types::template::log_tag;
use swarm_types::time::Timestamp;
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_core::image_config::Process;
use swarm_worker_shim::config::{Forwarding, LogTarget};

/// The container whose lines are sent.
pub(super) struct Origin<'a> {
    /// ID that Docker's API shows.
    pub(super) id: &'a str,
    pub(super) created: Timestamp,
    /// Number of this start, from 1.
    pub(super) run: u32,
    pub(super) image_id: &'a str,
    /// Host name of the node.
    pub(super) host: &'a str,
    pub(super) plan: &'a ContainerPlan,
    pub(super) process: &'a Process,
}

/// Returns the destination for the spec's log driver.
///
/// # Errors
/// If an option is invalid, or the node has no journal or syslog daemon for the driver.
pub(super) fn target(origin: &Origin<'_>) -> Result<LogTarget, String> {
    let log = &origin.plan.spec.container.log;
    let is_local =
        log.name == "journald" || (log.name == "syslog" && log.option("syslog-address").is_empty());
    match log.collector() {
        _ if log.name == "none" => Ok(LogTarget::Nowhere),
        Ok(None) => Ok(LogTarget::File),
        // Earlier releases have stored services with any address.
        Err(error) => {
            tracing::warn!(container = origin.plan.name, error, "logs are only kept on the node");
            Ok(LogTarget::File)
        }
        Ok(Some(to))
            if is_local
                && to.transport == Transport::Unixgram
                && !std::path::Path::new(&to.host).exists() =>
        {
            Err(format!(
                "log driver {} needs {to}, which this node does not have: start the service behind it, or use another driver",
                log.name
            ))
        }
        Ok(Some(_)) => Ok(LogTarget::Forward(Box::new(forwarding(origin, log)?))),
    }
}

fn forwarding(origin: &Origin<'_>, log: &LogDriver) -> Result<Forwarding, String> {
    let Origin { id, image_id, plan, process, .. } = *origin;
    let selected = match log.name.as_str() {
        "syslog" => attributes(log, process).unwrap_or_default(),
        _ => attributes(log, process)?,
    };
    let tag = match tag(origin, log, &selected) {
        // Stored services can have any text for these drivers.
        Err(_) if !matches!(log.name.as_str(), "gelf" | "fluentd") => log.option("tag").to_owned(),
        tag => tag?,
    };
    let (name, image) = (plan.name.as_str(), plan.spec.container.image.as_str());
    let (path, command, created) = (format!("/{name}"), process.args.join(" "), origin.created.to_string());
    let (own, rename): (&[_], fn(&str) -> String) = match log.name.as_str() {
        "gelf" => (
            &[
                ("_container_id", id),
                ("_container_name", name),
                ("_image_id", image_id),
                ("_image_name", image),
                ("_command", &command),
                ("_tag", &tag),
                ("_created", &created),
            ],
            |name| format!("_{}", name.strip_prefix('_').unwrap_or(name)),
        ),
        "fluentd" => (&[("container_id", id), ("container_name", &path)], str::to_owned),
        "journald" => (
            &[
                ("CONTAINER_ID", short(id)),
                ("CONTAINER_ID_FULL", id),
                ("CONTAINER_NAME", name),
                ("CONTAINER_TAG", &tag),
                ("SYSLOG_IDENTIFIER", &tag),
                ("IMAGE_NAME", image),
            ],
            journal_name,
        ),
        _ => (&[], str::to_owned),
    };
    let own = own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let fields = own.chain(selected.into_iter().map(|(name, value)| (rename(&name), value))).collect();
    let LogDriver { name: driver, options } = log.clone();
    Ok(Forwarding { run: origin.run, driver, options, host: origin.host.to_owned(), tag, fields })
}

/// Returns the labels and variables that the options select.
fn attributes(log: &LogDriver, process: &Process) -> Result<Labels, String> {
    let labels = process.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let variables = process.env.iter().filter_map(|pair| pair.split_once('='));
    let mut selected = Labels::new();
    for (option, pairs) in [("labels", Vec::from_iter(labels)), ("env", Vec::from_iter(variables))] {
        let text = log.option(&format!("{option}-regex"));
        let pattern = (!text.is_empty()).then(|| Regex::new(text)).transpose();
        let pattern = pattern.map_err(|e| format!("log option {option}-regex `{text}`: {e}"))?;
        let wanted = pairs.into_iter().filter(|(name, _)| {
            log.option(option).split(',').any(|listed| listed.trim() == *name)
                || pattern.as_ref().is_some_and(|pattern| pattern.is_match(name))
        });
        selected.extend(wanted.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    Ok(selected)
}

/// Expands the option `tag`. The default is the short ID.
fn tag(origin: &Origin<'_>, log: &LogDriver, attributes: &Labels) -> Result<String, String> {
    let Origin { id, image_id, plan, process, .. } = *origin;
    let (image, path, command) =
        (plan.spec.container.image.as_str(), format!("/{}", plan.name), process.args.join(" "));
    let fields = [
        ("ID", short(id)),
        ("FullID", id),
        ("ContainerID", id),
        ("Name", &plan.name),
        ("ContainerName", &path),
        ("ImageID", short(image_id.trim_start_matches("sha256:"))),
        ("ImageFullID", image_id),
        ("ContainerImageID", image_id),
        ("ImageName", image),
        ("ContainerImageName", image),
        ("Command", &command),
        ("Hostname", origin.host),
        ("DaemonName", "swarmd"),
    ];
    let text = Some(log.option("tag")).filter(|text| !text.is_empty()).unwrap_or("{{.ID}}");
    log_tag::render(text, &fields, &process.labels, attributes)
        .map_err(|e| format!("log option tag `{text}`: {e}"))
}

fn short(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// Converts a name for the journal, which allows only capital letters, digits and `_`.
fn journal_name(name: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    name.chars().map(letter).collect::<String>().trim_start_matches('_').to_owned()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::task::TaskSpec;

    use super::*;

    fn of(name: &str, options: &[(&str, &str)]) -> Result<Forwarding, String> {
        let mut spec = TaskSpec::default();
        let options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        spec.container.log = LogDriver { name: name.into(), options };
        let name = "web.1.abcdefghijklmnop".into();
        let plan = &ContainerPlan { name, spec: Arc::new(spec), ..ContainerPlan::default() };
        let env = vec!["STAGE=test".to_owned(), "KEY=secret".to_owned()];
        let labels = [("com.example.team".to_owned(), "ops".to_owned())].into();
        let process = &Process { env, labels, ..Process::default() };
        let (id, image_id, created) = ("abcdefghijklmnop", "sha256:0123456789abcdef", Timestamp::ZERO);
        forwarding(
            &Origin { id, created, run: 1, image_id, host: "w1", plan, process },
            &plan.spec.container.log,
        )
    }

    #[test]
    fn an_invalid_tag_only_stops_tasks_of_the_newer_drivers() {
        let tag = |driver, text| of(driver, &[("tag", text)]).map(|settings| settings.tag);
        let expected = "web.1.abcdefghijklmnop/abcdefghijkl/0123456789ab";
        assert_eq!(tag("syslog", "{{.Name}}/{{ .ID }}/{{.ImageID}}").as_deref(), Ok(expected));
        assert_eq!(tag("syslog", "{{.Nmae}}").as_deref(), Ok("{{.Nmae}}"));
        assert!(tag("fluentd", "{{.Nmae}}").unwrap_err().starts_with("log option tag `{{.Nmae}}`"));
    }

    #[test]
    fn entries_of_the_journal_have_the_selected_labels_and_variables() {
        let fields = of("journald", &[("labels-regex", r"^com\.ex"), ("env", "A, STAGE")]).unwrap().fields;
        let field = |name: &str| fields.get(name).map(String::as_str);
        assert_eq!(field("CONTAINER_TAG"), Some("abcdefghijkl"));
        assert_eq!((field("COM_EXAMPLE_TEAM"), field("STAGE")), (Some("ops"), Some("test")));
        assert_eq!(field("KEY"), None);
        assert!(of("gelf", &[("env-regex", "(")]).unwrap_err().starts_with("log option env-regex"));
    }
}
