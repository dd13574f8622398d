//! Locks and elections whose clients are killed: processes that use three members of a store
//! through the JSON gateway.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests_e2e::Cluster;

/// A lease of 2 s has to expire first, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

struct Store(Cluster);

impl Store {
    fn up() -> Option<Self> {
        if tests_skip::lacks(&["curl"]) {
            return None;
        }
        Some(Self(Cluster::store(3, "http").expect("a store")))
    }

    /// Starts a call to a member.
    fn start(&self, member: usize, path: &str, body: &Value) -> Child {
        let url = format!("http://{}/v3/{path}", self.0.etcd(member));
        let mut command = Command::new("curl");
        command.args([
            "--silent",
            "--no-buffer",
            "--max-time",
            "30",
            "--data",
            &body.to_string(),
            &url,
        ]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("curl")
    }

    fn call(&self, path: &str, body: &Value) -> Value {
        answer(&self.start(0, path, body).wait_with_output().expect("curl"))
    }

    fn grant(&self, id: u32, ttl: u32) {
        assert_eq!(
            self.call("lease/grant", &json!({ "ID": id, "TTL": ttl }))["ID"],
            id.to_string()
        );
    }

    /// Grants a lease of 2 s, and renews it until the result is dropped. Starting curl can take
    /// longer than that.
    fn grant_and_renew(&self, id: u32) -> mpsc::Sender<()> {
        let (renewals, end) = mpsc::channel();
        let address = self.0.etcd(0);
        let body = json!({ "ID": id }).to_string();
        let headers = format!("host: etcd\r\nconnection: close\r\ncontent-length: {}", body.len());
        let request = format!("POST /v3/lease/keepalive HTTP/1.1\r\n{headers}\r\n\r\n{body}");
        std::thread::spawn(move || {
            while end.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout) {
                let mut stream = TcpStream::connect(address).expect("a connection");
                stream.write_all(request.as_bytes()).expect("a renewal");
                stream.read_to_end(&mut Vec::new()).expect("its answer");
            }
        });
        self.grant(id, 2);
        renewals
    }

    /// Waits until so many clients hold or wait for the lock `l` or the election `e`.
    fn wait_for_queue(&self, name: &str, length: usize) {
        let (key, range_end) = if name == "l" { ("bC8=", "bDA=") } else { ("ZS8=", "ZTA=") };
        let begun = Instant::now();
        let mut found = Value::Null;
        while begun.elapsed() < TIMEOUT {
            found = self.call(
                "kv/range",
                &json!({ "key": key, "range_end": range_end, "keys_only": true }),
            );
            if found["kvs"].as_array().map_or(0, Vec::len) == length {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("not {length} in the queue: {found}");
    }
}

fn answer(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

#[test]
fn lock_skips_clients_that_were_killed() {
    let Some(store) = Store::up() else { return };
    let renewals = store.grant_and_renew(1);
    store.grant(2, 60);
    store.grant(3, 60);
    let held = store.call("lock/lock", &json!({ "name": "bA==", "lease": 1 }));
    assert_eq!(held["key"], "bC8x", "{held}");
    let mut dies = store.start(1, "lock/lock", &json!({ "name": "bA==", "lease": 2 }));
    store.wait_for_queue("l", 2);
    let waits = store.start(2, "lock/lock", &json!({ "name": "bA==", "lease": 3 }));
    // The second client is killed while it waits, and the first stops renewing its lease.
    dies.kill().expect("curl runs");
    dies.wait().expect("curl ends");
    drop(renewals);
    let next = answer(&waits.wait_with_output().expect("curl"));
    assert_eq!(next["key"], "bC8z", "{next}");
    store.wait_for_queue("l", 1);
}

#[test]
fn election_moves_on_when_the_leaders_lease_expires() {
    let Some(store) = Store::up() else { return };
    let renewals = store.grant_and_renew(1);
    store.grant(2, 60);
    let won =
        store.call("election/campaign", &json!({ "name": "ZQ==", "lease": 1, "value": "MQ==" }));
    assert_eq!(won["leader"]["key"], "ZS8x", "{won}");
    let next = store.start(
        1,
        "election/campaign",
        &json!({ "name": "ZQ==", "lease": 2, "value": "Mg==" }),
    );
    store.wait_for_queue("e", 2);
    assert_eq!(store.call("election/leader", &json!({ "name": "ZQ==" }))["kv"]["value"], "MQ==");
    drop(renewals);
    let next = answer(&next.wait_with_output().expect("curl"));
    assert_eq!(next["leader"]["lease"], "2", "{next}");
    assert_eq!(store.call("election/leader", &json!({ "name": "ZQ==" }))["kv"]["value"], "Mg==");
    let lost =
        store.call("election/proclaim", &json!({ "leader": won["leader"], "value": "MQ==" }));
    assert_eq!(lost["message"], "election: not leader", "{lost}");
}
