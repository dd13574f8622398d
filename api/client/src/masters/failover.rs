//! Failover: which connection is in use, and the search for another while its master is suspect.
//!
//! There is no background task. Calls and streams that wait call [`Failover::supervise`], so a
//! client that is not used sends nothing. The client leaves a suspect master only for one that has
//! given a sign of life, so it stays where it is when all are slow.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rand::Rng;
use tokio::sync::watch;
use tokio::time::sleep_until;
use tonic::Status;

use super::connection::{Connection, Sign};
use super::liveness::{Budget, Doubt, Patience, Search, Waiter};
use crate::channel::Connector;
use crate::error::{is_throttled, no_response};

/// What all clones of a client share.
#[derive(Debug)]
pub(crate) struct Failover {
    connectors: Vec<Arc<Connector>>,
    /// Changes only under the lock of `state`.
    current: watch::Sender<Arc<Connection>>,
    has_master: watch::Sender<bool>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    patience: Patience,
    budget: Budget,
    doubt: Doubt,
    search: Search,
    /// The connections of the search, the oldest first.
    candidates: Vec<Arc<Connection>>,
}

impl State {
    fn end_search(&mut self) {
        self.search = Search::default();
        self.candidates.clear();
    }
}

impl Failover {
    /// `connectors` must not be empty.
    pub(super) fn new(connectors: Vec<Arc<Connector>>) -> Arc<Self> {
        // Clients begin at different masters, so that they share the load.
        let number = rand::rng().random_range(0..connectors.len());
        Arc::new(Self {
            current: watch::Sender::new(Connection::new(number, connectors[number].clone())),
            connectors,
            has_master: watch::Sender::new(true),
            state: Mutex::default(),
        })
    }

    pub(crate) fn masters(&self) -> usize {
        self.connectors.len()
    }

    pub(crate) fn current(&self) -> Arc<Connection> {
        self.current.borrow().clone()
    }

    pub(super) fn moves(&self) -> watch::Receiver<Arc<Connection>> {
        self.current.subscribe()
    }

    pub(super) fn has_master(&self) -> bool {
        *self.has_master.borrow()
    }

    pub(super) fn patience(&self) -> Duration {
        self.state().patience.get(Instant::now())
    }

    pub(super) fn record_call(&self) {
        self.state().budget.record_call();
    }

    pub(super) fn pay_for_repetition(&self) -> bool {
        self.state().budget.spend()
    }

    /// Records that a master has decided a call.
    pub(super) fn record_answer(self: &Arc<Self>, connection: &Arc<Connection>) {
        let mut state = self.state();
        let now = Instant::now();
        connection.liveness().record_answer(now);
        let is_fit = connection.liveness().is_fit();
        if !is_fit {
            // Only a sign of life shows that it has a leader again.
            self.ask(connection, state.patience.get(now), Waiter::Call);
        } else if self.is_current(connection) {
            self.confirm(&mut state, connection);
        }
    }

    /// Switches to the next master after a failure of this one, unless another call has done so.
    /// A client that is throttled stays.
    pub(crate) fn fail_over(&self, failed: &Connection, status: &Status) {
        let mut state = self.state();
        if self.is_current(failed) && !is_throttled(status) {
            state.doubt.begin(Instant::now());
            self.switch(&mut state, self.connect(failed.number + 1), status.message());
        }
    }

    /// Goes back to a master whose answer came before that of the repetition.
    pub(super) fn go_back(&self, from: &Connection, to: &Arc<Connection>) {
        let mut state = self.state();
        if self.is_current(from) && to.liveness().is_fit() {
            self.switch(&mut state, to.clone(), "the first attempt was answered first");
        }
    }

    /// Replaces a connection by another to the same master.
    pub(super) fn reconnect(&self, old: &Connection) {
        let mut state = self.state();
        if self.is_current(old) {
            self.switch(&mut state, self.connect(old.number), "the certificate was refused");
        }
    }

    /// Waits for the next message of a stream, unless the client leaves its master as suspect.
    pub(crate) async fn unless_silent<T>(
        self: &Arc<Self>,
        connection: &Arc<Connection>,
        response: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let silence = async {
            let mut moves = self.moves();
            loop {
                let patience = self.supervise(Waiter::Stream);
                self.ask(connection, patience, Waiter::Stream);
                let now = Instant::now();
                if !self.is_current(connection) && connection.liveness().is_suspect(now) {
                    return no_response();
                }
                let next_check = connection.liveness().next_check(now, patience);
                let _ = tokio::time::timeout_at(next_check.into(), moves.changed()).await;
            }
        };
        tokio::select! {
            biased;
            response = response => response,
            status = silence => Err(status),
        }
    }

