//! A stream for tests, which gives its bytes in pieces as a network does.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};

/// Gives at most `step` bytes at a time.
pub(super) struct ChunkedReader {
    bytes: Vec<u8>,
    read: usize,
    step: usize,
}

impl ChunkedReader {
    pub(super) fn new(bytes: Vec<u8>, step: usize) -> Self {
        Self { bytes, read: 0, step }
    }
}

impl AsyncRead for ChunkedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let left = &self.bytes[self.read..];
        let now = self.step.min(left.len()).min(buffer.remaining());
        buffer.put_slice(&left[..now]);
        self.read += now;
        Poll::Ready(Ok(()))
    }
}
