//! Frames on the wire: the length of the payload, the number of the call, a letter for the type, and the payload. Numbers are
//! big-endian.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue};
use tokio_util::codec::{Decoder, Encoder};

/// Larger messages are split, so that a reader never buffers more for one frame.
pub(super) const PAYLOAD_BYTES_MAX: usize = 64 << 10;

const HEAD_BYTES: usize = 4 + 8 + 1;

/// The client numbers its calls from 1. Frames about the connection have 0.
pub(super) type CallId = u64;

/// A frame without the number of its call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// The client calls a method.
    Open(PathAndQuery),
    /// The server begins its response.
    Headers(HeaderMap),
    Data(Bytes),
    /// The last frame of one side. The server's has the trailers, and ends the call.
    End(HeaderMap),
    /// The client has given the call up.
    Cancel,
    /// So many bytes of data were read, and may be sent anew.
    WindowUpdate(u32),
    /// Asks for a window update.
    Ping,
}

/// Reads and writes frames.
pub(super) struct FrameCodec;

impl Encoder<(CallId, Frame)> for FrameCodec {
    type Error = io::Error;

    fn encode(&mut self, (call, frame): (CallId, Frame), out: &mut BytesMut) -> io::Result<()> {
        let mut put = |letter: u8, payload: &[u8]| {
            let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
            out.reserve(HEAD_BYTES + payload.len());
            out.put_u32(length);
            out.put_u64(call);
            out.put_u8(letter);
            out.put_slice(payload);
            Ok(())
        };
        match frame {
            Frame::Open(path) => put(b'o', path.as_str().as_bytes()),
            Frame::Headers(headers) => put(b'h', &lines_of(&headers)),
            Frame::Data(bytes) => bytes.chunks(PAYLOAD_BYTES_MAX).try_for_each(|chunk| put(b'd', chunk)),
            Frame::End(trailers) => put(b'e', &lines_of(&trailers)),
            Frame::Cancel => put(b'c', &[]),
            Frame::WindowUpdate(bytes) => put(b'w', &bytes.to_be_bytes()),
            Frame::Ping => put(b'p', &[]),
        }
    }
}

impl Decoder for FrameCodec {
    type Item = (CallId, Frame);
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Self::Item>> {
        let Some(mut head) = input.get(..HEAD_BYTES) else { return Ok(None) };
        let (length, call, letter) = (head.get_u32() as usize, head.get_u64(), head.get_u8());
        if length > PAYLOAD_BYTES_MAX {
            return Err(io::Error::other(format!("a frame of {length} bytes")));
        }
        if input.len() < HEAD_BYTES + length {
            input.reserve(HEAD_BYTES + length - input.len());
            return Ok(None);
        }
        input.advance(HEAD_BYTES);
        let payload = input.split_to(length).freeze();
        let frame = match letter {
            b'o' => PathAndQuery::try_from(&payload[..]).ok().map(Frame::Open),
            b'h' => headers_of(&payload).map(Frame::Headers),
            b'd' => Some(Frame::Data(payload)),
            b'e' => headers_of(&payload).map(Frame::End),
            b'c' => Some(Frame::Cancel),
            b'w' => payload[..].try_into().ok().map(u32::from_be_bytes).map(Frame::WindowUpdate),
            b'p' => Some(Frame::Ping),
            _ => None,
        };
        let malformed = || io::Error::other(format!("a malformed frame of type {}", letter.escape_ascii()));
        Ok(Some((call, frame.ok_or_else(malformed)?)))
    }
}

/// `name:value` and a line feed for each header.
fn lines_of(headers: &HeaderMap) -> Vec<u8> {
    let parts = headers.iter().flat_map(|(name, value)| [name.as_ref(), &b":"[..], value.as_bytes(), &b"\n"[..]]);
    parts.collect::<Vec<_>>().concat()
}

fn headers_of(lines: &[u8]) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let mut parts = line.splitn(2, |byte| *byte == b':');
        let (name, value) = (HeaderName::from_bytes(parts.next()?).ok()?, HeaderValue::from_bytes(parts.next()?).ok()?);
        headers.try_append(name, value).ok()?;
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_keep_their_bytes_and_are_read_whole() {
        let status = || HeaderMap::from_iter([(HeaderName::from_static("grpc-message"), "a: b".parse().unwrap())]);
        for (frame, letter, payload) in [
            (Frame::Open(PathAndQuery::from_static("/a/B")), b'o', &b"/a/B"[..]),
            (Frame::Headers(status()), b'h', b"grpc-message:a: b\n"),
            (Frame::Data("x".into()), b'd', b"x"),
            (Frame::End(HeaderMap::new()), b'e', b""),
            (Frame::Cancel, b'c', b""),
            (Frame::WindowUpdate(258), b'w', &[0, 0, 1, 2]),
            (Frame::Ping, b'p', b""),
        ] {
            let mut bytes = BytesMut::new();
            FrameCodec.encode((7, frame.clone()), &mut bytes).unwrap();
            let head = [0, 0, 0, u8::try_from(payload.len()).unwrap(), 0, 0, 0, 0, 0, 0, 0, 7, letter];
            assert_eq!(bytes, [&head, payload].concat());
            for cut in 0..bytes.len() {
                assert_eq!(FrameCodec.decode(&mut bytes[..cut].into()).unwrap(), None);
            }
            assert_eq!(FrameCodec.decode(&mut bytes).unwrap(), Some((7, frame)));
            assert!(bytes.is_empty());
        }
    }

    #[test]
    fn malformed_frames_are_errors() {
        for (length, rest, expected) in [
            (65537_u32, &b"d"[..], "a frame of 65537 bytes"),
            (0, b"\n", "a malformed frame of type \\n"),
            (1, b"wx", "a malformed frame of type w"),
            (1, b"hx", "a malformed frame of type h"),
            (3, b"o/ a", "a malformed frame of type o"),
        ] {
            let mut bytes = BytesMut::from(&[&length.to_be_bytes(), &[0; 8][..], rest].concat()[..]);
            assert_eq!(FrameCodec.decode(&mut bytes).unwrap_err().to_string(), expected);
        }
    }
}
