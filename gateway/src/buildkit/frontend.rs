//! Builds a Dockerfile of a client: fetches it and the context from the client's session, and passes on what the node
//! reports and requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use proto::pb;
use swarm_proto::v1;
use swarm_types::time::Timestamp;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::build_image_request::Message as Input;
use v1::build_image_response::Message as Event;
use v1::build_question::About;

use super::archive::Archive;
use super::build::{Build, Builds, Built};
use super::context::{self, Kept, ToNode};
use super::options::{Options, Refused};
use super::plan::Plan;
use super::progress::Steps;
use super::session::ClientSession;
use super::ssh::Agents;
use super::{failure, proto};
use crate::daemon::Daemon;

/// Step that loads the Dockerfile. Warnings belong to it.
const DOCKERFILE: &str = "dockerfile";
/// Step of the node that loads the context.
const CONTEXT: &str = "1";
/// Line below that step with the number of bytes that came from the client, and the time between two updates.
const TRANSFER: &str = "transferring context:";
const TICK: Duration = Duration::from_millis(500);
/// User name in the login that marks the password as an identity token.
const IDENTITY: &str = "<token>";

/// One build of a Dockerfile.
pub(super) struct Frontend<'a> {
    pub(super) daemon: &'a Daemon,
    pub(super) builds: &'a Builds,
    pub(super) build: &'a Build,
    /// Archive of the context in the body of an HTTP request, until it is sent to the node.
    pub(super) body: Mutex<Option<BoxStream<'static, Bytes>>>,
}

impl Frontend<'_> {
    /// Builds the image. Dropping the future stops the build on the node.
    pub(super) async fn run(
        &self,
        attributes: &BTreeMap<String, String>,
        inputs: &BTreeMap<String, pb::Definition>,
    ) -> Result<Built, Status> {
        let options = Options::read(attributes).map_err(|refused| match refused {
            Refused::Report(name) => failure::no_report(&name),
            Refused::Other(why) => Status::invalid_argument(why),
        })?;
        let session = self.daemon.build_sessions.find(&self.build.session).await?;
        self.run_with(options, inputs, &session).await
    }

    /// Builds the image with options that are read already.
    pub(super) async fn run_with(
        &self,
        options: Options,
        inputs: &BTreeMap<String, pb::Definition>,
        session: &Arc<ClientSession>,
    ) -> Result<Built, Status> {
        let mut steps = Steps::new(&self.build.id);
        let done = self.build_with(options, inputs, session, &mut steps).await;
        if let Err(e) = &done {
            self.build.log.send(steps.end_all(e.message(), self.daemon.now())).await;
        }
        done
    }

    async fn build_with(
        &self,
        options: Options,
        inputs: &BTreeMap<String, pb::Definition>,
        session: &Arc<ClientSession>,
        steps: &mut Steps,
    ) -> Result<Built, Status> {
        let name = format!("[internal] load build definition from {}", options.file);
        self.build.log.send(steps.begin(DOCKERFILE, &name, self.daemon.now())).await;
        let ignored = options.ignored.clone();
        let plan = Box::pin(self.plan(options, inputs, session)).await?;
        self.build.log.send(steps.end(DOCKERFILE, false, "", self.daemon.now())).await;
        for option in ignored {
            let warning = format!("{option} has no effect on this builder");
            let warning = v1::BuildImageResponse {
                number: 0,
                message: Some(Event::Warning(warning)),
                ..Default::default()
            };
            if let Some(message) = steps.event(&warning, &plan.file, self.daemon.now()) {
                self.build.log.send(message).await;
            }
        }
        Box::pin(self.run_on_node(plan, session, steps)).await
    }

    async fn run_on_node(
        &self,
        plan: Plan,
        session: &Arc<ClientSession>,
        steps: &mut Steps,
    ) -> Result<Built, Status> {
        let (requests, receiver) = mpsc::channel(8);
        let node = ToNode::new(requests);
        node.send(Input::Header(plan.header.clone())).await?;
        let mut events =
            self.daemon.own_streams().build_image(ReceiverStream::new(receiver)).await?.into_inner();
        let (list, listed) = oneshot::channel();
        let feeder = async {
            let has_kept = !plan.header.context_key.is_empty();
            let kept = if has_kept { listed.await.unwrap_or_default() } else { Kept::default() };
            self.send_context(&plan, session, &kept, &node).await
        };
        tokio::pin!(feeder);
        let mut agents = Agents::default();
        let (mut is_feeding, mut reported) = (true, Reported { list: Some(list), ..Reported::default() });
        let began = self.daemon.now();
        let mut ticks = tokio::time::interval(TICK);
        loop {
            let event = tokio::select! {
                fed = &mut feeder, if is_feeding => {
                    is_feeding = false;
                    match fed {
                        Ok(()) => self.show_transfer(steps, &node, began, true).await,
                        // The node ends a build that has failed, and reports the reason.
                        Err(_) if node.is_closed() => {}
                        Err(e) => return Err(e),
                    }
                    continue;
                }
                _ = ticks.tick(), if is_feeding => {
                    self.show_transfer(steps, &node, began, false).await;
                    continue;
                }
                event = events.message() => event,
            };
            let event = match event {
                Ok(Some(event)) => event,
                Ok(None) => {
                    return Err(Status::unavailable("the node stopped before the image was complete"));
                }
                Err(e) => return Err(reported.failure(&e, &plan.file)),
            };
            if let Some(message) = steps.event(&event, &plan.file, self.daemon.now()) {
                self.build.log.send(message).await;
            }
            match event.message {
                Some(Event::Question(question)) => {
                    // If the node has ended the build, the next event has the reason.
                    drop(node.send(Input::Answer(answer(question, session, &mut agents).await)).await);
                }
                Some(Event::ImageId(image)) => {
                    return self.built(image, plan.header.sends_files.then_some(events)).await;
                }
                Some(Event::Report(report)) => {
                    return Ok(Built { image: String::new(), config: Vec::new(), report, files: None });
                }
                Some(other) => reported.add(other),
                None => {}
            }
        }
    }

    /// Reports how much of the context has come from the client.
    async fn show_transfer(&self, steps: &Steps, node: &ToNode, began: Timestamp, is_complete: bool) {
        let (bytes, now) = (node.received(), self.daemon.now());
        let line = match is_complete {
            true => steps.note(CONTEXT, TRANSFER, bytes, began, now),
            false => steps.open_note(CONTEXT, TRANSFER, bytes, began, now),
        };
        self.build.log.send(line).await;
    }

    async fn built(
        &self,
        image: String,
        files: Option<Streaming<v1::BuildImageResponse>>,
    ) -> Result<Built, Status> {
        let found = self.daemon.own_node().get_image(v1::GetImageRequest { image }).await?.into_inner();
        let image = found.image.map(|image| image.id).unwrap_or_default();
        Ok(Built { image, config: found.config.to_vec(), report: String::new(), files })
    }

    /// Sends all folders.
    async fn send_context(
        &self,
        plan: &Plan,
        own: &Arc<ClientSession>,
        kept: &Kept,
        node: &ToNode,
    ) -> Result<(), Status> {
        let body = self.body.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(body) = body {
            return context::send_body(body, node).await;
        }
        if let Some(id) = &plan.upload {
            return context::send_upload(own, id, node).await;
        }
        let mut archive = Archive::default();
        for part in &plan.parts {
            let session = self.session_of(&part.place, own).await?;
            let folder = context::open(&session, &part.place.folder, part.exclude.clone()).await?;
            context::send_folder(folder, &part.name, kept, &mut archive, node).await?;
        }
        context::end(archive, node).await
    }
}

