//! The cluster as the undo that ships reaches it in a world: requests go to one random member until
//! one fails, as with the real client.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api_json::{Value, json};
use api_kinds::registry;
use api_rest::Identity;
use api_rest::loopback::{Address, Caller, Verb};
use api_types::meta::APIResource;
use api_types::typed;
use raft_state::Snapshot;
use raft_state::object_history::{HistoryReader, PastVersion, Scope};
use raft_state::store::{BoxFuture, ReadLevel, Store};
use tests_solo::TestKeyring;
use trireme_undo::api::{Api, Changes, Error, Request, Resource};
use trireme_undo::change::{Change, Key, meta};

use crate::common::cluster::Cluster;
use crate::common::rng::Rng;

/// How long a request may take.
const LIMIT_US: u64 = 2_000_000;
/// One write in so many of a thousand is not sent, so that many undos are interrupted.
const LOST_PERMILLE: u64 = 50;

/// The resources in a namespace that it knows, each with its API version and its kind.
pub const RESOURCES: [(&str, &str, &str); 5] = [
    ("configmaps", "v1", "ConfigMap"),
    ("secrets", "v1", "Secret"),
    ("services", "v1", "Service"),
    ("deployments", "apps/v1", "Deployment"),
    ("replicasets", "apps/v1", "ReplicaSet"),
];

/// A person's client. Its writes name their author; those of the managers name none, and so count
/// as the system's.
pub struct UndoClient {
    cluster: Arc<Cluster>,
    rng: Mutex<Rng>,
    connection: Mutex<Option<Arc<dyn Store>>>,
    /// The program's name in the history.
    program: &'static str,
}

/// The key of an object of one of [`RESOURCES`].
pub fn key((resource, api_version, _): (&str, &str, &str), namespace: &str, name: &str) -> Key {
    let group = api_version.split_once('/').map_or("", |(group, _)| group).to_owned();
    Key { group, ..Key::core(resource, namespace, name) }
}

fn unanswered(why: impl ToString) -> Error {
    Error { code: 0, message: why.to_string() }
}

fn parse(json: &[u8]) -> Value {
    api_json::from_slice(json).expect("a stored object")
}

/// The inverse of [`Key::path`].
fn address(path: &str) -> Address {
    let parts: Vec<&str> = path.split('/').collect();
    let (group, rest) = if parts[1] == "api" { ("", &parts[3..]) } else { (parts[2], &parts[4..]) };
    let (namespace, rest) = if rest.len() > 2 { (rest[1], &rest[2..]) } else { ("", rest) };
    let kind = registry::by_plural(group, rest[0]).expect("a built-in kind");
    let name = rest.get(1).copied().unwrap_or_default().to_owned();
    Address { group: kind.group, plural: kind.plural, namespace: namespace.to_owned(), name }
}

fn get(snapshot: &Snapshot, address: &Address) -> Result<Value, Error> {
    let kind = registry::by_plural(address.group, address.plural).expect("a built-in kind");
    let key = kind.key(&address.namespace, &address.name);
    if address.name.is_empty() {
        let items: Vec<Value> =
            snapshot.range(key.as_bytes(), None).map(|entry| parse(&entry.value())).collect();
        return Ok(json!({"items": items}));
    }
    let found = snapshot.get(key.as_bytes()).map(|entry| parse(&entry.value()));
    found.ok_or_else(|| Error { code: 404, message: format!("{key} is not found") })
}

/// The changes in a namespace, and of the namespace.
fn changes(reader: &mut HistoryReader<'_>, namespace: &str, since: u64) -> Result<Vec<Change>> {
    ensure!(reader.is_whole(), "no history is kept");
    let (mut changes, mut after) = (Vec::new(), since.saturating_sub(1));
    while let Some(change) = reader.next_change(Scope::Namespace(namespace.as_bytes()), after)? {
        after = change.revision;
        let mut version = |revision| match reader.version_at(&change.key, revision, &TestKeyring)? {
            PastVersion::Present(entry) => anyhow::Ok(parse(&entry.value())),
            PastVersion::Absent | PastVersion::NotDecryptable => Ok(Value::Null),
        };
        let (previous, object) = (version(after - 1)?, version(after)?);
        let about = meta(if object.is_null() { &previous } else { &object });
        let parts: Vec<&str> = str::from_utf8(&change.key)?.split('/').collect();
        let group = if parts[2] == "core" { "" } else { parts[2] }.to_owned();
        let (key, uid) = (
            Key { group, ..Key::core(parts[3], about.namespace(), about.name()) },
            about.uid().to_owned(),
        );
        let (user, client) = (change.user, change.client);
        changes.push(Change {
            revision: after,
            user,
            client,
            key,
            uid,
            previous,
            object,
            ..Change::default()
        });
    }
    changes.retain(|change| !change.is_event());
    Ok(changes)
}

