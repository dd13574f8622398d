//! Response bodies whose chunks are made only when there is room, and count until the client has taken them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body::{Body, Frame, SizeHint};

use crate::stalls::{Connection, Progress};
use crate::{Account, Reservation, Stage};

/// So much of a response is not counted: it is no more than what its stream takes anyway.
pub const UNCOUNTED_BYTES_MAX: usize = 16 << 10;
/// The room that a chunk of unknown size waits for: a large object.
const CHUNK_BYTES: usize = 1 << 20;
/// A chunk is handed to the server in pieces, each of which shows that the client reads.
const PIECE_BYTES: usize = 64 << 10;

/// A counted body.
pub struct Delivery<B> {
    body: B,
    account: Account,
    waits_for_room: bool,
    waiting: Option<BoxFuture<'static, Reservation>>,
    /// What covers the first chunk until that has room.
    work: Option<Reservation>,
    connection: Connection,
    progress: Option<Arc<Progress>>,
    piece_bytes: usize,
    made_bytes: usize,
    /// Whether the body has had nothing to send since its last large chunk, as most watches. It then need not wait behind lists.
    is_quiet: bool,
    /// The rest of the current chunk.
    rest: Option<(Bytes, Arc<Reservation>)>,
}

impl<B> Delivery<B> {
    /// Polls a body only when there is room for a chunk. If its handler has made the first chunk already, `work` covers that.
    pub fn paced(body: B, work: Reservation) -> Self {
        let counted = Self::counted(body, work.account().clone());
        Self { waits_for_room: true, work: Some(work), ..counted }
    }

    /// Counts a body that converts the chunks of a paced one, and so must not wait itself.
    pub fn counted(body: B, account: Account) -> Self {
        Self {
            body,
            account,
            waits_for_room: false,
            waiting: None,
            work: None,
            connection: Connection::default(),
            progress: None,
            piece_bytes: PIECE_BYTES,
            made_bytes: 0,
            is_quiet: false,
            rest: None,
        }
    }

    /// Keeps each chunk in one piece, for clients that take an HTTP chunk for a message.
    #[must_use]
    pub fn unsplit(self) -> Self {
        Self { piece_bytes: usize::MAX, ..self }
    }

    /// Names the connection to close if the client stalls.
    pub fn set_connection(&mut self, connection: &Connection) {
        self.connection = connection.clone();
    }

    fn next_piece(&mut self) -> Option<Bytes> {
        let (mut rest, chunk) = self.rest.take()?;
        let bytes = rest.split_to(rest.len().min(self.piece_bytes));
        self.rest = (!rest.is_empty()).then(|| (rest, chunk.clone()));
        let progress =
            self.progress.get_or_insert_with(|| self.account.pool().stalls.register(self.connection.clone()));
        progress.offer_piece();
        Some(Bytes::from_owner(Piece { bytes, progress: progress.clone(), _chunk: chunk }))
    }
}

impl<B: Body<Data = Bytes> + Unpin> Delivery<B> {
    /// Waits for room. Where there is enough nothing is reserved, because most polls of a watch find no event.
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Option<Reservation>> {
        let waiting = match &mut self.waiting {
            Some(waiting) => waiting,
            None => {
                let (lane, share) = self.account.lane(Stage::Response as usize);
                let unknown = CHUNK_BYTES.min(lane.capacity() / 2);
                let bytes = self.body.size_hint().exact().map_or(unknown, |bytes| bytes as usize);
                if !self.waits_for_room || (bytes <= unknown && lane.is_open(share, bytes)) {
                    return Poll::Ready(None);
                }
                if self.is_quiet
                    && let Some(room) = self.account.empty_in_reserve()
                {
                    return Poll::Ready(Some(room));
                }
                let account = self.account.clone();
                self.waiting.insert(async move { account.wait_for(Stage::Response, bytes).await }.boxed())
            }
        };
        let room = ready!(waiting.poll_unpin(context));
        self.waiting = None;
        Poll::Ready(Some(room))
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Delivery<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        if this.rest.is_none() {
            let room = ready!(this.poll_room(context));
            this.work = None;
            let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(context) else {
                this.is_quiet = true;
                this.progress.iter().for_each(|progress| progress.set_idle());
                return Poll::Pending;
            };
            let chunk = match frame {
                Some(Ok(frame)) if frame.is_data() => frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            };
            this.is_quiet &= chunk.len() <= PIECE_BYTES;
            this.made_bytes = this.made_bytes.saturating_add(chunk.len());
            if this.made_bytes <= UNCOUNTED_BYTES_MAX {
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            let mut room = room.unwrap_or_else(|| this.account.empty(Stage::Response));
            room.resize(chunk.len());
            this.rest = Some((chunk, Arc::new(room)));
        }
        Poll::Ready(this.next_piece().map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.as_ref().map_or(0, |(rest, _)| rest.len() as u64);
        self.body.size_hint().exact().map_or_else(SizeHint::default, |bytes| SizeHint::with_exact(bytes + rest))
    }
}

/// A piece that the server has not written yet. The last piece of a chunk releases its reservation.
struct Piece {
    bytes: Bytes,
    progress: Arc<Progress>,
    _chunk: Arc<Reservation>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.progress.take_piece();
    }
}
