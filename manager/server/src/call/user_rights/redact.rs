//! Applies [`swarm_types::rights::redact`] to the responses that a user gets. Operators get whole specs, because clients send them back
//! with each update.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::Value;
use swarm_manager_core::domain::label_domain;
use swarm_proto::v1;
use swarm_types::domain::Domain;
use swarm_types::rights::{Right, Rights, redact};

use super::response::edit;

/// Redaction of the messages of one call.
type Rule = fn(Redactor, Bytes) -> Option<Vec<u8>>;

#[derive(Clone, Copy)]
struct Redactor {
    /// Proxies read their settings from labels and from environment variables.
    keeps_labels: bool,
}

/// Returns the filter for the messages of the call with this path; none if the user may see all of them.
pub(super) fn filter(
    path: &str,
    rights: &Rights,
    keeps_labels: bool,
) -> Option<impl Fn(Bytes) -> Option<Vec<u8>> + Send + Sync + use<>> {
    let rpc = path.strip_prefix("/swarm.v1.")?;
    let of_commands = of_commands(rpc).filter(|_| !rights.has(Right::Exec));
    let rule = of_commands.or(of_settings(rpc).filter(|_| !rights.has(Right::Operate)))?;
    Some(move |message| rule(Redactor { keeps_labels }, message))
}

/// Removes the arguments from the event of an `exec` or `debug`: they may have a password.
pub(crate) fn without_arguments(event: &mut v1::ClusterEvent) {
    if ["exec", "debug"].contains(&event.action.as_str())
        && let Some(command) = event.attributes.get_mut("detail")
    {
        *command = redact::command(command).to_owned();
    }
}

/// Returns the rule for a call that shows the command lines of `exec`.
fn of_commands(rpc: &str) -> Option<Rule> {
    let rule: Rule = match rpc {
        "Control/Events" => |_, m| {
            edit(m, |r: &mut v1::EventsResponse| {
                if let Some(v1::events_response::Message::Event(event)) = &mut r.message {
                    without_arguments(event);
                }
            })
        },
        "NodeApi/ListProcesses" => |_, m| edit(m, processes),
        _ => return None,
    };
    Some(rule)
}

fn processes(response: &mut v1::ListProcessesResponse) {
    // Without options, the command is the last column.
    let in_rows = response.rows.iter_mut().filter_map(|row| row.values.last_mut());
    for command in response.processes.iter_mut().map(|process| &mut process.command).chain(in_rows) {
        *command = redact::command(command).to_owned();
    }
}

/// Returns the rule for a call that shows settings of services, containers or volumes.
fn of_settings(rpc: &str) -> Option<Rule> {
    let rule: Rule = match rpc {
        "Control/GetService" => |s, m| edit(m, |r: &mut v1::GetServiceResponse| s.entries(&mut r.entry)),
        "Control/ListServices" => {
            |s, m| edit(m, |r: &mut v1::ListServicesResponse| s.entries(&mut r.services))
        }
        "Control/GetServiceHistory" => |s, m| edit(m, |r| s.history(r)),
        "Control/ListStacks" => |s, m| edit(m, |r: &mut v1::ListStacksResponse| s.stacks(&mut r.stacks)),
        "Control/GetTask" => |s, m| edit(m, |r: &mut v1::GetTaskResponse| s.tasks(&mut r.task)),
        "Control/ListTasks" => |s, m| edit(m, |r: &mut v1::ListTasksResponse| s.tasks(&mut r.tasks)),
        "Control/GetNetwork" => |s, m| {
            edit(m, |r: &mut v1::GetNetworkResponse| {
                s.services(&mut r.services);
                s.tasks(&mut r.tasks);
            })
        },
        "Control/GetVolume" => |_, m| {
            edit(m, |r: &mut v1::GetVolumeResponse| {
                volumes(r.entry.iter_mut().flat_map(|one| &mut one.volume))
            })
        },
        "Control/ListVolumes" => |_, m| {
            edit(m, |r: &mut v1::ListVolumesResponse| {
                volumes(r.volumes.iter_mut().flat_map(|one| &mut one.volume))
            })
        },
        "Control/GetData" => |s, m| {
            edit(m, |r: &mut v1::GetDataResponse| {
                s.data(r.entry.iter_mut().chain(&mut r.versions).flat_map(|one| &mut one.object))
            })
        },
        "Control/ListData" => |s, m| {
            edit(m, |r: &mut v1::ListDataResponse| s.data(r.data.iter_mut().flat_map(|one| &mut one.object)))
        },
        "Control/ListDomains" => |_, m| {
            edit(m, |r: &mut v1::ListDomainsResponse| {
                domains(r.domains.iter_mut().flat_map(|one| &mut one.domain))
            })
        },
        "Control/Watch" => |s, m| edit(m, |r: &mut v1::WatchMessage| s.watched(r)),
        "NodeApi/ListServedDomains" => {
            |_, m| edit(m, |r: &mut v1::ListServedDomainsResponse| domains(&mut r.domains))
        }
        "NodeApi/ListOwnVolumes" => |_, m| {
            edit(m, |r: &mut v1::ListOwnVolumesResponse| {
                r.volumes.iter_mut().for_each(|one| pairs(&mut one.options, redact::volume_option));
            })
        },
        "NodeApi/ListTaskContainers" => {
            |s, m| edit(m, |r: &mut v1::ListTaskContainersResponse| s.tasks(&mut r.containers))
        }
        "Standalone/ListContainers" => |s, m| {
            edit(m, |r: &mut v1::ListContainersResponse| {
                s.containers(&mut r.containers);
                s.tasks(&mut r.tasks);
            })
        },
        "Standalone/WatchContainers" => {
            |s, m| edit(m, |r: &mut v1::ContainerEvent| s.containers(&mut r.container))
        }
        "NodeApi/GetImage" => |s, m| edit(m, |r| s.image(r)),
        _ => return None,
    };
    Some(rule)
}

