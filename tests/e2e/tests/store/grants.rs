//! Grants of keys: random rules, users and calls with keys, beside a model that judges key by key.
//! Also the end of a grantee's watches, and its part of the memory budget.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use api_client::v1::objects_client::ObjectsClient;
use api_client::v1::store_client::StoreClient;
use api_client::{Config, Error, Freshness, v1};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use tests_e2e::{Client, Cluster};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Status};

use crate::transactions;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const READ: &str = "read-keys";
const WRITE: &str = "write-keys";
const USERS: [&str; 2] = ["ada", "bob"];
const KEYS: [&str; 10] =
    ["/a", "/a/", "/a/1", "/a/2", "/a0", "/b/1", "/r", "/registry/x", "/s", "z"];
const PATTERNS: [&str; 9] =
    ["*", "/*", "/a*", "/a/*", "/a/1", "/a0*", "/b/*", "/r*", "/registry/*"];
const VERBS: [&[&str]; 6] =
    [&[READ], &[WRITE], &[READ, WRITE], &[WRITE, "*", READ], &["*"], &["get", "post"]];
const SEEDS: u64 = 30;
const CALLS_PER_SEED: usize = 40;

/// Creates a ServiceAccount with a ClusterRole of its name, and returns its token.
async fn create_user(admin: &Client, name: &str) -> Result<String> {
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    let named = json!({"metadata": {"name": name}});
    let binding = json!({
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": name}],
    });
    admin.post(accounts, &named).await?.ok()?;
    admin.post(&format!("{RBAC}/clusterroles"), &named).await?.ok()?;
    admin.post(&format!("{RBAC}/clusterrolebindings"), &binding).await?.ok()?;
    let issued = admin.post(&format!("{accounts}/{name}/token"), &json!({})).await?.success()?;
    Ok(issued["status"]["token"].as_str().context("a token")?.to_owned())
}

type Rules = Vec<(&'static str, &'static [&'static str])>;

async fn set_rules(admin: &Client, name: &str, rules: &Rules) -> Result<()> {
    let rules = rules.iter().map(|(url, verbs)| json!({"nonResourceURLs": [url], "verbs": verbs}));
    let patch = json!({"rules": rules.collect::<Value>()});
    admin.merge(&format!("{RBAC}/clusterroles/{name}"), &patch).await?.ok()
}

/// What one user may do.
struct Model<'a> {
    rules: &'a Rules,
    /// The lease of each key that has one.
    leases: &'a BTreeMap<String, i64>,
}

impl Model<'_> {
    fn patterns(&self, verb: &str) -> impl Iterator<Item = &str> {
        self.rules.iter().filter(move |(_, verbs)| verbs.contains(&verb)).map(|(url, _)| *url)
    }

    fn allows_key(&self, verb: &str, key: &str) -> bool {
        let matches =
            |url: &str| url.strip_suffix('*').map_or(url == key, |it| key.starts_with(it));
        !key.starts_with("/registry/") && self.patterns(verb).any(matches)
    }

    /// Tries the range's start, and each key at which the rules' answer can turn to "no".
    fn allows_range(&self, verb: &str, keys: Option<&v1::KeyRange>) -> bool {
        let keys = keys.expect("a range");
        let start = str::from_utf8(&keys.start).expect("text");
        let contains = |key: &str| match &keys.end {
            None => key == start,
            Some(v1::key_range::End::Prefix(_)) => key.starts_with(start),
            Some(v1::key_range::End::ToLast(_)) => key >= start,
            Some(v1::key_range::End::Before(end)) => key >= start && key.as_bytes() < &end[..],
        };
        let edges = ["0", "/b", "/a0", "/a/1\0", "/a1", "/b0", "/s", "/registry/", start];
        edges.into_iter().filter(|key| contains(key)).all(|key| self.allows_key(verb, key))
    }

    fn allows_lease(&self, verb: &str, id: i64) -> bool {
        let mut keys = self.leases.iter().filter(|(_, lease)| **lease == id);
        self.patterns(verb).next().is_some() && keys.all(|(key, _)| self.allows_key(verb, key))
    }

    fn allows_txn(&self, txn: &v1::TxnRequest) -> bool {
        let allows_op = |op: &v1::Op| match op.op.as_ref().expect("an operation") {
            v1::op::Op::Range(read) => self.allows_range(READ, read.keys.as_ref()),
            v1::op::Op::Delete(delete) => self.allows_range(WRITE, delete.keys.as_ref()),
            v1::op::Op::Put(put) => {
                self.allows_key(WRITE, str::from_utf8(&put.key).expect("text"))
                    && (put.lease == 0 || self.allows_lease(WRITE, put.lease))
            }
            v1::op::Op::Txn(nested) => self.allows_txn(nested),
        };
        let has_rules = self.patterns(READ).chain(self.patterns(WRITE)).next().is_some();
        has_rules
            && txn.compares.iter().all(|compare| self.allows_range(READ, compare.keys.as_ref()))
            && txn.then.iter().chain(&txn.otherwise).all(allows_op)
    }
}

