//! A client of transactions over objects and keys. Each attempt goes to a random member.

use std::future::poll_fn;
use std::sync::Arc;

use api_rest::Identity;
use api_rest::transaction::{Call, Done, Failure, Transaction};
use futures::FutureExt;
use http::{Extensions, HeaderMap, HeaderValue};
use raft_state::store::Store;
use tokio::runtime::{Builder, Runtime};

use crate::common::client_history::TransferAnswer;
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;

/// The deadline that the member gets. It compares that with the machine's clock, so no run may
/// reach it: the client gives up instead.
const DEADLINE_US: u64 = 86_400_000_000;
/// The client gives up within one of these times. After the short ones its attempt is mostly still
/// under way, and races with the next.
const PATIENCE_US: [u64; 4] = [5_000, 50_000, 2_000_000, 2_000_000];

/// An administrator's client.
pub struct TransactionClient {
    cluster: Arc<Cluster>,
    rng: Rng,
    /// REST's filters set tokio's timers, and a world's clients have no runtime. This one never
    /// runs, so none of them fires.
    timers: Runtime,
}

impl TransactionClient {
    /// A client of this cluster.
    pub fn new(cluster: Arc<Cluster>, rng: Rng) -> Self {
        let timers = Builder::new_current_thread().enable_time().start_paused(true).build();
        Self { cluster, rng, timers: timers.expect("a runtime without threads") }
    }

    /// One attempt with a request id; `None` if it is worth another.
    pub async fn attempt(&mut self, id: &str, transaction: Transaction) -> Option<TransferAnswer> {
        let store = self.cluster.pick(&mut self.rng)?;
        let patience_max_us = *self.rng.pick(&PATIENCE_US)?;
        let patience = self.cluster.clock.sleep(self.rng.between(1, patience_max_us));

        let mut call = self.call(store, id, transaction).boxed();
        let call = poll_fn(|context| {
            let _timers = self.timers.enter();
            call.poll_unpin(context)
        });
        let answer = tokio::select! {
            biased;
            answer = call => answer,
            () = patience => return None,
        };

        match answer {
            Ok(Done { succeeded: true, revision, .. }) => Some(TransferAnswer::Applied(revision)),
            Ok(_) => Some(TransferAnswer::Unmet),
            Err(Failure { status, .. }) => match status["code"].as_u64() {
                Some(429 | 500..) => None,
                _ => Some(TransferAnswer::Refused(status.to_string())),
            },
        }
    }

    async fn call(
        &self,
        store: Arc<dyn Store>,
        id: &str,
        transaction: Transaction,
    ) -> Result<Done, Failure> {
        let mut headers = HeaderMap::new();
        headers.insert("idempotency-key", HeaderValue::from_str(id).expect("an id in ASCII"));
        let mut extensions = Extensions::new();
        extensions.insert(Identity::new("admin", vec!["system:masters".to_owned()]));
        let clock = &self.cluster.clock;
        let deadline = clock.instant(clock.now_us() + DEADLINE_US);

        let api = super::api(store);
        let call = Call::begin(api, &headers, &extensions, id.as_bytes(), deadline).await?;
        call.run(transaction).await
    }
}
