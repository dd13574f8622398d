//! The head of a response to a probe or a hook, read by the rules of Go's client.
//!
//! hyper refuses heads that the kubelet accepts, and has options for only some of them. So the head
//! is read here, and hyper gets a strict one with the status and the few headers that matter.

use std::io;

use http::header::{self, HeaderName, HeaderValue};

/// Go takes 10 MiB, which each probe of each pod could then make the agent hold.
const HEAD_MAX_BYTES: usize = 1 << 20;
/// How much of a malformed line an event quotes.
const QUOTE_MAX_BYTES: usize = 80;

/// Rewrites one head, as its bytes arrive.
#[derive(Default)]
pub struct ResponseHead {
    read_bytes: usize,
    /// The line whose end has not arrived.
    line: Vec<u8>,
    status: Option<StatusLine>,
    /// The last header, which a folded line may continue.
    header: Vec<u8>,
    /// The headers for hyper.
    kept: Vec<u8>,
}

#[derive(Clone, Copy)]
struct StatusLine {
    code: u16,
    /// Before HTTP/1.1, `Transfer-Encoding` has no meaning.
    allows_chunks: bool,
}

impl ResponseHead {
    /// Takes the next bytes of the connection. Once the head has ended, returns its strict form and
    /// the bytes after it.
    pub fn push(&mut self, bytes: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut rest = bytes;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            rest = &rest[piece.len()..];
            self.read_bytes += piece.len();
            if self.read_bytes > HEAD_MAX_BYTES {
                let message = format!("server response headers exceeded {HEAD_MAX_BYTES} bytes");
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }

            self.line.extend(piece);
            if piece.ends_with(b"\n")
                && let Some(head) = self.end_line()?
            {
                return Ok(Some([&head, rest].concat()));
            }
        }
        Ok(None)
    }

    /// Returns the strict head after its last line.
    fn end_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let whole = std::mem::take(&mut self.line);
        let line = whole.strip_suffix(b"\r\n").unwrap_or(&whole[..whole.len() - 1]);
        let Some(status) = self.status else {
            if !line.is_empty() {
                let status = StatusLine::parse(line);
                self.status = Some(status.ok_or_else(|| malformed("HTTP response", line))?);
            }
            return Ok(None);
        };

        if matches!(line.first(), Some(b' ' | b'\t')) && !self.header.is_empty() {
            self.header.push(b' ');
            self.header.extend(line.trim_ascii());
            return Ok(None);
        }
        let last = std::mem::replace(&mut self.header, line.to_vec());
        if !last.is_empty() {
            self.keep(&last, status).ok_or_else(|| malformed("MIME header line", &last))?;
        }
        if !line.is_empty() {
            return Ok(None);
        }

        // The real response follows an informational one.
        let kept = std::mem::take(&mut self.kept);
        if matches!(status.code, 100 | 102..=199) {
            self.status = None;
            return Ok(None);
        }
        let first = format!("HTTP/1.1 {} \r\n", status.code);
        Ok(Some([first.as_bytes(), &kept, b"\r\n"].concat()))
    }

    /// Keeps a header that frames the body or redirects. `None` if it is malformed.
    fn keep(&mut self, line: &[u8], status: StatusLine) -> Option<()> {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        HeaderValue::from_bytes(value).ok()?;
        // A name may have spaces, even before the colon, and is then that of no known header.
        let without_spaces: Vec<_> = name.iter().copied().filter(|byte| *byte != b' ').collect();
        let parsed = HeaderName::from_bytes(&without_spaces).ok()?;

        let matters = parsed == header::LOCATION
            || parsed == header::CONTENT_LENGTH
            || (parsed == header::TRANSFER_ENCODING && status.allows_chunks);
        if matters && without_spaces == name {
            self.kept.extend([line, b"\r\n"].concat());
        }
        (!name.starts_with(b" ")).then_some(())
    }
}

impl StatusLine {
    fn parse(line: &[u8]) -> Option<Self> {
        let mut words = line.strip_prefix(b"HTTP/")?.split(|byte| *byte == b' ');
        let &[major @ b'0'..=b'9', b'.', minor @ b'0'..=b'9'] = words.next()? else { return None };
        let code = http::StatusCode::from_bytes(words.find(|word| !word.is_empty())?).ok()?;
        Some(Self { code: code.as_u16(), allows_chunks: (major, minor) >= (b'1', b'1') })
    }
}

fn malformed(what: &str, line: &[u8]) -> io::Error {
    let quote = String::from_utf8_lossy(&line[..line.len().min(QUOTE_MAX_BYTES)]);
    io::Error::new(io::ErrorKind::InvalidData, format!("malformed {what} {quote:?}"))
}
