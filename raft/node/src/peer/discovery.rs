//! Discovery: finds members that have moved, by a hello to every address that may be theirs.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft_proto::peer as pb;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::peer::connections::{Lane, Peers};
use crate::peer::headers::PROTOCOL_VERSION;
use crate::peer::hello::{TIMEOUT, hello};
use crate::peer::state_push::requested;

/// The first and the longest interval between searches for one member. A member that has moved
/// tells all members that it reaches, so later searches are only for members that reach nobody.
const SEARCH_AGAIN: Duration = Duration::from_millis(100);
const SEARCH_AGAIN_MAX: Duration = Duration::from_secs(3);

/// An address, and why the member is not reached there.
pub(crate) type Failure = (String, String);

/// Why a hello has failed.
pub(crate) struct HelloError {
    pub(crate) failure: Failure,
    /// The state that the member asks for, if it has none.
    pub(crate) invitation: Option<Box<pb::FetchStateRequest>>,
}

/// Says hello to a member on the connection of a lane, which opens that connection. Records the
/// addresses that the member reports for others.
pub(crate) async fn send_hello(
    peers: &Peers,
    member: u64,
    hint: &str,
    lane: Lane,
) -> Result<(), HelloError> {
    let address = peers.addresses.address(member, hint);
    let fail = |why: String| HelloError { failure: (address.clone(), why), invitation: None };
    let mut client = peers.client(member, &address, lane).map_err(|e| fail(e.to_string()))?;
    let request = pb::HelloRequest {
        protocol: PROTOCOL_VERSION,
        cluster: peers.headers.cluster.clone(),
        from: peers.headers.id,
        entries: 0,
        peer_address: peers.addresses.own().to_owned(),
    };
    let answer = match timeout(TIMEOUT, client.hello(request)).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => {
            let invitation = requested(&status).map(Box::new);
            return Err(HelloError { invitation, ..fail(root_cause(&status)) });
        }
        Err(_) => return Err(fail("no answer".to_owned())),
    };

    record_reported_addresses(peers, &answer);
    if answer.id == 0 {
        return Err(fail("it has no usable data".to_owned()));
    }
    if answer.id == member { Ok(()) } else { Err(fail(format!("member {} is there", answer.id))) }
}

fn record_reported_addresses(peers: &Peers, answer: &pb::HelloResponse) {
    for other in answer.others.iter().filter(|other| other.id != peers.headers.id) {
        peers.addresses.report(other.id, &other.address);
    }
}

/// Why a call failed: the message of the innermost error.
pub(crate) fn root_cause(status: &Status) -> String {
    let mut cause: Option<&dyn Error> = status.source();
    while let Some(deeper) = cause.and_then(|cause| cause.source()) {
        cause = Some(deeper);
    }
    cause.map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// Says hello at all addresses where a member may listen. If it answers at several, the address in
/// the membership is preferred.
pub(crate) async fn search(peers: &Peers, member: u64) -> Result<(), Vec<Failure>> {
    // Other members may know its address.
    let others = peers.addresses.reached().into_iter().filter(|(other, _)| *other != member);
    join_all(others.map(|(other, address)| async move {
        send_hello(peers, other, &address, Lane::Control).await
    }))
    .await;

    let answers = peers.addresses.candidates(member).into_iter().map(|address| async move {
        let answer = hello(peers, 0, member, &address).await;
        (address, answer)
    });
    let mut failures = Vec::new();
    for (address, answer) in join_all(answers).await {
        match answer {
            Ok(answer) if answer.id == member => {
                peers.addresses.set_verified(member, &address);
                return Ok(());
            }
            Ok(answer) => {
                peers.addresses.report(answer.id, &address);
                record_reported_addresses(peers, &answer);
                let who = if answer.id == 0 {
                    "a member without an id".to_owned()
                } else {
                    format!("member {}", answer.id)
                };
                failures.push((address, format!("{who} is there")));
            }
            Err(status) => failures.push((address, root_cause(&status))),
        }
    }
    Err(failures)
}

/// Follows the address of a member that has no permanent connections, for as long as this member
/// runs.
pub(crate) async fn follow(peers: Arc<Peers>, member: u64) {
    let moved = peers.addresses.moved(member);
    loop {
        moved.notified().await;
        // After a failure the member reports its address again, or the next search finds it.
        drop(search(&peers, member).await);
    }
}

/// Exponential backoff between searches.
pub(crate) struct SearchTimer {
    next: Instant,
    interval: Duration,
}

impl SearchTimer {
    pub(crate) fn new() -> Self {
        Self { next: Instant::now(), interval: SEARCH_AGAIN }
    }

    /// Whether it is time to search. Then the next interval is twice as long.
    pub(crate) fn is_due(&mut self) -> bool {
        let now = Instant::now();
        let is_due = now >= self.next;
        if is_due {
            self.next = now + self.interval;
            self.interval = (self.interval * 2).min(SEARCH_AGAIN_MAX);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn searches_become_rare() {
        let (mut timer, begun) = (SearchTimer::new(), Instant::now());
        let mut searches = Vec::new();
        while begun.elapsed() < Duration::from_secs(13) {
            if timer.is_due() {
                searches.push(begun.elapsed().as_millis());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(searches, [0, 100, 300, 700, 1500, 3100, 6100, 9100, 12100]);
    }

    #[test]
    fn a_failure_is_reported_with_its_root_cause() {
        let refused = std::io::Error::other(std::io::Error::other("nobody listens there"));
        assert_eq!(root_cause(&Status::from_error(Box::new(refused))), "nobody listens there");
        assert_eq!(root_cause(&Status::failed_precondition("another cluster")), "another cluster");
    }
}
