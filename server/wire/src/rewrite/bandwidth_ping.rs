//! Rations the pings by which Go's gRPC clients measure bandwidth.
//!
//! Such a client sends a ping and a window update with each response that arrives while no ping is unanswered. Between small
//! calls that doubles the packets and wake-ups of both sides, and measures nothing. So a ping that closely follows another
//! reaches hyper later. Pings beside bulk data pass at once, for the client grows its windows by them; so do all other pings.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use super::http2_frame::{CONTINUATION, END_HEADERS, FrameHeader, HEADER_BYTES, HEADERS, PREFACE};

/// The whole frame. grpc-go knows the answer by its payload.
const PING: &[u8] = &[0, 0, 8, 6, 0, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];

/// One ping passes in this time.
const INTERVAL: Duration = Duration::from_millis(500);
/// A ping also passes when so much was written since the last. The client's window begins at 64 KiB, and grows only when two
/// thirds of it arrive within one ping.
const BULK_BYTES: usize = 32 << 10;

/// A connection on which few of those pings arrive.
pub struct PingLimiter<S> {
    stream: S,
    position: FramePosition,
    ration: Ration,
    /// While a ping is held: the timer until it is due.
    held: Option<Pin<Box<Sleep>>>,
    /// What hyper has still to read of a ping that was held.
    released: &'static [u8],
}

/// When the next ping may pass.
struct Ration {
    due: Instant,
    written: usize,
}

impl Ration {
    /// Whether a ping may pass now. If so, it counts.
    fn take(&mut self) -> bool {
        let now = Instant::now();
        let may_pass = now >= self.due || self.written >= BULK_BYTES;
        if may_pass {
            *self = Self { due: now + INTERVAL, written: 0 };
        }
        may_pass
    }
}

/// Where the bytes that were read end.
#[derive(Default)]
struct FramePosition {
    /// Bytes left of a payload, or of the preface.
    left: usize,
    header: [u8; HEADER_BYTES],
    header_length: usize,
    is_in_header_block: bool,
}

impl FramePosition {
    /// Whether a ping may stand here.
    fn is_between_frames(&self) -> bool {
        self.left == 0 && self.header_length == 0 && !self.is_in_header_block
    }

    /// Moves to the end of the current header or payload, as far as `bytes` go. Returns how many it took.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        if self.left > 0 {
            let count = self.left.min(bytes.len());
            self.left -= count;
            return count;
        }
        let count = (HEADER_BYTES - self.header_length).min(bytes.len());
        self.header[self.header_length..][..count].copy_from_slice(&bytes[..count]);
        self.header_length += count;
        if let Some(FrameHeader { length, kind, flags }) = FrameHeader::read(&self.header[..self.header_length]) {
            (self.left, self.header_length) = (length, 0);
            self.is_in_header_block = matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS == 0;
        }
        count
    }
}

impl<S> PingLimiter<S> {
    /// A connection from its first byte on. Without `is_http2` everything passes.
    pub fn new(stream: S, is_http2: bool) -> Self {
        let position = FramePosition { left: if is_http2 { PREFACE.len() } else { usize::MAX }, ..Default::default() };
        Self { stream, position, ration: Ration { due: Instant::now(), written: 0 }, held: None, released: &[] }
    }

    /// Takes a ping that must wait out of the bytes that were read, and returns how many remain. One that came in two pieces passes.
    fn filter(&mut self, bytes: &mut [u8]) -> usize {
        let (mut at, mut end) = (0, bytes.len());
        while at < end {
            let is_ping = self.position.is_between_frames() && bytes[at..end].starts_with(PING);
            if is_ping && self.held.is_none() && !self.ration.take() {
                self.held = Some(Box::pin(sleep_until(self.ration.due)));
                bytes.copy_within(at + PING.len()..end, at);
                end -= PING.len();
            } else {
                at += self.position.advance(&bytes[at..end]);
            }
        }
        end
    }

    fn release_if_due(&mut self, context: &mut Context<'_>) {
        let Some(timer) = self.held.as_mut().filter(|_| self.position.is_between_frames()) else { return };
        if (self.ration.written >= BULK_BYTES || timer.as_mut().poll(context).is_ready()) && self.ration.take() {
            (self.held, self.released) = (None, PING);
        }
    }

