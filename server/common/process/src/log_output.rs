//! The log's output: standard error, which must not stop a server when nobody reads it.
//!
//! The thread that logs a line also writes it, so a line that the reader takes is never lost in a
//! queue when the process aborts. After [`never_block`], a line that the reader does not take is
//! dropped and counted.
//!
//! Limit: a file is always writable to poll(2), so a log file on a disk that hangs still blocks.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

/// How long a line waits for a reader that has kept up so far. It bridges a busy reader's pause,
/// and is too short to cause an election.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// Linux's `PIPE_BUF`: a pipe that is writable takes so many bytes without blocking.
const WRITE_BYTES_MAX: usize = 4096;

static LOSSY: OnceLock<Mutex<LossyOutput>> = OnceLock::new();
static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);

/// The description of the metric that shows [`dropped_lines`].
pub const DROPPED_LINES_HELP: &str = "Log lines that were dropped, because nobody read them";

/// Standard error. Each write must be a whole line.
pub struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_written = match LOSSY.get() {
            Some(output) => output.lock().unwrap_or_else(PoisonError::into_inner).write_line(line),
            None => io::stderr().write_all(line).is_ok(),
        };
        if !is_written {
            DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
        }
        // The logger would report an error by `eprintln!`, which blocks or panics.
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Makes [`LogOutput`] drop lines instead of waiting for its reader. This is for servers: a command
/// that ends by itself waits, as for a pager.
pub fn never_block() {
    // The copy fails only without a standard error, or without a free descriptor.
    if let Ok(stderr) = io::stderr().as_fd().try_clone_to_owned() {
        LOSSY.get_or_init(|| Mutex::new(LossyOutput::new(stderr)));
    }
}

/// How many lines the process has dropped.
pub fn dropped_lines() -> u64 {
    DROPPED_LINES.load(Ordering::Relaxed)
}

/// Writes text that does not come from the logger, and ends its line.
pub fn write_line(text: &str) {
    // `LogOutput` returns no error.
    let _ = LogOutput.write_all(format!("{text}\n").as_bytes());
}

/// A panic hook. The standard one would wait for the reader, and the process would never abort.
pub fn report_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    write_line(&format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>")));

    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        write_line(&format!("stack backtrace:\n{backtrace}"));
    }
}

/// An output that writes a line whole or not at all, and waits only briefly for its reader.
struct LossyOutput {
    descriptor: OwnedFd,
    /// The end of a line that the reader took in part. It precedes the next line.
    unfinished: Vec<u8>,
    /// The reader did not take the last line, so the next one does not wait.
    is_stalled: bool,
}

impl LossyOutput {
    fn new(descriptor: OwnedFd) -> Self {
        let descriptor = reopen_terminal(&descriptor).unwrap_or(descriptor);
        Self { descriptor, unfinished: Vec::new(), is_stalled: false }
    }

    /// Returns `false` if the line is dropped.
    fn write_line(&mut self, line: &[u8]) -> bool {
        let deadline = Instant::now() + if self.is_stalled { Duration::ZERO } else { WAIT_MAX };
        let finished = self.write_until(&self.unfinished, deadline);
        self.unfinished.drain(..finished);

        let written = if self.unfinished.is_empty() { self.write_until(line, deadline) } else { 0 };
        self.is_stalled = written < line.len();
        if written > 0 {
            self.unfinished.extend_from_slice(&line[written..]);
        }
        written > 0
    }

    /// Returns how many of the bytes the reader has taken.
    fn write_until(&self, bytes: &[u8], deadline: Instant) -> usize {
        let mut written = 0;
        while written < bytes.len() && self.is_writable_by(deadline) {
            let end = bytes.len().min(written + WRITE_BYTES_MAX);
            match rustix::io::write(&self.descriptor, &bytes[written..end]) {
                Ok(count) if count > 0 => written += count,
                Err(Errno::INTR | Errno::AGAIN) if Instant::now() < deadline => {}
                _ => break,
            }
        }
        written
    }

    fn is_writable_by(&self, deadline: Instant) -> bool {
        let ready = rustix::io::retry_on_intr(|| {
            let left = deadline.saturating_duration_since(Instant::now());
            let left = Timespec::try_from(left).unwrap_or_default();
            poll(&mut [PollFd::new(&self.descriptor, PollFlags::OUT)], Some(&left))
        });
        ready == Ok(1)
    }
}

/// A non-blocking descriptor of a terminal, which counts as writable with room for a single byte.
/// It is opened again, because the flag of the inherited descriptor is shared with the shell.
fn reopen_terminal(descriptor: &OwnedFd) -> Option<OwnedFd> {
    let path = rustix::termios::ttyname(descriptor, Vec::new()).ok()?;
    let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty()).ok()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::net::UnixStream;

    use super::*;

    /// Writes lines of this length until one is dropped. Returns the others.
    fn fill(output: &mut LossyOutput, length: usize) -> String {
        let lines = (0..).map(|number| format!("{number:length$}\n"));
        lines.take_while(|line| output.write_line(line.as_bytes())).collect()
    }

    #[test]
    fn a_reader_that_returns_gets_whole_lines_and_the_next_one() {
        for length in [100, 3 * WRITE_BYTES_MAX] {
            let pipe = io::pipe().map(|(reader, writer)| (reader.into(), writer.into()));
            let socket = UnixStream::pair().map(|(reader, writer)| (reader.into(), writer.into()));
            for (reader, writer) in [pipe.unwrap(), socket.unwrap()] {
                let mut output = LossyOutput::new(writer);
                let kept = fill(&mut output, length);
                assert!(!output.write_line(b"dropped\n"));

                let mut reader = <std::fs::File as From<OwnedFd>>::from(reader);
                let mut read = vec![0; kept.len() - output.unfinished.len()];
                reader.read_exact(&mut read).unwrap();
                assert!(output.write_line(b"last\n"));
                drop(output);
                reader.read_to_end(&mut read).unwrap();
                assert_eq!(String::from_utf8(read).unwrap(), kept + "last\n");
            }
        }
    }

    #[test]
    fn only_the_first_dropped_line_waits() {
        const LINES: u32 = 600;
        let (_reader, writer) = io::pipe().unwrap();
        let mut output = LossyOutput::new(writer.into());
        fill(&mut output, 100);
        let begun = Instant::now();
        assert!((0..LINES).all(|_| !output.write_line(b"dropped\n")));
        assert!(begun.elapsed() < WAIT_MAX * LINES / 2);
    }

    #[test]
    fn lines_for_a_closed_reader_are_dropped() {
        let (reader, writer) = UnixStream::pair().unwrap();
        reader.shutdown(std::net::Shutdown::Read).unwrap();
        assert!(!LossyOutput::new(writer.into()).write_line(b"dropped\n"));
    }
}