fn pick<T: Copy>(rng: &mut StdRng, all: &[T]) -> T {
    *all.choose(rng).expect("a choice")
}

/// `kinds` is 2 for a key or a prefix, and 4 for any range.
fn random_range(rng: &mut StdRng, kinds: u8) -> Option<v1::KeyRange> {
    use v1::key_range::End;
    let at = rng.random_range(0..KEYS.len() - 1);
    let end = match rng.random_range(0..kinds) {
        0 => None,
        1 => Some(End::Prefix(true)),
        2 => Some(End::Before(pick(rng, &KEYS[at + 1..]).into())),
        _ => Some(End::ToLast(true)),
    };
    Some(v1::KeyRange { start: KEYS[at].into(), end })
}

fn random_txn(rng: &mut StdRng, leases: &[i64], depth: u8) -> v1::TxnRequest {
    use v1::op::Op;
    let op = match rng.random_range(0..4 + u8::from(depth > 0)) {
        0 => Op::Range(v1::RangeOp { keys: random_range(rng, 4), ..Default::default() }),
        1 => Op::Delete(v1::DeleteOp { keys: random_range(rng, 4) }),
        2 | 3 => Op::Put(v1::PutOp {
            key: pick(rng, &KEYS).into(),
            lease: pick(rng, leases),
            ..Default::default()
        }),
        _ => Op::Txn(random_txn(rng, leases, depth - 1)),
    };
    let mut txn = v1::TxnRequest::default();
    if rng.random_bool(0.3) {
        let operand = Some(v1::compare::Operand::Version(0));
        txn.compares.push(v1::Compare {
            keys: random_range(rng, 4),
            operand,
            ..Default::default()
        });
    }
    let branch = if rng.random_bool(0.7) { &mut txn.then } else { &mut txn.otherwise };
    branch.push(v1::Op { op: Some(op) });
    txn
}

/// A transaction with one write of keys, and the model's verdict. The users have no right on
/// objects.
fn random_transaction(
    rng: &mut StdRng,
    model: &Model<'_>,
    leases: &[i64],
) -> (v1::TransactRequest, bool) {
    use v1::write::Write;
    let (txn, write) = loop {
        let txn = random_txn(rng, leases, 0);
        match txn.then.first().and_then(|op| op.op.clone()) {
            Some(v1::op::Op::Put(put)) => break (txn, Write::Put(put)),
            Some(v1::op::Op::Delete(delete)) => break (txn, Write::DeleteKeys(delete)),
            _ => {}
        }
    };
    let is_allowed = model.allows_txn(&txn);
    let mut request =
        v1::TransactRequest { compares: txn.compares, ..transactions::transaction([write]) };
    if rng.random_bool(0.2) {
        let expect = Some(v1::object_condition::Expect::Absent(true));
        request.conditions.push(v1::ObjectCondition { target: transactions::map("a"), expect });
        return (request, false);
    }
    (request, is_allowed)
}

