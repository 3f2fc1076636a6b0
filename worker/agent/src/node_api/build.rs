//! The call that builds an image: its context, its progress, and the answers to its questions, at the same time.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_proto::v1;
use swarm_types::container::Ulimit;
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::is_of_node;
use swarm_types::standalone::isolation::is_cgroup_parent;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_worker_executor::Executor;
use swarm_worker_executor::build::{
    Build, BuildClient, BuildEvent, BuildEventKind, BuildQuestion, HostNetwork, Secret,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::build_image_request::Message as Input;
use v1::build_image_response::Message as Output;
use v1::build_question::About;

use super::images::login;
use super::status;

type Answer = Result<v1::BuildImageResponse, Status>;

pub(super) async fn build_image(
    executor: &dyn Executor,
    mut requests: Streaming<v1::BuildImageRequest>,
) -> Result<BoxStream<'static, Answer>, Status> {
    let Some(Input::Header(header)) = requests.message().await?.and_then(|first| first.message) else {
        return Err(Status::invalid_argument("the first message must contain the build request"));
    };
    let (client, mut questions) = BuildClient::channel();
    let (client, is_confined) = (header.answers.then_some(client), header.confined);
    let (chunks, context) = mpsc::channel(4);
    let mut events = executor.images().build(build_in(header, client)?, ReceiverStream::new(context).boxed());
    let answers = async_stream::stream! {
        let open = OpenQuestions::default();
        let receiver = receive(requests, chunks, &open);
        tokio::pin!(receiver);
        let mut is_receiving = true;
        loop {
            tokio::select! {
                () = &mut receiver, if is_receiving => {
                    is_receiving = false;
                    open.close();
                }
                Some(question) = questions.recv() => {
                    let question = if is_confined { without_ssh(question) } else { Some(question) };
                    if let Some(question) = question.and_then(|question| open.add(question)) {
                        let message = Some(Output::Question(question));
                        yield Ok(v1::BuildImageResponse { message, ..Default::default() });
                    }
                }
                event = events.next() => match event {
                    Some(event) => yield event.map(event_out).map_err(status),
                    None => return,
                },
            }
        }
    };
    Ok(answers.boxed())
}

/// Refuses a question about an SSH agent, and returns any other. The answer could be the path of any socket of the host.
fn without_ssh(question: BuildQuestion) -> Option<BuildQuestion> {
    let BuildQuestion::SshAgent(_, to) = question else { return Some(question) };
    // An error means that the build no longer waits.
    drop(to.send(Err("SSH agents need a certificate with --host-access".to_owned())));
    None
}

/// Passes on the context and the answers, until the client ends its stream.
async fn receive(
    mut requests: Streaming<v1::BuildImageRequest>,
    chunks: mpsc::Sender<io::Result<Bytes>>,
    questions: &OpenQuestions,
) {
    let mut context = Some(chunks);
    loop {
        let chunk = match requests.message().await.map(|message| message.and_then(|message| message.message))
        {
            Ok(Some(Input::Chunk(bytes))) => Ok(bytes),
            Ok(Some(Input::Answer(answer))) => {
                questions.answer(answer);
                continue;
            }
            Ok(Some(Input::ContextEnd(_))) => {
                context = None;
                continue;
            }
            Ok(Some(Input::Header(_))) => Err(io::Error::other("the build request must be sent only once")),
            Ok(None) => return,
            Err(status) => Err(io::Error::other(format!("receive the context: {}", status.message()))),
        };
        let has_failed = chunk.is_err();
        if let Some(to) = &context
            && to.send(chunk).await.is_err()
        {
            context = None; // the build does not read the rest
        }
        if has_failed {
            return;
        }
    }
}

/// Questions without an answer yet, by number.
#[derive(Default)]
struct OpenQuestions(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    all: BTreeMap<u32, BuildQuestion>,
    last: u32,
    is_closed: bool,
}

impl OpenQuestions {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a question, and returns its message. None if no answer can come.
    fn add(&self, question: BuildQuestion) -> Option<v1::BuildQuestion> {
        let mut waiting = self.lock();
        if waiting.is_closed {
            return None;
        }
        waiting.last += 1;
        let number = waiting.last;
        let about = match &question {
            BuildQuestion::Secret(id, _) => About::Secret(id.clone()),
            BuildQuestion::Login(registry, _) => About::Registry(registry.clone()),
            BuildQuestion::SshAgent(id, _) => About::SshAgent(id.clone()),
        };
        waiting.all.insert(number, question);
        Some(v1::BuildQuestion { number, about: Some(about) })
    }

    fn answer(&self, answer: v1::BuildAnswer) {
        let question = self.lock().all.remove(&answer.number);
        let failed = (!answer.error.is_empty()).then_some(answer.error);
        // An error means that the build no longer waits.
        match question {
            Some(BuildQuestion::Secret(_, to)) => {
                drop(to.send(failed.map_or(Ok(answer.secret.map(Secret)), Err)));
            }
            Some(BuildQuestion::Login(_, to)) => {
                drop(to.send(failed.map_or(Ok(answer.login.map(login)), Err)));
            }
            Some(BuildQuestion::SshAgent(_, to)) => {
                let socket = (!answer.ssh_agent.is_empty()).then(|| answer.ssh_agent.into());
                drop(to.send(failed.map_or(Ok(socket), Err)));
            }
            None => {}
        }
    }

