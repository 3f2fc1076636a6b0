//! [`Ending`]: the end of a message, withheld until its sender may send it.

use tokio::sync::oneshot;

/// The end of a message on its way to a receiver.
pub(super) struct Ending {
    reached: oneshot::Sender<()>,
    allowed: oneshot::Receiver<()>,
}

impl Ending {
    /// Returns the end of a message; a receiver that resolves when only the end is left; and a sender that allows it.
    pub(super) fn new() -> (Ending, oneshot::Receiver<()>, oneshot::Sender<()>) {
        let ((reached, is_reached), (allow, allowed)) = (oneshot::channel(), oneshot::channel());
        (Ending { reached, allowed }, is_reached, allow)
    }

    /// Called when the receiver has everything but the end; returns when that may follow.
    pub(super) async fn allowed(self) -> Result<(), String> {
        // Fails if the sender does not wait any more; then the next line fails too.
        let _gone = self.reached.send(());
        self.allowed.await.map_err(|_| "the message was not marked as sent".to_owned())
    }
}
