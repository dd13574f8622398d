//! The `:authority` rewrite: HTTP/2 requests that carry a URL or the path of a socket there, not host and port.
//!
//! etcd's client library before 3.5 dials one member (for its status, hash, snapshot, or to hand leadership over) by the
//! endpoint as it was written down, and sends that as `:authority`: `https://10.0.0.1:2379`. Servers in Go do not look at it;
//! hyper refuses the request as malformed (RFC 9113, 8.3.1). So the three characters behind the scheme are overwritten
//! before hyper sees them, by others that are as many and as long when compressed: the tables of header compression stay
//! the same on both sides.
//!
//! gRPC's clients send the path of a Unix socket, as it is or percent-encoded. Each `/` and `%` becomes `-` in the same way.
//!
//! Only the first request of a connection is looked at, unless that one had to be rewritten.

#![expect(clippy::unusual_byte_groupings, reason = "a group is a character")]

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::hpack;
use super::http2_frame::{FrameHeader, HEADER_BYTES, HEADERS, PADDED, PAYLOAD_BYTES_MAX, PREFACE, WITH_PRIORITY};

/// `:authority` in the static table of header compression (RFC 7541, appendix A).
const AUTHORITY: usize = 1;

/// `://`, and what stands in its place.
const MARK: &[u8] = b"://";
const PUT: &[u8] = b"z--";
/// The same as compressed characters (RFC 7541, appendix B): bits, and how many.
const MARK_BITS: (u64, usize) = (0b1011100_011000_011000, 19);
const PUT_BITS: u64 = 0b1111011_010110_010110;
const HTTP_BITS: (u64, usize) = (0b100111_01001_01001_101011, 22);
const HTTPS_BITS: (u64, usize) = (0b100111_01001_01001_101011_01000, 27);
/// `/` and `%` as compressed characters, and `-`.
const PATH_CODES: [u8; 2] = [0b011000, 0b010101];
const DASH_CODE: u8 = 0b010110;

/// A connection whose `:authority` headers hyper can read.
pub struct AuthorityRewriter<S> {
    stream: S,
    /// `None` once the rest of the connection needs no rewrite.
    rewrite: Option<Rewrite>,
}

impl<S> AuthorityRewriter<S> {
    /// A connection of which the `first` bytes have been read.
    pub fn new(stream: S, first: &[u8]) -> Self {
        let mut rewrite = Rewrite::default();
        rewrite.take_in(first);
        Self { stream, rewrite: Some(rewrite) }
    }
}

/// The bytes between the network and hyper.
#[derive(Default)]
struct Rewrite {
    /// Received, and not looked at.
    held: Vec<u8>,
    /// For hyper to read.
    passed: Vec<u8>,
    /// How much of `passed` hyper has read.
    read: usize,
    /// Bytes left of a frame that is passed on as it is.
    skip: usize,
    has_begun: bool,
    has_rewritten: bool,
    /// The rest is passed on as it is.
    is_done: bool,
}

impl Rewrite {
    fn take_in(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
        while !self.is_done && self.step() {}
        if self.is_done {
            self.pass(self.held.len());
        }
    }

    fn pass(&mut self, bytes: usize) {
        self.passed.extend(self.held.drain(..bytes));
    }

    /// Decides on the next frame; false when more of it has to come first.
    fn step(&mut self) -> bool {
        if !self.has_begun {
            let seen = self.held.len().min(PREFACE.len());
            self.is_done = self.held[..seen] != PREFACE[..seen];
            if self.is_done || seen < PREFACE.len() {
                return false;
            }
            self.has_begun = true;
            self.pass(PREFACE.len());
        }
        if self.skip > 0 {
            let now = self.skip.min(self.held.len());
            self.skip -= now;
            self.pass(now);
        }
        let Some(FrameHeader { length, kind, flags }) = FrameHeader::read(&self.held) else { return false };
        if kind != HEADERS {
            self.pass(HEADER_BYTES);
            self.skip = length;
            return true;
        }
        if length > PAYLOAD_BYTES_MAX {
            self.is_done = true;
            return false;
        }
        let Some(block) = self.held.get_mut(HEADER_BYTES..HEADER_BYTES + length) else { return false };
        self.has_rewritten |= rewrite(block, flags).is_some();
        self.is_done = !self.has_rewritten;
        self.pass(HEADER_BYTES + length);
        true
    }
}

