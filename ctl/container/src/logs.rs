//! Reads the logs of tasks through a manager, without gaps or duplicates when the stream breaks.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::retry::{Follower, Next};
use swarm_ctl_base::system;
use swarm_proto::v1::LogsRequest;
use swarm_proto::v1::logs_message::Message;
use swarm_types::task::log_cursor::LogCursor;

/// The lines that a request selects.
pub struct Lines<'a> {
    client: &'a Client,
    request: LogsRequest,
    follower: Follower<swarm_proto::v1::LogsMessage>,
    cursor: LogCursor,
    began_ms: u64,
}

impl<'a> Lines<'a> {
    pub fn new(client: &'a Client, request: LogsRequest) -> Lines<'a> {
        let began_ms = system::now().0;
        Lines { client, request, follower: Follower::new(), cursor: LogCursor::default(), began_ms }
    }

    /// Returns the next line or warning, or `None` at the end of the logs.
    pub async fn next(&mut self) -> Outcome<Option<Message>> {
        loop {
            let (client, request) = (self.client, &self.request);
            let next =
                self.follower.next(|| async move { client.control().logs(request.clone()).await }).await?;
            match next {
                Next::Message(message) => match message.message {
                    Some(Message::Line(line)) if !self.cursor.is_new(&line.task_id, line.at_ns) => {}
                    Some(message) => return Ok(Some(message)),
                    None => {}
                },
                Next::End => return Ok(None),
                Next::Broken => self.resume(),
            }
        }
    }

    /// Lets the next stream begin at the last line that was read.
    fn resume(&mut self) {
        self.cursor.restart();
        let Some(options) = &mut self.request.options else { return };
        let only_new = options.tail == 0;
        if let Some(since_ms) = self.cursor.since_ms().or(only_new.then_some(self.began_ms)) {
            (options.since_ms, options.tail) = (since_ms, -1);
        }
    }
}
