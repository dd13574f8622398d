//! Bursts: requests that are ready at the same time reach Raft's thread in one message.
//!
//! Woken by the first request of a burst, Raft's thread would begin a round for that one alone.
//! So a caller first lets the other ready tasks of its runtime run. Even without such tasks that
//! wakes another thread of the runtime, so callers that keep coming alone do it only now and then.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;

/// After this many bursts of one item in a row, only one in this many callers waits for others.
const ALONE_TIMES: usize = 32;

/// The sending end of a channel of bursts.
pub(crate) struct BurstSender<T> {
    gathered: Arc<Mutex<Gathered<T>>>,
    bursts: mpsc::UnboundedSender<Vec<T>>,
}

struct Gathered<T> {
    items: Vec<T>,
    /// How many bursts in a row had one item.
    alone: usize,
}

/// A channel whose messages are bursts.
pub(crate) fn channel<T>() -> (BurstSender<T>, mpsc::UnboundedReceiver<Vec<T>>) {
    let (bursts, receiver) = mpsc::unbounded_channel();
    let gathered = Arc::new(Mutex::new(Gathered { items: Vec::new(), alone: 0 }));
    (BurstSender { gathered, bursts }, receiver)
}

impl<T> BurstSender<T> {
    /// Sends an item; false when the receiver is gone. The item of a caller that is cancelled
    /// leaves with the next burst.
    pub(crate) async fn send(&self, item: T) -> bool {
        let alone = {
            let mut gathered = self.gathered.lock();
            gathered.items.push(item);
            gathered.alone
        };
        if alone < ALONE_TIMES || alone.is_multiple_of(ALONE_TIMES) {
            tokio::task::yield_now().await;
        }

        let burst = {
            let mut gathered = self.gathered.lock();
            gathered.alone =
                if gathered.items.len() == 1 { gathered.alone.wrapping_add(1) } else { 0 };
            std::mem::take(&mut gathered.items)
        };
        if burst.is_empty() {
            // Another caller has sent the item.
            return !self.bursts.is_closed();
        }
        self.bursts.send(burst).is_ok()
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

    #[tokio::test]
    async fn callers_that_come_alone_stop_waiting_until_there_are_several_again() {
        let (sender, mut bursts) = channel();
        for _ in 0..2 * ALONE_TIMES - 1 {
            assert!(sender.send(0).await && bursts.try_recv().is_ok());
        }
        assert_eq!(sender.send(1).now_or_never(), Some(true));
        tokio::join!(sender.send(2), sender.send(3));
        tokio::join!(sender.send(4), sender.send(5));
        let sent: Vec<_> = std::iter::from_fn(|| bursts.try_recv().ok()).collect();
        assert_eq!(sent, [vec![1], vec![2, 3], vec![4, 5]]);
    }
}
