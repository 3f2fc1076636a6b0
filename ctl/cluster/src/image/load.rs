//! `swarmctl image load`: copies the images of an archive to the nodes.

use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::StreamExt;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_container::image_archive;
use swarm_ctl_container::image_node::Nodes;
use swarm_proto::v1::load_image_request::Message;
use swarm_proto::v1::{LoadImageHeader, LoadImageRequest};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::io::ReaderStream;

use super::report;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: docker save demo:1 | swarmctl image load")]
pub struct Args {
    /// Archive file [default: standard input]
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Print only the result
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    nodes: Nodes,
}

/// Interval between progress messages of a long transfer.
const NEWS: Duration = Duration::from_secs(5);

/// Number of bytes sent to the manager.
#[derive(Default)]
struct Sent {
    quiet: bool,
    bytes: u64,
    told: Option<Instant>,
}

impl Sent {
    fn count(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        let told = *self.told.get_or_insert_with(Instant::now);
        if !self.quiet && told.elapsed() >= NEWS {
            output::note(&format!("sent {} to the manager", human::size(self.bytes)));
            self.told = Some(Instant::now());
        }
    }
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let nodes = args.nodes.references(client).await?;
    let (name, mut reader): (String, Box<dyn AsyncRead + Send + Unpin>) = match &args.input {
        Some(path) => {
            let file = tokio::fs::File::open(path).await;
            let file = file.map_err(|e| Failure::io(format!("open {}", path.display()), &e))?;
            (path.display().to_string(), Box::new(file))
        }
        None => {
            let own = std::io::stdin().as_fd().try_clone_to_owned();
            let own = own.map_err(|e| Failure::io("read standard input", &e))?;
            ("standard input".into(), Box::new(tokio::fs::File::from_std(own.into())))
        }
    };
    let mut start = Vec::new();
    let read = (&mut reader).take(image_archive::START as u64).read_to_end(&mut start).await;
    read.map_err(|e| Failure::io(format!("read {name}"), &e))?;
    if let Some(why) = image_archive::refuse(&name, &start) {
        return Err(Failure::Refused(why));
    }
    let reader = std::io::Cursor::new(start).chain(reader);
    let broken = Arc::new(Mutex::new(None));
    let mut sent = Sent { quiet: args.quiet, ..Sent::default() };
    let header = LoadImageRequest {
        message: Some(Message::Header(LoadImageHeader { nodes, ..LoadImageHeader::default() })),
    };
    let chunks = ReaderStream::with_capacity(reader, swarm_proto::CHUNK_BYTES).scan(
        Arc::clone(&broken),
        move |broken, chunk| {
            // A request stream cannot contain errors. It ends here, and the error is returned after the call.
            if let Ok(bytes) = &chunk {
                sent.count(bytes.len());
            }
            let chunk = chunk.map_err(|e| *broken.lock().unwrap_or_else(PoisonError::into_inner) = Some(e));
            std::future::ready(
                chunk.ok().map(|bytes| LoadImageRequest { message: Some(Message::Chunk(bytes)) }),
            )
        },
    );
    let request = futures::stream::iter([header]).chain(chunks);
    let answer = client.control().load_image(request).await;
    if let Some(e) = broken.lock().unwrap_or_else(PoisonError::into_inner).take() {
        return Err(Failure::io(format!("read {name}"), &e));
    }
    report::follow(answer?.into_inner(), "Loaded image", args.quiet).await?;
    match broken.lock().unwrap_or_else(PoisonError::into_inner).take() {
        Some(e) => Err(Failure::io(format!("read {name}"), &e)),
        None => Ok(()),
    }
}