/// Rewrites the authority in a block of headers; `None` when it is not there, or is host and port.
fn rewrite(block: &mut [u8], flags: u8) -> Option<()> {
    let mut at = usize::from(flags & PADDED != 0) + if flags & WITH_PRIORITY != 0 { 5 } else { 0 };
    loop {
        let field = hpack::field(block, at)?;
        at = field.place.end;
        if field.index == AUTHORITY || block.get(field.name.place)? == b":authority" {
            let value = block.get_mut(field.value.place)?;
            return if field.value.is_compressed {
                rewrite_compressed(value).or_else(|| rewrite_compressed_path(value))
            } else {
                rewrite_plain(value).or_else(|| rewrite_plain_path(value))
            };
        }
    }
}

fn rewrite_plain_path(value: &mut [u8]) -> Option<()> {
    value.iter_mut().filter(|byte| matches!(byte, b'/' | b'%')).fold(None, |_, byte| {
        *byte = b'-';
        Some(())
    })
}

/// Walks from code to code: the first bits of each tell its length. Those of more than 8 bits are not in paths.
fn rewrite_compressed_path(value: &mut [u8]) -> Option<()> {
    let (mut at, mut outcome) = (0, None);
    while let Some(first) = value.get(at / 8) {
        let (pair, shift) = (u16::from_be_bytes([*first, value.get(at / 8 + 1).copied().unwrap_or(0xff)]), at % 8);
        let [next, _] = (pair << shift).to_be_bytes();
        if PATH_CODES.contains(&(next >> 2)) {
            let rewritten = pair ^ (u16::from((next >> 2) ^ DASH_CODE) << (10 - shift));
            value[at / 8..].iter_mut().zip(rewritten.to_be_bytes()).for_each(|(byte, new)| *byte = new);
            outcome = Some(());
        }
        at += match next {
            ..0x50 => 5,
            0x50..0xb8 => 6,
            0xb8..0xf8 => 7,
            0xf8..0xfe => 8,
            0xfe.. => break,
        };
    }
    outcome
}

fn rewrite_plain(value: &mut [u8]) -> Option<()> {
    let starts_with = |scheme: &[u8]| value.strip_prefix(scheme).is_some_and(|rest| rest.starts_with(MARK));
    let scheme = if starts_with(b"http") { 4 } else { starts_with(b"https").then_some(5)? };
    value[scheme..scheme + PUT.len()].copy_from_slice(PUT);
    Some(())
}

