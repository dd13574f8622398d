//! The network between members. It carries the calls of the peer protocol as connections do: each
//! call is a stream of frames.
//!
//! A frame that is lost on a connection is sent again: it arrives late and delays those behind it.
//! When a connection breaks, neither side knows what has arrived. Calls may be duplicated where the
//! protocol tolerates it, and overtake each other.

mod bandwidth;
mod body;
mod calls;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_node::environment::PeerHandler;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::Status;

use self::bandwidth::{Bandwidth, PART_BYTES};
use crate::common::link::LinkConditions;
use crate::common::rng::Rng;
use crate::common::tasks::ProcessId;

/// A connection without an answer for so long is broken, as its keep-alive pings find out.
const KEEP_ALIVE_US: u64 = 900_000;
/// How long connecting may take.
const CONNECT_US: u64 = 150_000;
/// How late a lost frame arrives: TCP's shortest time until it sends again.
const RESEND_US: u64 = 200_000;
/// Calls that the protocol tolerates twice.
const MAY_DUPLICATE: [&str; 4] = ["/Vote", "/PreVote", "/TransferLeader", "/Compare"];

/// A frame of a stream.
enum Frame {
    /// Opens a stream with a request.
    Request(Box<http::request::Parts>),
    /// A part of the request's or the response's body.
    Body(Direction, BodyPart),
    /// Begins the response.
    Response(Box<http::response::Parts>),
    /// Refuses the request: nothing listens.
    Refuse(&'static str),
    /// Ends the stream before its end.
    Reset,
}

/// A part of a body.
#[derive(Clone, Debug)]
enum BodyPart {
    Data(Bytes),
    Trailers(http::HeaderMap),
    End,
}

/// The direction in which a frame is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    ToServer,
    ToClient,
}

impl Frame {
    /// The frame as a step of the trace, and its size.
    fn summary(&self) -> (&'static str, u64) {
        match self {
            Self::Request(_) => ("call", 0),
            Self::Body(_, BodyPart::Data(data)) => ("data", data.len() as u64),
            Self::Body(_, BodyPart::Trailers(_)) => ("trailers", 0),
            Self::Body(_, BodyPart::End) => ("end", 0),
            Self::Response(_) => ("answer", 0),
            Self::Refuse(_) => ("refused", 0),
            Self::Reset => ("reset", 0),
        }
    }
}

/// Returns the head of the response to the caller.
type ResponseSender = oneshot::Sender<Result<http::response::Parts, Status>>;

/// A call that is under way.
struct Stream {
    client: ProcessId,
    server: ProcessId,
    lane: usize,
    request_body: mpsc::UnboundedSender<BodyPart>,
    /// The server's end of the request's body, until the server takes it.
    at_server: Option<mpsc::UnboundedReceiver<BodyPart>>,
    response_body: mpsc::UnboundedSender<BodyPart>,
    response: Option<ResponseSender>,
    /// The request so far, when it is to arrive twice.
    duplicate: Option<(http::request::Parts, Vec<BodyPart>)>,
    /// Closed together with the stream.
    _open: watch::Sender<()>,
    closed: watch::Receiver<()>,
}

/// A process that listens.
struct Listener {
    start: u64,
    port: PeerHandler,
    handle: Handle,
}

/// How a machine answers packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reachability {
    /// A process runs, or the operating system refuses connections.
    #[default]
    Answers,
    /// The machine has no power.
    Silent,
}

/// A frame with its stream and direction.
type SentFrame = (u64, Direction, Frame);

