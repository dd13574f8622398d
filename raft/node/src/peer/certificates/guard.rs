//! A stream that fails once its peer's certificate is revoked or has expired.
//!
//! TLS checks a certificate at the handshake alone. The stream is the one thing that requests,
//! watches, upgraded connections and tunnels all share, so it is what ends them. A task for each
//! connection sleeps until revocations change; a read or a write costs one atomic load.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use futures::{Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::AbortHandle;

use super::certificate::now_us;

/// The time between refusing new requests and ending the stream, so that an administrator who
/// revokes their own certificate gets the answer.
const GRACE: Duration = Duration::from_millis(200);

/// The longest sleep towards an expiry. Timers do not follow a wall clock that is set, or a machine
/// that is suspended.
const SLEEP_MAX: Duration = Duration::from_secs(3600);

/// Whether the certificate of a connection is still valid. Clones share it.
#[derive(Clone, Debug)]
pub struct Validity(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    expires_us: i64,
    is_revoked: AtomicBool,
    is_cut: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Validity {
    /// Whether the certificate is neither revoked nor expired. Check this for each request.
    pub fn is_valid(&self) -> bool {
        !self.0.is_revoked.load(Ordering::Acquire) && now_us() < self.0.expires_us
    }
}

/// A stream that ends when its peer's certificate, if it has one, becomes invalid.
pub struct Guarded<S> {
    stream: S,
    guard: Option<(Arc<Shared>, AbortHandle)>,
}

impl<S> Guarded<S> {
    /// A stream whose peer has no certificate.
    pub fn anonymous(stream: S) -> Self {
        Self { stream, guard: None }
    }

    /// Guards a stream. `is_revoked` is the present state of the certificate, and `changes` gives
    /// later ones.
    ///
    /// A stream whose certificate is revoked from the beginning stays open, so that its peer can be
    /// told why it is refused.
    pub fn new(
        stream: S,
        not_after_s: i64,
        is_revoked: bool,
        changes: impl Stream<Item = bool> + Send + 'static,
    ) -> (Self, Validity) {
        let expires_us = not_after_s.saturating_add(1).saturating_mul(1_000_000);
        let shared =
            Arc::new(Shared { expires_us, is_revoked: is_revoked.into(), ..Shared::default() });
        let task = tokio::spawn(cut_when_invalid(shared.clone(), changes)).abort_handle();
        (Self { stream, guard: Some((shared.clone(), task)) }, Validity(shared))
    }
}

impl<S> Drop for Guarded<S> {
    fn drop(&mut self) {
        if let Some((_, task)) = &self.guard {
            task.abort();
        }
    }
}

async fn cut_when_invalid(shared: Arc<Shared>, changes: impl Stream<Item = bool>) {
    let revoked = async {
        let mut changes = pin!(changes);
        while let Some(is_revoked) = changes.next().await {
            let was_revoked = shared.is_revoked.swap(is_revoked, Ordering::AcqRel);
            if is_revoked && !was_revoked {
                return;
            }
        }
        std::future::pending().await
    };
    let expired = async {
        while let Ok(left_us @ 1..) = u64::try_from(shared.expires_us.saturating_sub(now_us())) {
            tokio::time::sleep(Duration::from_micros(left_us).min(SLEEP_MAX)).await;
        }
    };
    tokio::select! {
        () = revoked => {}
        () = expired => {}
    }

    tokio::time::sleep(GRACE).await;
    shared.is_cut.store(true, Ordering::Release);
    shared.reader.wake();
    shared.writer.wake();
}

impl<S: Unpin> Guarded<S> {
    fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        waker: fn(&Shared) -> &AtomicWaker,
        operation: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let Some((shared, _)) = &self.guard else {
            return operation(Pin::new(&mut self.stream), context);
        };
        if !shared.is_cut.load(Ordering::Acquire) {
            let polled = operation(Pin::new(&mut self.stream), context);
            if polled.is_ready() {
                return polled;
            }

            waker(shared).register(context.waker());
            // The stream may have been cut before the waker was registered.
            if !shared.is_cut.load(Ordering::Acquire) {
                return Poll::Pending;
            }
        }
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::ConnectionAborted,
            "the certificate is revoked or has expired",
        )))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Guarded<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().poll(
            context,
            |shared| &shared.reader,
            |stream, context| stream.poll_read(context, buffer),
        )
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Guarded<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll(
            context,
            |shared| &shared.writer,
            |stream, context| stream.poll_write(context, bytes),
        )
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write = |stream: Pin<&mut S>, context: &mut Context<'_>| {
            stream.poll_write_vectored(context, parts)
        };
        self.get_mut().poll(context, |shared| &shared.writer, write)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(context, |shared| &shared.writer, S::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(context, |shared| &shared.writer, S::poll_shutdown)
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::sync::mpsc;
    use tokio::time::timeout;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_revocation_ends_reads_and_writes_that_wait() {
        let ((near, _far), (change, changes)) = (duplex(1), mpsc::unbounded_channel());
        let (stream, validity) =
            Guarded::new(near, i64::MAX, true, UnboundedReceiverStream::new(changes));
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut reading = tokio::spawn(async move { reader.read_u8().await });
        let writing = tokio::spawn(async move { writer.write_all(b"more than fits").await });
        for is_revoked in [true, false] {
            change.send(is_revoked).expect("a guard");
            assert!(timeout(GRACE * 2, &mut reading).await.is_err(), "it stays open");
            assert_eq!(validity.is_valid(), !is_revoked);
        }
        change.send(true).expect("a guard");
        assert_eq!(
            reading.await.expect("no panic").expect_err("cut").kind(),
            io::ErrorKind::ConnectionAborted
        );
        assert!(writing.await.expect("no panic").is_err() && !validity.is_valid());
    }

    #[tokio::test]
    async fn an_expiry_ends_the_stream_and_not_earlier() {
        let ((near, _far), not_after_s) = (duplex(1), now_us() / 1_000_000);
        let (mut stream, validity) = Guarded::new(near, not_after_s, false, stream::empty());
        assert!(stream.read_u8().await.is_err() && !validity.is_valid());
        assert!(now_us() / 1_000_000 > not_after_s);
    }
}
