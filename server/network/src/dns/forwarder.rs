//! Asks other servers. Each question has a new port and a random id, against forged responses (RFC 5452).

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use api_kinds::networking::cidr::Family;
use futures::future::select_ok;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use parking_lot::Mutex;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::cache::Cache;
use super::tcp;
use super::upstreams::Upstreams;

/// The largest datagram that no path fragments: IPv6's least MTU without the headers.
pub const DATAGRAM_BYTES: u16 = 1232;
/// The next server is asked too when there is no answer after this.
const HEAD_START: Duration = Duration::from_millis(300);
/// Less than the five seconds that resolvers wait.
const ANSWER_LIMIT: Duration = Duration::from_secs(4);
/// Further questions fail at once. That also ends a loop of servers that forward to each other.
const IN_FLIGHT_MAX: usize = 256;

pub struct Forwarder {
    upstreams: watch::Receiver<Upstreams>,
    cache: Mutex<Cache>,
    in_flight: Semaphore,
}

impl Forwarder {
    pub fn new(upstreams: watch::Receiver<Upstreams>) -> Self {
        Self { upstreams, cache: Mutex::default(), in_flight: Semaphore::new(IN_FLIGHT_MAX) }
    }

    pub async fn answer(&self, query: &Query) -> Message {
        let key = (query.clone(), self.upstreams.borrow().of(&query.name));
        if let Some(cached) = self.cache.lock().get(&key) {
            return cached;
        }
        let response = self.ask_any(query, &key.1).await.inspect(|response| self.cache.lock().insert(key, response));
        response.unwrap_or_else(|| Message::error_msg(0, OpCode::Query, ResponseCode::ServFail))
    }

    async fn ask_any(&self, query: &Query, servers: &[SocketAddr]) -> Option<Message> {
        let _permit = self.in_flight.try_acquire().ok().filter(|_| !servers.is_empty())?;
        let attempts: Vec<_> = (0..).zip(servers).map(|(rank, server)| Box::pin(ask(query, *server, rank))).collect();
        Some(timeout(ANSWER_LIMIT, select_ok(attempts)).await.ok()?.ok()?.0)
    }
}

async fn ask(query: &Query, server: SocketAddr, rank: u32) -> Result<Message> {
    if rank > 0 {
        sleep(HEAD_START * rank).await;
    }
    let mut request = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    request.metadata.recursion_desired = true;
    request.add_query(query.clone()).set_edns(Edns::new().set_max_payload(DATAGRAM_BYTES).clone());
    let mut response = over_udp(&request, server).await?;
    if response.metadata.truncation {
        let mut stream = TcpStream::connect(server).await?;
        tcp::write(&mut stream, &request.to_vec()?).await?;
        response = Message::from_vec(&tcp::read(&mut stream).await?)?;
    }
    anyhow::ensure!(matches!(response.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain));
    response.metadata.authoritative = false;
    Ok(response)
}

async fn over_udp(request: &Message, server: SocketAddr) -> Result<Message> {
    let socket = UdpSocket::bind((Family::of(server.ip()).unspecified(), 0)).await?;
    socket.connect(server).await?;
    socket.send(&request.to_vec()?).await?;
    let mut buffer = vec![0; DATAGRAM_BYTES.into()];
    loop {
        let length = socket.recv(&mut buffer).await?;
        let is_ours = |it: &Message| it.metadata.id == request.metadata.id && it.queries == request.queries;
        if let Some(response) = Message::from_vec(&buffer[..length]).ok().filter(is_ours) {
            return Ok(response);
        }
    }
}
