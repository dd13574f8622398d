//! The key check: before its first encrypted write, a member asks whether a quorum can decrypt it.
//!
//! A member stops at an entry that it cannot decrypt. Without this check, one master with a wrong
//! `secrets.key` would stop all others. One success is enough, because a process keeps its keys.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use raft_proto::peer as pb;
use raft_state::{Action, Command, Keyring, Payload};
use tokio::sync::OnceCell;

use crate::election::timeouts::CALL_TIMEOUT;
use crate::node::context::Context;
use crate::peer::connections::Lane;
use crate::raft::types::is_quorum;

/// The associated data of the sample. No object has this key.
const SAMPLE_KEY: &[u8] = b"key check";
/// The pause before a member is asked again. A write waits meanwhile.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Whether a quorum is known to have this member's active key.
#[derive(Default)]
pub(crate) struct KeyCheck {
    passed: OnceCell<()>,
}

impl KeyCheck {
    /// Whether these commands must wait for [`KeyCheck::run`].
    pub(crate) fn is_needed_for(&self, commands: &[Command]) -> bool {
        let mut writes = commands.iter().flat_map(Command::object_writes);
        !self.passed.initialized()
            && writes.any(|write| matches!(write.action, Action::Put(Payload::Sealed { .. })))
    }

    /// Waits until a quorum has confirmed the key. The error is the refusal for the client.
    pub(crate) async fn run(&self, context: &Context) -> Result<(), String> {
        self.passed.get_or_try_init(|| ask_voters(context)).await.copied()
    }
}

async fn ask_voters(context: &Context) -> Result<(), String> {
    let Payload::Sealed { key_id, nonce, ciphertext, .. } =
        context.config.keyring.seal(SAMPLE_KEY, &[], 0)
    else {
        return Ok(());
    };
    let sample =
        &pb::CheckKeyRequest { header: None, key_id, nonce: nonce.to_vec().into(), ciphertext };

    loop {
        let membership = context.raft.metrics().borrow_watched().membership_config.clone();
        let mut answers = FuturesUnordered::new();
        for id in membership.voter_ids() {
            let voter = membership.get_node(&id).cloned().unwrap_or_default();
            answers.push(async move {
                let answer =
                    tokio::time::timeout(CALL_TIMEOUT, ask(context, id, &voter.peer, sample)).await;
                (id, voter.name, answer)
            });
        }

        let mut holders = BTreeSet::new();
        let mut lacking = Vec::new();
        while let Some((id, name, answer)) = answers.next().await {
            match answer {
                Ok(true) => _ = holders.insert(id),
                Ok(false) => lacking.push(name),
                Err(_) => {}
            }
            if is_quorum(&membership, |id| holders.contains(id)) {
                tracing::debug!(key_id, ?holders, "a quorum has this member's encryption key");
                return Ok(());
            }
        }

        if !lacking.is_empty() {
            lacking.sort();
            let refusal = format!(
                "{} cannot decrypt what {} encrypts: give all masters the same secrets.key, and restart those that had another",
                lacking.join(", "),
                context.config.name
            );
            tracing::error!("an encrypted write is refused: {refusal}");
            return Err(refusal);
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Asks a member whether it has the key, until it answers.
async fn ask(context: &Context, id: u64, address: &str, sample: &pb::CheckKeyRequest) -> bool {
    if id == context.id() {
        return true;
    }
    let peers = &context.peers;
    loop {
        if let Ok(mut client) = peers.client(id, address, Lane::Control) {
            let request = pb::CheckKeyRequest { header: peers.headers.to(id), ..sample.clone() };
            if let Ok(answer) = client.check_key(request).await.map(tonic::Response::into_inner)
                && peers.headers.check(answer.header.as_ref()).is_ok()
            {
                return answer.has_key;
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Whether a keyring decrypts another member's sample.
pub(crate) fn has_key(keyring: &dyn Keyring, sample: &pb::CheckKeyRequest) -> bool {
    let Ok(nonce) = sample.nonce[..].try_into() else { return false };
    keyring.open(SAMPLE_KEY, sample.key_id, nonce, &sample.ciphertext).is_some()
}