impl UndoClient {
    /// A client under a program's name.
    pub fn new(cluster: Arc<Cluster>, rng: Rng, program: &'static str) -> Self {
        Self { cluster, rng: Mutex::new(rng), connection: Mutex::default(), program }
    }

    fn draw<T>(&self, draw: impl FnOnce(&mut Rng) -> T) -> T {
        draw(&mut self.rng.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn member(&self) -> Result<Arc<dyn Store>, Error> {
        let mut connection = self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        if connection.is_none() {
            *connection = self.draw(|rng| self.cluster.pick(rng));
        }
        connection.clone().ok_or_else(|| unanswered("no member serves"))
    }

    async fn leaving_on_failure<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let answer = request.await;
        if answer.as_ref().is_err_and(|error| ![404, 409].contains(&error.code)) {
            *self.connection.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        answer
    }

    fn deadline(&self) -> Instant {
        self.cluster.clock.instant(self.cluster.clock.now_us() + LIMIT_US)
    }

    async fn serve(&self, path: &str, request: Request<'_>) -> Result<Value, Error> {
        let (store, mut address) = (self.member()?, address(path));
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let verb = match request {
            Request::Get => {
                return get(
                    &store
                        .read(ReadLevel::Linearizable, self.deadline())
                        .await
                        .map_err(unanswered)?,
                    &address,
                );
            }
            _ if self.program != "user" && self.draw(|rng| rng.permille(LOST_PERMILLE)) => {
                return Err(unanswered("lost"));
            }
            Request::Create(object) => {
                meta(object).name().clone_into(&mut address.name);
                Verb::Create(object.clone())
            }
            Request::Update(object) => Verb::Update(object.clone()),
            Request::Delete(options) => Verb::Delete {
                uid: text(&options["preconditions"]["uid"]),
                at: text(&options["preconditions"]["resourceVersion"])
                    .and_then(|at| at.parse().ok()),
                grace_period_s: None,
                propagation: ["Background", "Foreground", "Orphan"]
                    .into_iter()
                    .find(|it| options["propagationPolicy"] == *it),
            },
        };
        let caller = Caller {
            identity: Identity::new("jane", vec!["system:masters".to_owned()]),
            manager: self.program.to_owned(),
            epoch: None,
            deadline: self.deadline(),
            trusted: false,
        };
        let api = api_rest::Api::new(store.clone(), super::config());
        match api.call(&caller, &address, verb).await {
            Err(status) => Err(Error { code: status.code, message: status.message.clone() }),
            Ok(_) if matches!(request, Request::Delete(_)) => Ok(Value::Null),
            Ok(_) => get(&store.snapshot(), &address).map_err(unanswered),
        }
    }
}

impl Api for UndoClient {
    fn send<'a>(
        &'a self,
        path: &'a str,
        request: Request<'a>,
    ) -> BoxFuture<'a, Result<Value, Error>> {
        Box::pin(self.leaving_on_failure(Box::pin(self.serve(path, request))))
    }

    fn changes_since<'a>(
        &'a self,
        key: &'a Key,
        _user: &'a str,
        revision: u64,
    ) -> BoxFuture<'a, Result<Changes, Error>> {
        Box::pin(self.leaving_on_failure(async move {
            let store = self.member()?;
            let live =
                store.read(ReadLevel::Linearizable, self.deadline()).await.map_err(unanswered)?;
            let mut found = Ok(Vec::new());
            store.history_table().ok_or_else(|| unanswered("the member has stopped"))?.read(
                &mut |rows| {
                    let mut reader = HistoryReader::new(rows, &live).expect("memory is readable");
                    found = changes(&mut reader, key.home(), revision);
                },
            );
            Ok((found.map_err(unanswered)?, live.revision()))
        }))
    }

    fn resources(&self) -> BoxFuture<'_, Result<Vec<Resource>, Error>> {
        let resources = RESOURCES.map(|(name, api_version, kind)| Resource {
            api_versions: vec![api_version.to_owned()],
            discovery: typed!(APIResource { name, kind, namespaced: true, verbs: ["delete"] }),
        });
        Box::pin(async { Ok(resources.into()) })
    }

    fn now(&self) -> Duration {
        Duration::from_micros(self.cluster.clock.now_us())
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.cluster.clock.sleep(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }

    fn report(&self, line: &str) {
        tracing::info!("undo: {line}");
    }
}