/// Reports of the node that are needed later.
#[derive(Default)]
struct Reported {
    /// Receives the list of files that the node has kept, when it is complete.
    list: Option<oneshot::Sender<Kept>>,
    kept: Kept,
    /// Reason of the first step that has failed, and the line of the Dockerfile.
    why: Option<String>,
    line: Option<u32>,
}

impl Reported {
    fn add(&mut self, event: Event) {
        match event {
            Event::ContextFiles(v1::BuildContextFiles { files, last }) => {
                self.kept.extend(files.into_iter().map(|file| (file.path.clone(), file)));
                if let Some(list) = self.list.take_if(|_| last) {
                    drop(list.send(std::mem::take(&mut self.kept))); // fails only if the context has failed
                }
            }
            Event::StepError(why) => self.why = self.why.take().or(Some(why)),
            Event::FailedLine(line) => self.line = Some(line),
            _ => {}
        }
    }

    /// Returns the error of the build for the client.
    fn failure(self, error: &Status, file: &pb::SourceInfo) -> Status {
        let why = self.why.unwrap_or_else(|| error.message().to_owned());
        match self.line {
            Some(line) if !file.data.is_empty() => failure::at_line(&why, file, line),
            _ => Status::unknown(why),
        }
    }
}

/// Answers a question of the build with what the client's session offers.
async fn answer(
    question: v1::BuildQuestion,
    session: &ClientSession,
    agents: &mut Agents,
) -> v1::BuildAnswer {
    let mut answer = v1::BuildAnswer { number: question.number, ..v1::BuildAnswer::default() };
    let failed = match question.about {
        Some(About::Secret(id)) => match session.secret(&id).await {
            Ok(secret) => {
                answer.secret = secret.map(Bytes::from);
                None
            }
            Err(e) => Some(format!("read the secret {id}: {}", e.message())),
        },
        Some(About::Registry(host)) => match session.login(&host).await {
            Ok(login) => {
                answer.login = login.map(|(username, password)| {
                    let username = if username.is_empty() { IDENTITY.to_owned() } else { username };
                    v1::RegistryAuth { username, password }
                });
                None
            }
            Err(e) => Some(format!("read the credentials for {host}: {}", e.message())),
        },
        Some(About::SshAgent(id)) => match agents.open(session, &id).await {
            Ok(socket) => {
                answer.ssh_agent = socket.map(|path| path.display().to_string()).unwrap_or_default();
                None
            }
            Err(e) => Some(format!("open the SSH agent {id}: {}", e.message())),
        },
        None => Some("the client does not support this request".to_owned()),
    };
    answer.error = failed.unwrap_or_default();
    answer
}
