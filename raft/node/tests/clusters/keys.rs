//! A member whose encryption key differs from the others'.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raft_node::{Keyring, Node, NodeConfig};
use raft_state::store::{ProposeError, Store};
use raft_state::{Action, Command, Expect, ObjectCommand, Outcome, Payload};

use crate::cluster::{Cluster, TIMEOUT, key, sees, wait_for};

/// Marks values with its number, and opens only those.
struct NumberedKey(u8);

impl Keyring for NumberedKey {
    fn open(&self, _: &[u8], _: u32, nonce: &[u8; 12], ciphertext: &[u8]) -> Option<Bytes> {
        (nonce[0] == self.0).then(|| Bytes::copy_from_slice(ciphertext))
    }

    fn seal(&self, _: &[u8], json: &[u8], splice_at: u32) -> Payload {
        Payload::Sealed {
            key_id: 1,
            nonce: [self.0; 12],
            ciphertext: Bytes::copy_from_slice(json),
            splice_at,
        }
    }
}

async fn start(cluster: &Cluster, id: u64, key_number: u8) -> Option<Arc<Node>> {
    let config = NodeConfig { keyring: Arc::new(NumberedKey(key_number)), ..cluster.config(id) };
    Some(cluster.try_start(config).await.expect("a start"))
}

async fn write_secret(node: &Node, key_number: u8) -> Result<Vec<Outcome>, ProposeError> {
    let action =
        Action::Put(NumberedKey(key_number).seal(b"", br#"{"metadata":{"name":"secret"}}"#, 13));
    let write = ObjectCommand { key: key("secret"), epoch: None, expect: Expect::Absent, action };
    node.propose(vec![Command::Object(write)], Instant::now() + TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_another_key_neither_writes_nor_applies() {
    let (mut cluster, exits) = Cluster::new_with_exits(3);
    let starts = [(1, 7), (2, 7), (3, 8)].map(|(id, key_number)| start(&cluster, id, key_number));
    cluster.nodes = futures::future::join_all(starts).await;
    cluster.settle().await;

    let Err(ProposeError::NotApplied(why)) = write_secret(cluster.node(3), 8).await else {
        panic!("not refused")
    };
    assert!(why.to_string().contains("m1, m2 cannot decrypt what m3 encrypts"), "{why}");
    cluster.create_one(3).await;

    let outcomes = write_secret(cluster.node(1), 7).await.expect("a quorum has the key");
    assert!(matches!(outcomes[..], [Outcome::Done { .. }]), "{outcomes:?}");
    let (member, why) = wait_for("an exit", || exits.lock().unwrap().first().cloned()).await;
    assert!(member == 3 && why.contains("wrong key"), "{member}: {why}");

    cluster.kill(3).await;
    cluster.nodes[2] = start(&cluster, 3, 7).await;
    assert_eq!(cluster.node(3).id(), 3, "it was not fenced");
    assert!(sees(cluster.node(3), "secret").await);
}