    /// Counts written bytes. The task that writes also reads, so it is woken for a ping that has become due.
    fn count(&mut self, written: usize, context: &Context<'_>) -> usize {
        let was_bulk = self.ration.written >= BULK_BYTES;
        self.ration.written = self.ration.written.saturating_add(written);
        if self.held.is_some() && !was_bulk && self.ration.written >= BULK_BYTES {
            context.waker().wake_by_ref();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PingLimiter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            self.release_if_due(context);
            if !self.released.is_empty() {
                let (now, later) = self.released.split_at(self.released.len().min(buffer.remaining()));
                buffer.put_slice(now);
                self.released = later;
                return Poll::Ready(Ok(()));
            }
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let is_end = buffer.filled().len() == before;
            let kept = self.filter(&mut buffer.filled_mut()[before..]);
            buffer.set_filled(before + kept);
            if kept > 0 || is_end {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PingLimiter<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes).map_ok(|written| self.count(written, context))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes).map_ok(|written| self.count(written, context))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::super::chunked_reader::ChunkedReader;
    use super::super::http2_frame::frame;
    use super::*;

    async fn passed(sent: &[&[u8]], step: usize, is_http2: bool) -> Vec<u8> {
        let mut read = Vec::with_capacity(1000);
        let mut stream = PingLimiter::new(ChunkedReader::new([PREFACE, &sent.concat()].concat(), step), is_http2);
        stream.read_to_end(&mut read).await.expect("bytes");
        read.split_off(PREFACE.len())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_second_bandwidth_ping_between_frames_is_held() {
        let (data, keep_alive) = (&frame(0, 0, b"data")[..], &frame(6, 0, &[0; 8])[..]);
        let (begun, ended) = (&frame(HEADERS, 0, b"h")[..], &frame(CONTINUATION, END_HEADERS, b"h")[..]);
        let like_a_ping = &frame(0, 0, PING)[..];
        for (what, sent, expected) in [
            ("the second", &[PING, data, PING, data][..], &[PING, data, data][..]),
            ("one at a time", &[PING, PING, data, PING], &[PING, data, PING]),
            ("after a block of headers", &[PING, begun, ended, PING], &[PING, begun, ended]),
            ("within one, which hyper must refuse", &[PING, begun, PING], &[PING, begun, PING]),
            ("other pings", &[PING, keep_alive, keep_alive], &[PING, keep_alive, keep_alive]),
            ("a payload", &[PING, like_a_ping], &[PING, like_a_ping]),
        ] {
            assert_eq!(passed(sent, 1000, true).await, expected.concat(), "{what}");
            assert_eq!(passed(sent, 1000, false).await, sent.concat(), "{what}, without HTTP/2");
            for step in [1, 2, 7, 16] {
                assert_eq!(passed(sent, step, true).await, sent.concat(), "{what}, {step} at a time");
            }
        }
    }

    /// A client and its server, which holds a ping.
    async fn holding() -> (DuplexStream, PingLimiter<DuplexStream>) {
        let (mut client, server) = tokio::io::duplex(2 * BULK_BYTES);
        let mut server = PingLimiter::new(server, true);
        client.write_all(&[PREFACE, PING, PING].concat()).await.unwrap();
        assert_eq!(next(&mut server).await, [PREFACE, PING].concat());
        (client, server)
    }

    async fn next(server: &mut PingLimiter<DuplexStream>) -> Vec<u8> {
        let mut read = Vec::with_capacity(1000);
        server.read_buf(&mut read).await.unwrap();
        read
    }

    #[tokio::test(start_paused = true)]
    async fn a_held_ping_passes_when_it_is_due_and_no_frame_is_incomplete() {
        let begun = Instant::now();
        let (mut client, mut server) = holding().await;
        assert_eq!((next(&mut server).await, begun.elapsed()), (PING.to_vec(), INTERVAL));
        let data = frame(0, 0, b"data");
        client.write_all(&[PING, &data[..11]].concat()).await.unwrap();
        assert_eq!(next(&mut server).await, data[..11]);
        tokio::time::advance(INTERVAL).await;
        assert_eq!(next(&mut server).now_or_never(), None);
        client.write_all(&data[11..]).await.unwrap();
        assert_eq!([next(&mut server).await, next(&mut server).await], [&data[11..], PING]);
    }

    #[tokio::test(start_paused = true)]
    async fn pings_do_not_wait_beside_bulk_data() {
        let (mut client, mut server) = holding().await;
        server.write_all(&vec![0; BULK_BYTES - 1]).await.unwrap();
        assert_eq!(next(&mut server).now_or_never(), None);
        server.write_all(&[0]).await.unwrap();
        assert_eq!(next(&mut server).now_or_never(), Some(PING.to_vec()));
        server.write_all(&vec![0; BULK_BYTES]).await.unwrap();
        client.write_all(PING).await.unwrap();
        assert_eq!(next(&mut server).now_or_never(), Some(PING.to_vec()));
    }
}