/// A connection without credentials or retries.
async fn bare_channel(cluster: &Cluster) -> Result<Channel> {
    let ca = Certificate::from_pem(std::fs::read(cluster.dir().join("ca.crt"))?);
    let endpoint = Endpoint::from_shared(format!("https://{}", cluster.api(0)))?;
    Ok(endpoint.tls_config(ClientTlsConfig::new().ca_certificate(ca))?.connect().await?)
}

fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let header = format!("Bearer {token}").parse().expect("a header");
    request.metadata_mut().insert("authorization", header);
    request
}

/// Makes a random call. Returns its method, the model's verdict, and the answer.
async fn random_call(
    rng: &mut StdRng,
    channel: &Channel,
    token: &str,
    model: &Model<'_>,
    leases: &[i64],
) -> (&'static str, bool, Result<(), Status>) {
    let lease = v1::LeaseRef { id: pick(rng, &leases[1..]) };
    let mut store = StoreClient::new(channel.clone());
    match rng.random_range(0..18) {
        0 => {
            let key = pick(rng, &KEYS);
            let get = v1::GetRequest { key: key.into(), ..Default::default() };
            ("Get", model.allows_key(READ, key), store.get(with_token(token, get)).await.map(drop))
        }
        1 | 2 => {
            let mut list = v1::ListRequest { keys: random_range(rng, 4), ..Default::default() };
            if let Some(v1::KeyRange { end: Some(v1::key_range::End::Prefix(_)), .. }) = list.keys {
                list.separator = pick(rng, &["", "/"]).into();
            }
            let is_allowed = model.allows_range(READ, list.keys.as_ref());
            ("List", is_allowed, store.list(with_token(token, list)).await.map(drop))
        }
        3 => {
            let watch = v1::WatchRequest {
                keys: random_range(rng, 2),
                initial: rng.random(),
                ..Default::default()
            };
            let is_allowed = model.allows_range(READ, watch.keys.as_ref());
            ("Watch", is_allowed, store.watch(with_token(token, watch)).await.map(drop))
        }
        4 => {
            let grant = with_token(token, v1::GrantLeaseRequest { ttl_seconds: 600 });
            ("GrantLease", model.allows_lease(WRITE, -1), store.grant_lease(grant).await.map(drop))
        }
        5 => {
            let answer = store.renew_lease(with_token(token, lease)).await.map(drop);
            ("RenewLease", model.allows_lease(WRITE, lease.id), answer)
        }
        6 => {
            let answer = store.get_lease(with_token(token, lease)).await.map(drop);
            ("GetLease", model.allows_lease(READ, lease.id), answer)
        }
        7 => {
            let answer = store.revoke_lease(with_token(token, lease)).await.map(drop);
            ("RevokeLease", model.allows_lease(WRITE, lease.id), answer)
        }
        8..=11 => {
            let (request, is_allowed) = random_transaction(rng, model, leases);
            let mut objects = ObjectsClient::new(channel.clone());
            ("Transact", is_allowed, objects.transact(with_token(token, request)).await.map(drop))
        }
        12 => {
            // No grant of keys reaches an object.
            let watch =
                v1::WatchBatchesRequest { target: transactions::map(""), ..Default::default() };
            let mut objects = ObjectsClient::new(channel.clone());
            ("WatchBatches", false, objects.watch_batches(with_token(token, watch)).await.map(drop))
        }
        _ => {
            let txn = random_txn(rng, leases, 2);
            ("Txn", model.allows_txn(&txn), store.txn(with_token(token, txn)).await.map(drop))
        }
    }
}

/// All keys but Kubernetes' objects, by the administrator's eyes.
async fn entries(admin: &api_client::Client) -> Result<Vec<v1::Entry>> {
    let mut found = Vec::new();
    for key in KEYS {
        found.extend(admin.get(key, Freshness::Linearizable).await?.0);
    }
    Ok(found)
}

