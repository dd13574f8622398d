//! Bursts: requests that are ready at the same time reach Raft's thread in one message.
//!
//! Raft's thread has priority. Woken by the first request of a burst, it would take the processor, and begin a round for that
//! one alone. So a caller first lets the other ready tasks of its runtime run. Without such tasks nothing waits.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The sending end of a channel of bursts.
pub(crate) struct BurstSender<T> {
    gathered: Arc<Mutex<Vec<T>>>,
    bursts: mpsc::UnboundedSender<Vec<T>>,
}

/// A channel whose messages are bursts.
pub(crate) fn channel<T>() -> (BurstSender<T>, mpsc::UnboundedReceiver<Vec<T>>) {
    let (bursts, receiver) = mpsc::unbounded_channel();
    (BurstSender { gathered: Arc::default(), bursts }, receiver)
}

impl<T> BurstSender<T> {
    /// Sends an item; false when the receiver is gone. The item of a caller that is cancelled leaves with the next burst.
    pub(crate) async fn send(&self, item: T) -> bool {
        self.gathered.lock().push(item);
        tokio::task::yield_now().await;
        let burst = std::mem::take(&mut *self.gathered.lock());
        if burst.is_empty() { !self.bursts.is_closed() } else { self.bursts.send(burst).is_ok() }
    }
}

impl<T> Clone for BurstSender<T> {
    fn clone(&self) -> Self {
        Self { gathered: self.gathered.clone(), bursts: self.bursts.clone() }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn callers_that_are_ready_together_share_a_message() {
        let (sender, mut bursts) = channel();
        assert_eq!(sender.send(1).now_or_never(), None);
        assert_eq!(tokio::join!(sender.send(2), sender.send(3)), (true, true));
        assert_eq!(bursts.try_recv(), Ok(vec![1, 2, 3]));
        assert!(bursts.is_empty());
        drop(bursts);
        assert!(!sender.send(4).await);
    }
}