/// A delivered frame as a step of the trace: machine, kind, stream, size.
pub type Delivery = (u64, &'static str, u64, u64);

/// Connections, streams, and frames that are under way.
struct Connections {
    now_us: u64,
    rng: Rng,
    links: LinkConditions,
    /// `None` for links without a limit.
    bandwidth: Option<Bandwidth>,
    streams: BTreeMap<u64, Stream>,
    next_stream: u64,
    order: u64,
    queue: BTreeMap<(u64, u64), SentFrame>,
    /// Frames on links that are cut.
    held: BTreeMap<(u64, u64), VecDeque<SentFrame>>,
    /// Links that are cut, and since when.
    cut: BTreeMap<(u64, u64), u64>,
    /// Links that are slower than the others, and by how much.
    delayed_us: BTreeMap<(u64, u64), u64>,
    last_us: BTreeMap<(u64, u64, u64), u64>,
    /// The keys in `queue` of each sequence's frames, on links with a bandwidth.
    under_way: BTreeMap<(u64, u64, u64), Vec<(u64, u64)>>,
    /// Established connections: from, to, lane.
    established: BTreeMap<(u64, u64, usize), ()>,
    listeners: BTreeMap<u64, Listener>,
    starts: BTreeMap<u64, u64>,
    machines: BTreeMap<u64, Reachability>,
    deliveries: Vec<Delivery>,
}

/// The network of a world.
pub struct Network(Mutex<Connections>);

impl Network {
    /// A network without faults.
    pub fn new(rng: Rng, links: LinkConditions) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Connections {
            now_us: 0,
            rng,
            links,
            bandwidth: None,
            streams: BTreeMap::new(),
            next_stream: 1,
            order: 0,
            queue: BTreeMap::new(),
            held: BTreeMap::new(),
            cut: BTreeMap::new(),
            delayed_us: BTreeMap::new(),
            last_us: BTreeMap::new(),
            under_way: BTreeMap::new(),
            established: BTreeMap::new(),
            listeners: BTreeMap::new(),
            starts: BTreeMap::new(),
            machines: BTreeMap::new(),
            deliveries: Vec::new(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A process starts on a machine.
    pub fn start(&self, process: ProcessId) {
        let mut connections = self.lock();
        connections.starts.insert(process.0, process.1);
        connections.machines.insert(process.0, Reachability::Answers);
    }

    /// A process listens.
    pub fn listen(&self, process: ProcessId, port: PeerHandler, handle: Handle) {
        self.lock().listeners.insert(process.0, Listener { start: process.1, port, handle });
    }

    /// A process ends. Its machine resets all connections, unless it has lost power.
    pub fn end(&self, id: u64, lost_power: bool) {
        let removed = {
            let mut connections = self.lock();
            connections.starts.remove(&id);
            connections
                .machines
                .insert(id, if lost_power { Reachability::Silent } else { Reachability::Answers });
            let noticed_us = if lost_power { KEEP_ALIVE_US } else { 0 };
            let streams = connections.streams_of(id);
            let (low, high) = connections.links.delay_us;
            for stream in streams {
                let at_us = connections.now_us + noticed_us + connections.rng.between(low, high);
                connections.push(at_us, stream, Direction::ToClient, Frame::Reset);
            }
            connections.established.retain(|(from, to, _), ()| *from != id && *to != id);
            connections.listeners.remove(&id)
        };
        drop(removed);
    }

    /// Drops all frames that the process of a machine sends from now on.
    pub fn mute(&self, id: u64) {
        self.lock().starts.remove(&id);
    }

    /// Sets the conditions of all links.
    pub fn set_links(&self, links: LinkConditions) {
        self.lock().links = links;
    }

    /// Limits each link in each direction.
    pub fn limit_bandwidth(&self, mbit_per_s: u64) {
        self.lock().bandwidth = Some(Bandwidth::new(mbit_per_s));
    }

    /// Cuts the link from one machine to another, in this direction, until all links are restored.
    pub fn cut(&self, from: u64, to: u64) {
        let mut connections = self.lock();
        let now_us = connections.now_us;
        connections.cut.entry((from, to)).or_insert(now_us);
    }

    /// Whether the link from one machine to another is cut, in this direction.
    pub fn is_cut(&self, from: u64, to: u64) -> bool {
        self.lock().cut.contains_key(&(from, to))
    }

    /// Slows the link from one machine to another, in this direction, until all links are restored.
    pub fn delay(&self, from: u64, to: u64, by_us: u64) {
        self.lock().delayed_us.insert((from, to), by_us);
    }

    /// Restores all links. Frames that were held arrive a little later.
    pub fn restore(&self) {
        let mut connections = self.lock();
        connections.cut.clear();
        connections.delayed_us.clear();
        let held = std::mem::take(&mut connections.held);
        for frames in held.into_values() {
            for (stream, direction, frame) in frames {
                connections.send(stream, direction, frame);
            }
        }
    }

    /// Whether a machine refuses connections because nothing listens, and how long that answer
    /// takes, microseconds.
    pub fn is_refused(&self, from: u64, to: u64) -> (bool, u64) {
        let mut connections = self.lock();
        let cut =
            connections.cut.contains_key(&(from, to)) || connections.cut.contains_key(&(to, from));
        let silent = connections.machines.get(&to) == Some(&Reachability::Silent);
        let (low, high) = connections.links.delay_us;
        match cut || silent {
            true => (false, CONNECT_US),
            false => {
                let refused = !connections.listeners.contains_key(&to);
                (refused, connections.rng.between(low, high) + connections.rng.between(low, high))
            }
        }
    }

    /// Breaks connections over links that have been cut for long, as their keep-alive pings do.
    fn break_cut_connections(&self, now_us: u64) {
        let broken: Vec<Stream> = {
            let mut connections = self.lock();
            let long: Vec<(u64, u64)> = connections
                .cut
                .iter()
                .filter(|(_, since_us)| now_us - **since_us > KEEP_ALIVE_US)
                .map(|(link, _)| *link)
                .collect();
            let is_broken = |stream: &Stream| {
                let (client, server) = (stream.client.0, stream.server.0);
                long.iter()
                    .any(|(a, b)| (client, server) == (*a, *b) || (server, client) == (*a, *b))
            };
            let broken: Vec<u64> = connections
                .streams
                .iter()
                .filter(|(_, s)| is_broken(s))
                .map(|(number, _)| *number)
                .collect();
            for (a, b) in &long {
                connections.held.remove(&(*a, *b));
                connections.held.remove(&(*b, *a));
                connections.established.retain(|(from, to, _), ()| {
                    (*from, *to) != (*a, *b) && (*to, *from) != (*a, *b)
                });
            }
            broken.iter().filter_map(|number| connections.streams.remove(number)).collect()
        };
        // Dropping a stream wakes tasks, which may send: the lock must be free.
        drop(broken);
    }

    /// Breaks all connections of a machine, whose paused process answers no keep-alive pings.
    pub fn break_paused(&self, id: u64) {
        let broken: Vec<Stream> = {
            let mut connections = self.lock();
            let streams = connections.streams_of(id);
            connections.established.retain(|(from, to, _), ()| *from != id && *to != id);
            streams.iter().filter_map(|number| connections.streams.remove(number)).collect()
        };
        drop(broken);
    }
}

impl Connections {
    /// The streams from and to a machine.
    fn streams_of(&self, id: u64) -> Vec<u64> {
        self.streams
            .iter()
            .filter(|(_, s)| s.client.0 == id || s.server.0 == id)
            .map(|(number, _)| *number)
            .collect()
    }

    /// Opens a stream and sends its request.
    fn open(
        &mut self,
        client: ProcessId,
        server: u64,
        lane: usize,
        response_body: mpsc::UnboundedSender<BodyPart>,
        response: Option<ResponseSender>,
        request: http::request::Parts,
    ) -> (u64, watch::Receiver<()>) {
        let number = self.next_stream;
        self.next_stream += 1;
        let (request_body, at_server) = mpsc::unbounded_channel();
        let (open, closed) = watch::channel(());
        let may_duplicate = MAY_DUPLICATE.iter().any(|name| request.uri.path().ends_with(name));
        let duplicate =
            response.is_some() && may_duplicate && self.rng.permille(self.links.duplicate_permille);
        let server = (server, self.starts.get(&server).copied().unwrap_or(0));
        let stream = Stream {
            client,
            server,
            lane,
            request_body,
            at_server: Some(at_server),
            response_body,
            response,
            duplicate: duplicate.then(|| (request.clone(), Vec::new())),
            _open: open,
            closed: closed.clone(),
        };
        self.streams.insert(number, stream);
        self.send(number, Direction::ToServer, Frame::Request(Box::new(request)));
        (number, closed)
    }

    /// A part of the request's body arrives at the server.
    fn deliver_to_server(&mut self, number: u64, part: BodyPart) {
        let Some(stream) = self.streams.get_mut(&number) else { return };
        let is_end = matches!(part, BodyPart::End);
        if let Some((_, parts)) = &mut stream.duplicate {
            parts.push(part.clone());
        }
        let duplicate = if is_end { stream.duplicate.take() } else { None };
        let (client, server, lane) = (stream.client, stream.server.0, stream.lane);
        // A server that reads no more has answered already.
        let _ = stream.request_body.send(part);
        if let Some((request, parts)) = duplicate {
            self.send_duplicate(client, server, lane, request, parts);
        }
    }

    /// A part of the response's body arrives at the client. Returns the stream when it has ended.
    fn deliver_to_client(&mut self, number: u64, part: BodyPart) -> Option<Stream> {
        let is_end = matches!(part, BodyPart::End);
        // The caller may have given up.
        let _ = self.streams.get(&number)?.response_body.send(part);
        if is_end { self.streams.remove(&number) } else { None }
    }

    /// The response begins to arrive: the connection is established.
    fn deliver_response(&mut self, number: u64, response: http::response::Parts) {
        let Some(stream) = self.streams.get_mut(&number) else { return };
        let (client, server, lane) = (stream.client.0, stream.server.0, stream.lane);
        let sender = stream.response.take();
        self.established.insert((client, server, lane), ());
        if let Some(sender) = sender {
            // The caller may have given up.
            let _ = sender.send(Ok(response));
        }
    }

    /// Sends a request once more. Nothing reads its response.
    fn send_duplicate(
        &mut self,
        client: ProcessId,
        server: u64,
        lane: usize,
        request: http::request::Parts,
        parts: Vec<BodyPart>,
    ) {
        let (response_body, _) = mpsc::unbounded_channel();
        let (number, _) = self.open(client, server, lane, response_body, None, request);
        for part in parts {
            self.send(number, Direction::ToServer, Frame::Body(Direction::ToServer, part));
        }
    }

    fn push(&mut self, at_us: u64, number: u64, direction: Direction, frame: Frame) {
        self.order += 1;
        self.queue.insert((at_us, self.order), (number, direction, frame));
    }

    /// Sends a frame: decides whether and when it arrives.
    fn send(&mut self, number: u64, direction: Direction, mut frame: Frame) {
        while let Frame::Body(_, BodyPart::Data(data)) = &mut frame
            && self.bandwidth.is_some()
            && data.len() > PART_BYTES
        {
            self.send(
                number,
                direction,
                Frame::Body(direction, BodyPart::Data(data.split_to(PART_BYTES))),
            );
        }
        let Some(stream) = self.streams.get(&number) else { return };
        let (sender, receiver) = match direction {
            Direction::ToServer => (stream.client, stream.server),
            Direction::ToClient => (stream.server, stream.client),
        };
        let (client, server, lane) = (stream.client.0, stream.server.0, stream.lane);
        // The sender has ended.
        if self.starts.get(&sender.0) != Some(&sender.1) && !matches!(frame, Frame::Refuse(_)) {
            return;
        }
        let link = (sender.0, receiver.0);
        let is_request = matches!(frame, Frame::Request(_));
        let is_new = !self.established.contains_key(&(client, server, lane));
        let silent = self.machines.get(&receiver.0) == Some(&Reachability::Silent);
        let is_cut = self.cut.contains_key(&link);
        if is_request && is_new && (silent || is_cut || self.cut.contains_key(&(link.1, link.0))) {
            let at_us = self.now_us + CONNECT_US;
            return self.push(
                at_us,
                number,
                Direction::ToClient,
                Frame::Refuse("connecting took too long"),
            );
        }
        if is_cut {
            self.held.entry(link).or_default().push_back((number, direction, frame));
            return;
        }
        let (low, high) = self.links.delay_us;
        let mut at_us =
            self.now_us + self.rng.between(low, high) + self.delayed_us.get(&link).unwrap_or(&0);
        if silent {
            // Keep-alive pings get no answer either.
            return self.push(
                self.now_us + KEEP_ALIVE_US,
                number,
                Direction::ToClient,
                Frame::Reset,
            );
        }
        if !is_request && self.starts.get(&receiver.0) != Some(&receiver.1) {
            // The process that runs there now does not know the connection, and resets it.
            return self.push(at_us, number, Direction::ToClient, Frame::Reset);
        }
        if is_request && is_new {
            // The handshake.
            at_us += 2 * self.rng.between(low, high);
        }
        // Frames of one connection keep their order; with reordering, only those of one stream do.
        let mut sequence = lane as u64;
        let mut can_be_lost = true;
        if let Some(bandwidth) = &mut self.bandwidth {
            let (_, bytes) = frame.summary();
            // Each side opens its own connections.
            sequence = 2 * sequence + u64::from(direction == Direction::ToClient);
            at_us += bandwidth.send((link.0, link.1, sequence), bytes, self.now_us, low + high);
            // Headers and trailers share a packet with the data.
            can_be_lost = bytes > 0;
        }
        let is_lost = can_be_lost && self.rng.permille(self.links.loss_permille);
        if is_lost {
            at_us += RESEND_US;
        }
        if self.links.reorders {
            sequence = 1000 + number;
        }
        let sequence = (link.0, link.1, sequence);
        if can_be_lost && !is_lost {
            self.retransmit(sequence, at_us + low + high);
        }
        let last = self.last_us.entry(sequence).or_insert(0);
        at_us = at_us.max(*last);
        *last = at_us;
        self.push(at_us, number, direction, frame);
        if self.bandwidth.is_some() {
            self.under_way.entry(sequence).or_default().push((at_us, self.order));
        }
    }

    /// TCP's fast retransmission: a packet that arrives reveals the lost ones before it, which
    /// follow a round trip later, at `by_us`.
    fn retransmit(&mut self, sequence: (u64, u64, u64), by_us: u64) {
        let Some(keys) = self.under_way.get_mut(&sequence) else { return };
        keys.retain(|key| self.queue.contains_key(key));
        if self.links.loss_permille == 0 {
            return;
        }
        for key in keys.iter_mut().filter(|(at_us, _)| *at_us > by_us) {
            let frame = self.queue.remove(key).expect("it is under way");
            key.0 = by_us;
            self.queue.insert(*key, frame);
            self.last_us.insert(sequence, by_us);
        }
    }
}