    /// Drops all questions, which fail, as do later ones.
    fn close(&self) {
        let mut waiting = self.lock();
        waiting.is_closed = true;
        waiting.all.clear();
    }
}

fn build_in(header: v1::BuildHeader, client: Option<BuildClient>) -> Result<Build, Status> {
    let (no_network, host_network) = match header.network.as_str() {
        "none" => (true, HostNetwork::Refused),
        "host" => (false, HostNetwork::Used),
        "" | "default" if header.allows_host_network => (false, HostNetwork::Allowed),
        _ => (false, HostNetwork::Refused),
    };
    let network = match header.network.as_str() {
        "" | "default" | "none" | "host" => None,
        other => Some(other.parse::<NetworkId>().ok().filter(|id| is_of_node(*id)).ok_or_else(|| {
            Status::invalid_argument(format!(
                "invalid build network {other}: use default, host, none or a network on this node"
            ))
        })?),
    };
    let step_settings = header.step_settings.map(StandaloneSettings::try_from).transpose();
    let step_settings =
        step_settings.map_err(|e| Status::invalid_argument(e.to_string()))?.unwrap_or_default();
    step_settings.check(header.memory_bytes).map_err(Status::invalid_argument)?;
    if !is_cgroup_parent(&step_settings.isolation.cgroup_parent) {
        return Err(Status::invalid_argument("--cgroup-parent must not contain . or .."));
    }
    Ok(Build {
        dockerfile: header.dockerfile,
        file: header.file,
        tags: header.tags,
        args: header.args.into_iter().collect(),
        target: header.target,
        no_cache: header.no_cache,
        pull: header.pull,
        host_userns: header.host_userns,
        needs_user_namespace: header.confined,
        platform: header.platform,
        no_network,
        host_network,
        network,
        lists_settings: header.lists_settings,
        user_namespaces: false,
        comment: header.comment,
        labels: header.labels.into_iter().collect(),
        secrets: header.secrets.into_iter().map(|(id, bytes)| (id, Secret(bytes))).collect(),
        logins: header.logins.into_iter().map(|(registry, auth)| (registry, login(auth))).collect(),
        client,
        context_key: header.context_key,
        context_folder: header.context_folder,
        context_url: header.context_url,
        contexts: header.contexts,
        hosts: header.hosts,
        sends_files: header.sends_files,
        keep_owners: header.keep_owners,
        ulimits: header.ulimits.into_iter().map(ulimit).collect(),
        shm_bytes: header.shm_bytes,
        memory_bytes: header.memory_bytes,
        nano_cpus: header.nano_cpus,
        step_settings,
        report: header.report,
        cache_from: header.cache_from,
        inline_cache: header.inline_cache,
    })
}

fn ulimit(limit: v1::Ulimit) -> Ulimit {
    Ulimit { name: limit.name, soft: limit.soft, hard: limit.hard }
}

fn event_out(event: BuildEvent) -> v1::BuildImageResponse {
    let is_stderr = matches!(event.kind, BuildEventKind::ErrorOutput(_));
    let message = match event.kind {
        BuildEventKind::Step(text) => Output::Step(v1::BuildStep { text }),
        BuildEventKind::Output(bytes) | BuildEventKind::ErrorOutput(bytes) => Output::Output(bytes),
        BuildEventKind::Exited { args, code } => Output::Exit(v1::BuildExit { args, code }),
        BuildEventKind::StepDone { cached, duration_ms } => {
            Output::StepDone(v1::BuildStepDone { cached, duration_ms })
        }
        BuildEventKind::StepFailed(why) => Output::StepError(why),
        BuildEventKind::Warning(text) => Output::Warning(text),
        BuildEventKind::FailedAt(line) => Output::FailedLine(line),
        BuildEventKind::ContextFiles(files, last) => {
            Output::ContextFiles(v1::BuildContextFiles { files, last })
        }
        BuildEventKind::Done(id) => Output::ImageId(id),
        BuildEventKind::Files(bytes) => Output::FileChunk(bytes),
        BuildEventKind::Report(json) => Output::Report(json),
    };
    v1::BuildImageResponse { number: event.step, is_stderr, message: Some(message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn questions_get_their_answers_until_the_client_is_gone() {
        let (client, mut questions) = BuildClient::channel();
        let open = OpenQuestions::default();
        let answered = async {
            let question = open.add(questions.recv().await.unwrap()).unwrap();
            assert_eq!(question.about, Some(About::Secret("key".into())));
            let secret = Some(Bytes::from_static(b"x"));
            open.answer(v1::BuildAnswer { number: question.number, secret, ..Default::default() });
            let question = open.add(questions.recv().await.unwrap()).unwrap();
            let error = "the file is gone".to_owned();
            open.answer(v1::BuildAnswer { number: question.number, error, ..Default::default() });
            open.add(questions.recv().await.unwrap()).unwrap();
            open.close();
            assert_eq!(open.add(questions.recv().await.unwrap()), None);
        };
        let asked = async {
            assert_eq!(client.secret("key").await, Ok(Some(Secret(Bytes::from_static(b"x")))));
            assert_eq!(client.secret("other").await, Err("the file is gone".into()));
            assert!(client.login("registry:5000").await.unwrap_err().contains("disconnected"));
            assert!(client.login("registry:5000").await.unwrap_err().contains("disconnected"));
        };
        tokio::join!(answered, asked);
    }
}