    /// Keeps the sign of life going until [`Failover::has_master`] has this value.
    pub(super) async fn wait_until_has_master(self: &Arc<Self>, wanted: bool) {
        let mut has_master = self.has_master.subscribe();
        let mut reached = pin!(async { has_master.wait_for(|has| *has == wanted).await.is_ok() });
        loop {
            let patience = self.supervise(Waiter::Stream);
            let next_check = self.current().liveness().next_check(Instant::now(), patience);
            tokio::select! {
                _ = &mut reached => return,
                () = sleep_until(next_check.into()) => {}
            }
        }
    }

    /// Asks the master in use for a sign of life if one is due, and searches for another while it
    /// is suspect. Returns the patience.
    pub(super) fn supervise(self: &Arc<Self>, waiter: Waiter) -> Duration {
        let mut state = self.state();
        let now = Instant::now();
        let patience = state.patience.get(now);
        let current = self.current();
        self.ask(&current, patience, waiter);

        if current.liveness().is_suspect(now) {
            state.doubt.begin(now);
            self.widen_search(&mut state, now, patience);
            for candidate in &state.candidates {
                self.ask(candidate, patience, Waiter::Stream);
            }
        }

        if state.doubt.is_outage(now) && self.set_has_master(false) {
            tracing::warn!("no master answers and has a leader; still trying");
        }
        patience
    }

    /// Opens another candidate if one is due. One that has not answered yet is never replaced:
    /// further handshakes would only add to an overload.
    fn widen_search(&self, state: &mut State, now: Instant, patience: Duration) {
        let is_full = state.candidates.len() == Search::width(self.masters());
        let unfit = state.candidates.iter().position(|candidate| !candidate.liveness().is_fit());
        if is_full && unfit.is_none() {
            return;
        }

        let Some(offset) = state.search.advance(now, patience, self.masters()) else { return };
        if is_full && let Some(index) = unfit {
            state.candidates.remove(index);
        }
        state.candidates.push(self.connect(self.current().number + offset));
    }

    pub(super) fn ask(
        self: &Arc<Self>,
        connection: &Arc<Connection>,
        patience: Duration,
        waiter: Waiter,
    ) {
        if !connection.liveness().ask(Instant::now(), patience, waiter) {
            return;
        }
        let failover = Arc::downgrade(self);
        connection.probe(move |connection, sign| {
            if let Some(failover) = failover.upgrade() {
                failover.record_sign(connection, &sign);
            }
        });
    }

    fn record_sign(self: &Arc<Self>, connection: &Arc<Connection>, sign: &Sign) {
        let mut state = self.state();
        let now = Instant::now();
        let was_fit = connection.liveness().is_fit();
        connection.liveness().record_sign(now, sign.serves);
        if sign.serves && state.candidates.iter().any(|other| Arc::ptr_eq(other, connection)) {
            state.patience.record_move(now);
            self.switch(&mut state, connection.clone(), "it is silent or has no leader");
        }
        if !self.is_current(connection) {
            return;
        }

        if let Some(round_trip) = sign.round_trip {
            state.patience.record_round_trip(now, round_trip);
        }
        if sign.serves {
            self.confirm(&mut state, connection);
        } else if was_fit && connection.liveness().is_watched(now) {
            // The streams look again only when the next sign is due.
            drop(state);
            self.supervise(Waiter::Call);
        }
    }

    /// The master in use serves.
    fn confirm(&self, state: &mut State, connection: &Connection) {
        state.end_search();
        state.doubt = Doubt::default();
        if self.set_has_master(true) {
            tracing::info!(master = connection.connector.master, "a master serves again");
        }
    }

    fn switch(&self, state: &mut State, to: Arc<Connection>, reason: &str) {
        let from = self.current.send_replace(to.clone());
        state.end_search();
        let [from, to] = [&from.connector.master, &to.connector.master];
        tracing::debug!(from, to, reason, "leaving a master");
    }

    /// Returns whether the value has changed.
    fn set_has_master(&self, value: bool) -> bool {
        self.has_master.send_if_modified(|has_master| std::mem::replace(has_master, value) != value)
    }

    fn connect(&self, number: usize) -> Arc<Connection> {
        Connection::new(number, self.connectors[number % self.masters()].clone())
    }

    pub(super) fn is_current(&self, connection: &Connection) -> bool {
        std::ptr::eq(Arc::as_ptr(&self.current.borrow()), connection)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