fn pairs(all: &mut BTreeMap<String, String>, shown: fn(&str, &str) -> String) {
    all.iter_mut().for_each(|(key, value)| *value = shown(key, value));
}

/// Redacts a text with one `KEY=VALUE` on each line.
fn label_lines(text: &str) -> String {
    let shown = |line: &str| match line.split_once('=') {
        Some((key, value)) => format!("{key}={}", redact::label(key, value)),
        None => line.to_owned(),
    };
    text.split('\n').map(shown).collect::<Vec<_>>().join("\n")
}

fn volumes<'a>(all: impl IntoIterator<Item = &'a mut v1::Volume>) {
    for spec in all.into_iter().flat_map(|volume| &mut volume.spec) {
        pairs(&mut spec.options, redact::volume_option);
    }
}

fn domains<'a>(all: impl IntoIterator<Item = &'a mut v1::Domain>) {
    for wire in all {
        let named = || Domain { name: wire.name.clone(), ..Domain::default() };
        let mut domain = Domain::try_from(wire.clone()).unwrap_or_else(|_| named());
        redact::rules(&mut domain.rules);
        *wire = (&domain).into();
    }
}

impl Redactor {
    fn watched(self, message: &mut v1::WatchMessage) {
        use v1::object::Object;
        use v1::watch_message::Message;
        let object = match &mut message.message {
            Some(Message::Current(object)) => Some(object),
            Some(Message::Event(event)) => event.object.as_mut(),
            Some(Message::Synced(_) | Message::Rollout(_)) | None => None,
        };
        match object.and_then(|object| object.object.as_mut()) {
            Some(Object::Service(one)) => self.services([&mut *one]),
            Some(Object::Task(one)) => self.tasks([&mut *one]),
            Some(Object::Volume(one)) => volumes([&mut *one]),
            Some(Object::Data(one)) => self.data([&mut *one]),
            Some(Object::Cluster(_) | Object::Node(_) | Object::Network(_) | Object::Stack(_)) | None => {}
        }
    }