#[tokio::test(flavor = "multi_thread")]
async fn random_calls_are_refused_as_the_model_says() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let rest = cluster.client(0).await?;
    let admin = Config::from_kubeconfig(&cluster.dir().join("kubeconfig"))?.connect()?;
    let tokens = [create_user(&rest, USERS[0]).await?, create_user(&rest, USERS[1]).await?];
    transactions::connect_when_ready(&cluster, 0).await?;
    let channel = bare_channel(&cluster).await?;

    let mut outcomes = BTreeSet::new();
    for seed in 0..SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut rules: [Rules; 2] = Default::default();
        for (name, own) in USERS.into_iter().zip(&mut rules) {
            for _ in 0..rng.random_range(0..5) {
                own.push((pick(&mut rng, &PATTERNS), pick(&mut rng, &VERBS)));
            }
            set_rules(&rest, name, own).await?;
        }
        let mut leases = vec![0];
        for _ in 0..3 {
            let lease = admin.grant_lease(600).await?.id;
            let put =
                v1::PutOp { key: pick(&mut rng, &KEYS[..7]).into(), lease, ..Default::default() };
            let then = vec![v1::Op { op: Some(v1::op::Op::Put(put)) }];
            admin.txn(v1::TxnRequest { then, ..Default::default() }).await?;
            leases.push(lease);
        }

        let mut before = entries(&admin).await?;
        for step in 0..CALLS_PER_SEED {
            let user = rng.random_range(0..USERS.len());
            let attached =
                before.iter().map(|it| (String::from_utf8_lossy(&it.key).into(), it.lease));
            let model = Model { rules: &rules[user], leases: &attached.collect() };
            let (method, is_allowed, answer) =
                random_call(&mut rng, &channel, &tokens[user], &model, &leases).await;

            let at = format!("seed {seed}, step {step}: {method} by {:?}: {answer:?}", rules[user]);
            match answer.as_ref().map_err(Status::code) {
                // A lease may have been revoked.
                Ok(()) | Err(Code::NotFound) => assert!(is_allowed, "{at}"),
                Err(code) => assert!(code == Code::PermissionDenied && !is_allowed, "{at}"),
            }
            outcomes.insert((method, is_allowed));

            let after = entries(&admin).await?;
            for changed in
                before.iter().chain(&after).filter(|it| before.contains(it) != after.contains(it))
            {
                assert!(
                    is_allowed && model.allows_key(WRITE, str::from_utf8(&changed.key)?),
                    "{at}"
                );
            }
            before = after;
        }
    }
    assert_eq!(
        outcomes.len(),
        2 * 9 + 1,
        "each method with keys was allowed and refused: {outcomes:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grantee_holds_a_lock_and_its_watch_ends_with_its_grant() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let rest = cluster.client(0).await?;
    std::fs::write(cluster.dir().join("token"), create_user(&rest, "shop").await?)?;
    let shop =
        Config::from_service_account(cluster.dir(), &cluster.api(1).to_string())?.connect()?;
    let refusal = |error: Error| {
        assert_eq!(error.code(), Some(Code::PermissionDenied));
        format!("{error:?}").replace('\\', "")
    };

    // As cluster-admin has it.
    set_rules(&rest, "shop", &vec![("*", &["*"])]).await?;
    assert!(refusal(shop.put("/shop/a", "").await.unwrap_err()).contains("write-keys"));

    set_rules(&rest, "shop", &vec![("/shop/*", &[READ, WRITE])]).await?;
    let mut watch = shop.watch("/shop/a", Some(shop.put("/shop/a", "1").await? - 1));
    while watch.next().await?.is_empty() {}
    let lock = async {
        // Locks need request ids, which a new cluster takes once it knows its feature level.
        while shop.with_request_id("probe")?.delete("/shop/probe").await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        shop.lock("/shop/lock", 600).await
    };
    tokio::time::timeout(Duration::from_secs(60), lock).await??.release().await?;
    let said = refusal(shop.put("/other", "").await.unwrap_err());
    assert!(said.contains(r#"{nonResourceURLs: ["/other"], verbs: ["write-keys"]}"#), "{said}");
    refusal(shop.cluster_status().await.unwrap_err());

    set_rules(&rest, "shop", &vec![("/shop/*", &[WRITE])]).await?;
    let end = async {
        loop {
            if let Err(error) = watch.next().await {
                return error;
            }
        }
    };
    assert!(refusal(tokio::time::timeout(Duration::from_secs(60), end).await?).contains(READ));
    Ok(())
}

/// A client of a new user, with both verbs on a prefix. It reads its token from `NAME/token`.
async fn grantee(cluster: &Cluster, name: &str, url: &'static str) -> Result<api_client::Client> {
    let rest = cluster.client(0).await?;
    let dir = cluster.dir().join(name);
    std::fs::create_dir(&dir)?;
    std::fs::copy(cluster.dir().join("ca.crt"), dir.join("ca.crt"))?;
    std::fs::write(dir.join("token"), create_user(&rest, name).await?)?;
    set_rules(&rest, name, &vec![(url, &[READ, WRITE])]).await?;
    Ok(Config::from_service_account(&dir, &cluster.api(0).to_string())?.connect()?)
}

async fn next_value(watch: &mut api_client::Watch) -> Result<String, Error> {
    loop {
        let events = tokio::time::timeout(Duration::from_secs(60), watch.next()).await;
        if let Some(entry) = events.expect("an event")?.pop().and_then(|event| event.entry) {
            return Ok(String::from_utf8_lossy(&entry.value).into_owned());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_end_with_their_token_and_resume_with_a_renewed_one() -> Result<()> {
    const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
    const MAPS: &str = "/api/v1/namespaces/default/configmaps";
    let cluster = Cluster::up(1, 0)?;
    let rest = cluster.client(0).await?;
    let admin = Config::from_kubeconfig(&cluster.dir().join("kubeconfig"))?.connect()?;
    let shop = grantee(&cluster, "shop", "/shop/*").await?;
    let rules = json!({"rules": [
        {"nonResourceURLs": ["/shop/*"], "verbs": [READ]},
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["watch"]},
    ]});
    rest.merge(&format!("{RBAC}/clusterroles/shop"), &rules).await?.ok()?;

    let created = rest.post(MAPS, &json!({"metadata": {"name": "a"}})).await?.success()?;
    let mut keys = shop.watch("/shop/", Some(admin.put("/shop/a", "").await?));
    let mut objects = shop.watch_objects(v1::WatchObjectsRequest {
        target: Some(v1::ObjectRef {
            api_version: "v1".to_owned(),
            resource: "configmaps".to_owned(),
            namespace: "default".to_owned(),
            name: "a".to_owned(),
            ..Default::default()
        }),
        resource_version: created["metadata"]["resourceVersion"]
            .as_str()
            .context("a version")?
            .to_owned(),
        ..Default::default()
    })?;
    // What each watch yields after a change.
    let mut change = async |value: &str| -> Result<[Result<String, Option<Code>>; 2]> {
        admin.put("/shop/a", value.to_owned()).await?;
        rest.merge(&format!("{MAPS}/a"), &json!({"data": {"v": value}})).await?.ok()?;
        let event = tokio::time::timeout(Duration::from_secs(60), objects.next()).await?;
        let of_object = event.map(|event| {
            let map: Value =
                serde_json::from_slice(&event.object.expect("a map").json).expect("JSON");
            map["data"]["v"].as_str().unwrap_or_default().to_owned()
        });
        Ok([next_value(&mut keys).await, of_object].map(|seen| seen.map_err(|error| error.code())))
    };
    assert_eq!(change("first").await?, [Ok("first".to_owned()), Ok("first".to_owned())]);

    // The old token ends, and the file has a new one.
    rest.delete(&format!("{ACCOUNTS}/shop")).await?.ok()?;
    rest.post(ACCOUNTS, &json!({"metadata": {"name": "shop"}})).await?.ok()?;
    let issued = rest.post(&format!("{ACCOUNTS}/shop/token"), &json!({})).await?.success()?;
    let token = issued["status"]["token"].as_str().context("a token")?;
    std::fs::write(cluster.dir().join("shop/token"), token)?;
    assert_eq!(change("renewed").await?, [Ok("renewed".to_owned()), Ok("renewed".to_owned())]);

    rest.delete(&format!("{ACCOUNTS}/shop")).await?.ok()?;
    let refused = Err(Some(Code::Unauthenticated));
    assert_eq!(change("secret").await?, [refused.clone(), refused]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grantee_that_fills_the_store_in_a_burst_is_refused_alone() -> Result<()> {
    let cluster = Cluster::with_variables(1, 0, &[("TRIREME_MEMORY_BUDGET", "8Mi")])?;
    let rest = cluster.client(0).await?;
    let queue = grantee(&cluster, "queue", "/queue/*").await?;
    let shop = grantee(&cluster, "shop", "/shop/*").await?;

    // Twice the budget, all at once.
    let store = StoreClient::new(bare_channel(&cluster).await?);
    let token = std::fs::read_to_string(cluster.dir().join("queue/token"))?;
    let puts = (0..160).map(|number| {
        let key = format!("/queue/{number}").into();
        let put = v1::PutOp { key, value: vec![0; 100_000].into(), lease: 0 };
        let then = vec![v1::Op { op: Some(v1::op::Op::Put(put)) }];
        let txn = v1::TxnRequest { then, ..Default::default() };
        let request = with_token(&token, txn);
        let mut store = store.clone();
        async move { store.txn(request).await }
    });
    let answers = futures::future::join_all(puts).await;
    let refusals: Vec<Status> = answers.into_iter().filter_map(Result::err).collect();
    assert!((93..120).contains(&refusals.len()), "{}", refusals.len());
    for refusal in refusals {
        assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
        assert!(refusal.message().contains(r#"cannot grow "/queue/*""#), "{refusal}");
    }

    transactions::connect_when_ready(&cluster, 0).await?;
    let put = v1::PutOp { key: "/queue/last".into(), value: vec![0; 100_000].into(), lease: 0 };
    let request = with_token(&token, transactions::transaction([v1::write::Write::Put(put)]));
    let refusal =
        transactions::transact(&bare_channel(&cluster).await?, request).await.unwrap_err();
    assert!(refusal.message().contains(r#"cannot grow "/queue/*""#), "{refusal}");

    shop.put("/shop/a", vec![0; 100_000]).await?;
    let map = json!({"metadata": {"name": "a"}, "data": {"a": "x".repeat(100_000)}});
    rest.post("/api/v1/namespaces/default/configmaps", &map).await?.ok()?;
    for (client, name) in [(&shop, "/shop/lock"), (&queue, "/queue/lock")] {
        client.lock(name, 600).await?.release().await?;
    }

    for number in 0..160 {
        queue.delete(format!("/queue/{number}")).await?;
    }
    queue.put("/queue/again", vec![0; 100_000]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_stays_its_creators_whoever_attaches_keys() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let rest = cluster.client(0).await?;
    let worker = grantee(&cluster, "worker", "/workers/*").await?;
    let sibling = grantee(&cluster, "sibling", "/workers/*").await?;
    let scheduler = grantee(&cluster, "scheduler", "/*").await?;
    let lease = worker.grant_lease(600).await?.id;
    let attach = async |client: &api_client::Client, key: &'static str| {
        let put = v1::op::Op::Put(v1::PutOp { key: key.into(), lease, ..Default::default() });
        let then = vec![v1::Op { op: Some(put) }];
        client.txn(v1::TxnRequest { then, ..Default::default() }).await
    };
    let renew = async |client: &api_client::Client| {
        client.renew_lease(lease).await.map(drop).map_err(|error| error.code())
    };

    attach(&scheduler, "/assignments/1").await?;
    attach(&worker, "/workers/1").await?;
    assert_eq!(renew(&worker).await, Ok(()));
    assert_eq!(renew(&sibling).await, Err(Some(Code::PermissionDenied)));

    set_rules(&rest, "worker", &vec![("/workers/*", &[READ])]).await?;
    assert_eq!(renew(&worker).await, Err(Some(Code::PermissionDenied)));
    set_rules(&rest, "worker", &vec![("/elsewhere/*", &[WRITE])]).await?;
    assert_eq!(renew(&worker).await, Ok(()));
    assert_eq!(worker.revoke_lease(lease).await?.deleted, 2);
    Ok(())
}