fn rewrite_compressed(value: &mut [u8]) -> Option<()> {
    let mut first = [0; 8];
    let bytes = value.len().min(first.len());
    first[..bytes].copy_from_slice(&value[..bytes]);
    let mut bits = u64::from_be_bytes(first);
    let upto = |bits: u64, count: usize| bits >> (64 - count);
    let (mark, mark_length) = MARK_BITS;
    let is = |(scheme, length): &(u64, usize)| upto(bits, length + mark_length) == scheme << mark_length | mark;
    let (_, scheme_length) = [HTTP_BITS, HTTPS_BITS].into_iter().find(is)?;
    bits ^= (mark ^ PUT_BITS) << (64 - scheme_length - mark_length);
    value[..bytes].copy_from_slice(&bits.to_be_bytes()[..bytes]);
    Some(())
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityRewriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while let Some(rewrite) = &mut this.rewrite {
            let left = &rewrite.passed[rewrite.read..];
            if !left.is_empty() {
                let now = left.len().min(buffer.remaining());
                buffer.put_slice(&left[..now]);
                rewrite.read += now;
                return Poll::Ready(Ok(()));
            }
            if rewrite.is_done && rewrite.held.is_empty() {
                this.rewrite = None;
                break;
            }
            rewrite.passed.clear();
            rewrite.read = 0;
            let mut bytes = [0; 4 << 10];
            let mut came = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut this.stream).poll_read(context, &mut came))?;
            // At the end what is held is passed on as it is.
            rewrite.is_done |= came.filled().is_empty();
            rewrite.take_in(came.filled());
        }
        Pin::new(&mut this.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityRewriter<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes)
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
    use tokio::io::AsyncReadExt;

    use super::super::chunked_reader::ChunkedReader;
    use super::super::http2_frame::frame;
    use super::*;

    /// A request as grpc-go sends it, with this authority (compressed where the first bit of its length is set).
    fn request(authority: &[u8]) -> Vec<u8> {
        // POST, a path to be remembered, the authority, a name of its own.
        frame(HEADERS, 4, &[&[0x83, 0x86, 0x44, 2, b'/', b'x', 0x41], authority, &[0x40, 1, b'n', 1, b'v']].concat())
    }

    async fn check(what: &str, sent: &[Vec<u8>], expected: &[Vec<u8>]) {
        for step in [1, 2, 7, 1000] {
            let mut read = Vec::new();
            let mut stream = AuthorityRewriter::new(ChunkedReader::new(sent.concat(), step), &[]);
            stream.read_to_end(&mut read).await.expect("bytes");
            assert_eq!(read, expected.concat(), "{what}, {step} at a time");
        }
    }

    #[tokio::test]
    async fn a_url_is_rewritten_and_everything_else_stays() {
        let begin = [PREFACE.to_vec(), frame(4, 0, &[0; 6])].concat();
        let data = frame(0, 1, b"https://stays");
        let plain = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        let (url, rewritten) = (request(&plain("https://10.0.0.1:2379")), request(&plain("httpsz--10.0.0.1:2379")));
        let right = request(&plain("10.0.0.1:2379"));
        check("a URL", &[begin.clone(), url.clone(), data.clone()], &[begin.clone(), rewritten.clone(), data.clone()])
            .await;
        check("again", &[begin.clone(), url.clone(), url.clone()], &[begin.clone(), rewritten.clone(), rewritten])
            .await;
        let all = [begin.clone(), right, data, url];
        check("host and port first", &all, &all).await;
        let cut = [begin.clone(), request(&plain("https://10.0.0.1:2379"))[..20].to_vec()];
        check("a header that never ends", &cut, &cut).await;
        let other = [b"GET /health HTTP/1.1\r\nhost: https://h\r\n\r\n".to_vec()];
        check("HTTP/1.1", &other, &other).await;
        let short = [b"PRI * HT".to_vec()];
        check("half a preface", &short, &short).await;
        // http://a and httpz--a, compressed.
        let bits = |mark: u64| (HTTP_BITS.0 << 19 | mark) << 7 | 0b00011_11;
        let compressed = |mark: u64| [&[0x86][..], &bits(mark).to_be_bytes()[2..]].concat();
        let (sent, expected) = (request(&compressed(MARK_BITS.0)), request(&compressed(PUT_BITS)));
        check("compressed", &[begin.clone(), sent], &[begin, expected]).await;
    }

    #[tokio::test]
    async fn the_path_of_a_socket_is_rewritten() {
        // `/a/k%2F`, and the padding.
        let compressed = |slash: u64, percent: u64| {
            let codes = [
                (slash, 6),
                (0b00011, 5),
                (slash, 6),
                (0b1110101, 7),
                (percent, 6),
                (0b00010, 5),
                (0b1100001, 7),
                (63, 6),
            ];
            let bits = codes.iter().fold(0_u64, |bits, (code, length)| bits << length | code);
            request(&[&[0x86][..], &bits.to_be_bytes()[2..]].concat())
        };
        let named = |path: &[u8]| frame(HEADERS, 4, &[&[0x40, 10][..], b":authority", &[5], path].concat());
        for (sent, expected) in [
            (compressed(0b011000, 0b010101), compressed(0b010110, 0b010110)),
            (request(b"\x04/a/b"), request(b"\x04-a-b")),
            (named(b"a%2Fb"), named(b"a-2Fb")),
        ] {
            check("a path", &[PREFACE.to_vec(), sent], &[PREFACE.to_vec(), expected]).await;
        }
    }

    #[test]
    fn what_is_put_there_is_an_authority() {
        for text in ["httpz--127.0.0.1:2379", "httpsz--[::1]:2379", "httpsz--etcd.example"] {
            assert!(text.parse::<http::uri::Authority>().is_ok(), "{text}");
        }
    }
}