    /// Managers write configs with the settings in the labels of a removed Traefik.
    fn data<'a>(self, all: impl IntoIterator<Item = &'a mut v1::DataObject>) {
        for spec in all.into_iter().flat_map(|object| &mut object.spec) {
            if spec.annotations.as_ref().is_some_and(|one| one.labels.contains_key(label_domain::LABEL)) {
                spec.content = label_lines(&String::from_utf8_lossy(&spec.content)).into_bytes().into();
            }
        }
    }

    fn history(self, response: &mut v1::GetServiceHistoryResponse) {
        let versions = response.versions.iter_mut().flat_map(|entry| &mut entry.version);
        self.specs(versions.flat_map(|one| &mut one.spec));
    }

    fn stacks(self, all: &mut [v1::Stack]) {
        let points = all.iter_mut().flat_map(|stack| &mut stack.return_point);
        self.specs(points.flat_map(|point| &mut point.services).flat_map(|one| &mut one.spec));
    }

    fn entries<'a>(self, all: impl IntoIterator<Item = &'a mut v1::ServiceEntry>) {
        self.services(all.into_iter().flat_map(|entry| &mut entry.service));
    }

    fn services<'a>(self, all: impl IntoIterator<Item = &'a mut v1::Service>) {
        for service in all {
            self.specs(service.spec.iter_mut().chain(&mut service.previous_spec));
            self.specs(service.pending.iter_mut().flat_map(|one| &mut one.spec));
            self.specs(service.migration.iter_mut().flat_map(|one| &mut one.spec));
        }
    }

    fn specs<'a>(self, all: impl IntoIterator<Item = &'a mut v1::ServiceSpec>) {
        for spec in all {
            // It may have anything that a client has sent.
            spec.sent.clear();
            domains(&mut spec.domains);
            self.template(spec.annotations.as_mut(), spec.task.as_mut());
        }
    }

    fn tasks<'a>(self, all: impl IntoIterator<Item = &'a mut v1::Task>) {
        for task in all {
            self.template(task.service_annotations.as_mut(), task.spec.as_mut());
        }
    }

    fn containers<'a>(self, all: impl IntoIterator<Item = &'a mut v1::StandaloneContainer>) {
        for container in all {
            self.tasks(&mut container.task);
            container.links.iter_mut().for_each(|link| self.variables(&mut link.env));
            if let Some(settings) = self.docker_config(container.settings.as_bytes(), "Config") {
                container.settings = settings;
            }
        }
    }

    /// `commit` stores the variables of a container in its image.
    fn image(self, response: &mut v1::GetImageResponse) {
        if let Some(config) = self.docker_config(&response.config, "config") {
            response.config = config.into();
        }
    }

    /// Redacts the variables and labels in Docker's JSON, which has them below `key`. Returns none if the text stays.
    fn docker_config(self, text: &[u8], key: &str) -> Option<String> {
        let mut json: Value = serde_json::from_slice(text).ok().filter(|_| !self.keeps_labels)?;
        let config = json.get_mut(key)?;
        for variable in config.get_mut("Env").and_then(Value::as_array_mut).into_iter().flatten() {
            *variable = redact::variable(variable.as_str().unwrap_or_default()).into();
        }
        for (name, value) in config.get_mut("Labels").and_then(Value::as_object_mut).into_iter().flatten() {
            *value = redact::label(name, value.as_str().unwrap_or_default()).into();
        }
        Some(json.to_string())
    }

    fn variables(self, all: &mut [String]) {
        for variable in all.iter_mut().filter(|_| !self.keeps_labels) {
            *variable = redact::variable(variable);
        }
    }

    fn template(self, annotations: Option<&mut v1::Annotations>, task: Option<&mut v1::TaskSpec>) {
        let labels = |labels: &mut BTreeMap<String, String>| {
            if !self.keeps_labels {
                pairs(labels, redact::label);
            }
        };
        annotations.into_iter().for_each(|annotations| labels(&mut annotations.labels));
        let Some(container) = task.and_then(|task| task.container.as_mut()) else { return };
        labels(&mut container.labels);
        self.variables(&mut container.env);
        for mount in &mut container.mounts {
            if let Some(v1::mount::Kind::Volume(volume)) = &mut mount.kind {
                pairs(&mut volume.options, redact::volume_option);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use swarm_proto::rights::RIGHTS;

    use super::*;

    /// Calls of viewers whose responses have no spec of a service, container or volume, and no command line.
    const WITHOUT_SETTINGS: &str = "GetRootCertificate JoinCluster RenewAdminCertificate ListImages Logs GetCluster \
        ListNodes GetNode GetBalance ListNetworks ListAlerts GetReasons ListMiddlewares CheckNetworks CheckDomain \
        ListVerdicts PreviewNodeLoss ListAddresses \
        PreviewNodeLeave GetBackupTarget ListVolumeBackups ListVolumeSnapshots Info ListOwnImages ListChangedFiles ReadLog \
        ReadLogs ReadRequests GetUsage GetUsageHistory GetDiskUsage GetMachineState CheckOwnNetworks \
        CheckFirewall FindClosedPorts WaitContainer";

    #[test]
    fn every_call_of_viewers_has_a_rule_or_needs_none() {
        for (path, ..) in RIGHTS.iter().filter(|(_, right, _)| *right == Right::View) {
            let needs_none = WITHOUT_SETTINGS.split(' ').any(|name| path.ends_with(&format!("/{name}")));
            assert_ne!(filter(path, &Rights::viewer(), false).is_some(), needs_none, "{path}");
        }
    }

    #[test]
    fn only_users_with_exec_see_its_arguments() {
        let detail = "mysql -phunter2".to_owned();
        let event = crate::monitoring::events::accessed(&v1::TaskAccess {
            action: "exec".into(),
            detail: detail.clone(),
            ..Default::default()
        });
        let events = v1::EventsResponse { message: Some(v1::events_response::Message::Event(event)) };
        let top = v1::ListProcessesResponse {
            processes: vec![v1::Process { command: detail.clone(), ..Default::default() }],
            titles: vec!["PID".into(), "CMD".into()],
            rows: vec![v1::ProcessRow { values: vec!["1".into(), detail] }],
        };
        for (rpc, message) in
            [("Control/Events", events.encode_to_vec()), ("NodeApi/ListProcesses", top.encode_to_vec())]
        {
            let sees = |rights: &str| {
                let filter = filter(&format!("/swarm.v1.{rpc}"), &rights.parse().unwrap(), true);
                let shown = filter.map_or(message.clone(), |filter| filter(message.clone().into()).unwrap());
                ["mysql", "hunter2"].map(|word| String::from_utf8_lossy(&shown).contains(word))
            };
            let seen = ["viewer", "operator,no-exec", "operator"].map(sees);
            assert_eq!(seen, [[true, false], [true, false], [true, true]], "{rpc}");
        }
    }

    #[test]
    fn the_middlewares_of_a_removed_traefik_are_redacted() {
        let content = "# Settings\ntraefik.http.middlewares.a.basicauth.users=ann:{SHA}MARK=\n\
                       traefik.http.middlewares.b.headers.customrequestheaders.x-api=MARK\n";
        let labels = [(label_domain::LABEL.to_owned(), "proxy".to_owned())].into();
        let spec = v1::DataSpec {
            annotations: Some(v1::Annotations { name: "traefik.proxy".into(), labels }),
            content: content.as_bytes().to_vec().into(),
            template: false,
        };
        let mut config = v1::DataObject { spec: Some(spec), ..Default::default() };
        Redactor { keeps_labels: true }.data([&mut config]);
        let expected = content.replace(":{SHA}MARK=", "").replace("MARK", redact::HIDDEN);
        assert_eq!(String::from_utf8_lossy(&config.spec.unwrap().content), expected);
    }

    #[test]
    fn variables_have_values_only_for_operators_and_on_the_socket_for_viewers() {
        let env = vec!["PASSWORD=hunter2".to_owned()];
        let container = Some(v1::ContainerSpec { env: env.clone(), ..Default::default() });
        let spec = Some(v1::TaskSpec { container, ..Default::default() });
        let task =
            v1::GetTaskResponse { task: Some(v1::Task { spec, ..Default::default() }), ..Default::default() };
        let links = vec![v1::standalone_container::Link { env, ..Default::default() }];
        let settings = r#"{"Config": {"Env": ["PASSWORD=hunter2"]}}"#.to_owned();
        let containers = vec![v1::StandaloneContainer { links, settings, ..Default::default() }];
        let linked = v1::ListContainersResponse { containers, ..Default::default() };
        let config = Bytes::from_static(br#"{"config": {"Env": ["PASSWORD=hunter2"]}}"#);
        for (rpc, message) in [
            ("Control/GetTask", task.encode_to_vec()),
            ("Standalone/ListContainers", linked.encode_to_vec()),
            ("NodeApi/GetImage", v1::GetImageResponse { config, ..Default::default() }.encode_to_vec()),
        ] {
            let sees = |(rights, is_socket): (&str, bool)| {
                let filter = filter(&format!("/swarm.v1.{rpc}"), &rights.parse().unwrap(), is_socket);
                let shown = filter.map_or(message.clone(), |filter| filter(message.clone().into()).unwrap());
                ["PASSWORD=", "hunter2"].map(|word| String::from_utf8_lossy(&shown).contains(word))
            };
            let seen = [("viewer", false), ("viewer", true), ("operator", false)].map(sees);
            assert_eq!(seen, [[true, false], [true, true], [true, true]], "{rpc}");
        }
    }
}
