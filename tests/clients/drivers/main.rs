//! Runs the commands of tests/clients/driver.py with the Rust library.

use std::collections::VecDeque;
use std::time::Duration;

use api_client::condition::{self, Condition};
use api_client::{
    Bytes, Changes, Client, Config, Error, Freshness, LeaderWatch, Leadership, Lock, Mirror,
    Session, Transaction, Update, Watch, v1, write,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing::span;

/// The TTL of `lead`.
const LEAD_TTL_SECONDS: i64 = 5;
/// The TTL of `put-ttl`: the shortest that there is.
const PUT_TTL_SECONDS: i64 = 2;
/// gRPC's code.
const UNIMPLEMENTED: i32 = 12;

#[derive(Default)]
struct Driver {
    client: Option<Client>,
    session: Option<Session>,
    lock: Option<Lock>,
    guard: v1::Compare,
    leaders: Option<LeaderWatch>,
    watch: Option<Watch>,
    events: VecDeque<v1::Event>,
    mirror: Option<AnyMirror>,
    leading: JoinSet<Result<(), Error>>,
    reports: Option<mpsc::UnboundedReceiver<String>>,
}

/// The error of a function that the library runs.
enum Failure {
    /// The function's own.
    Empty,
    Library(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Library(error)
    }
}

/// The number of runs, or the function's own error.
fn answer<T>(result: Result<T, Failure>, runs: u32) -> Result<String, Error> {
    match result {
        Ok(_) => Ok(runs.to_string()),
        Err(Failure::Empty) => Ok("empty".into()),
        Err(Failure::Library(error)) => Err(error),
    }
}

fn text(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8_lossy(bytes.as_ref()).into()
}

fn joined(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(",")
}

fn config_map(name: &str) -> v1::ObjectRef {
    v1::ObjectRef {
        api_version: "v1".into(),
        resource: "configmaps".into(),
        namespace: "default".into(),
        name: name.into(),
        ..Default::default()
    }
}

fn body(name: &str, value: &str) -> String {
    format!(r#"{{"metadata":{{"name":{name:?}}},"data":{{"v":{value:?}}}}}"#)
}

/// An entry or an object.
trait Item: Clone + PartialEq {
    fn value(&self) -> String;
}

impl Item for v1::Entry {
    fn value(&self) -> String {
        text(&self.value)
    }
}

impl Item for v1::Object {
    fn value(&self) -> String {
        let json = text(&self.json).replace(' ', "");
        let value = json.split_once(r#""v":""#).and_then(|(_, rest)| rest.split('"').next());
        value.unwrap_or("-").into()
    }
}

fn parse_condition(condition: &str, guard: &v1::Compare) -> Condition {
    match condition.split(':').collect::<Vec<_>>()[..] {
        ["guard"] => guard.clone().into(),
        ["value", key, value] => condition::key_value(key.to_owned(), value.to_owned()),
        ["absent", name] => condition::object_absent(config_map(name)),
        ["version", name, version] => condition::object_version(config_map(name), version),
        ["uid", name, uid] => condition::object_uid(config_map(name), uid),
        _ => panic!("no such condition: {condition}"),
    }
}

fn parse_write(write: &str) -> v1::Write {
    match write.split(':').collect::<Vec<_>>()[..] {
        ["put", key, value] => write::put(key.to_owned(), value.to_owned()),
        ["del", key] => write::delete(key.to_owned()),
        ["create", name, value] => write::create_object(config_map(name), body(name, value)),
        ["update", name, value] => write::update_object(config_map(name), body(name, value)),
        ["patch", name, value] => write::patch_object(config_map(name), body(name, value)),
        ["delete", name] => write::delete_object(config_map(name)),
        _ => panic!("no such write: {write}"),
    }
}

/// A mirror, and one reader of its changes.
struct Mirrored<K: Ord, V> {
    mirror: Mirror<K, V>,
    changes: Changes<K, V>,
    first_update: Option<Update<K, V>>,
}

enum AnyMirror {
    Keys(Mirrored<Bytes, v1::Entry>),
    Objects(Mirrored<String, v1::Object>),
}

impl<K: Ord + Clone + AsRef<[u8]>, V: Item> Mirrored<K, V> {
    async fn new(mirror: Mirror<K, V>) -> Result<Self, Error> {
        let mut changes = mirror.changes();
        let first_update = Some(changes.next().await?);
        Ok(Self { mirror, changes, first_update })
    }

    async fn run(&mut self, command: &str, revision: &str) -> Result<String, Error> {
        if command == "view" {
            let view = self.mirror.wait_for(revision.parse().unwrap()).await?;
            let items = view.iter().map(|(key, item)| format!("{}={}", text(key), item.value()));
            return Ok(format!("{} {}", view.revision(), joined(items)));
        }

        let update = match self.first_update.take() {
            Some(update) => update,
            None => self.changes.next().await?,
        };
        let value = |item: Option<V>| item.map_or("-".into(), |item| item.value());
        Ok(joined(update.changes.into_iter().map(|change| {
            format!("{}:{}>{}", text(change.key), value(change.old), value(change.new))
        })))
    }
}

/// An account is a key if it begins with a slash, and otherwise an object.
async fn read_balance(transaction: &Transaction, account: &str) -> Result<Option<i64>, Error> {
    let value = if account.starts_with('/') {
        transaction.get(account.to_owned()).await?.map(|entry| entry.value())
    } else {
        transaction.get_object(config_map(account)).await?.map(|object| object.value())
    };
    Ok(value.map(|value| value.parse().unwrap()))
}

fn write_balance(account: &str, exists: bool, balance: i64) -> v1::Write {
    let verb = match (account.starts_with('/'), exists) {
        (true, _) => "put",
        (false, true) => "patch",
        (false, false) => "create",
    };
    parse_write(&format!("{verb}:{account}:{balance}"))
}

/// `disturber` writes the first account between the two reads.
async fn transfer(
    transaction: Transaction,
    from: &str,
    to: &str,
    disturber: Option<&Client>,
) -> Result<(), Failure> {
    let source = read_balance(&transaction, from).await?.unwrap_or(0);
    if let Some(client) = disturber {
        client.transact([], [write_balance(from, true, 10)]).await?;
    }
    if source < 1 {
        return Err(Failure::Empty);
    }
    transaction.write(write_balance(from, true, source - 1));
    let target = read_balance(&transaction, to).await?;
    transaction.write(write_balance(to, target.is_some(), target.unwrap_or(0) + 1));
    Ok(())
}

/// Reports that the work of `lead` was dropped.
struct CancelReport(mpsc::UnboundedSender<String>);

impl Drop for CancelReport {
    fn drop(&mut self) {
        let _ = self.0.send("cancelled".into());
    }
}

async fn lead_until_cancelled(
    leadership: Leadership,
    reports: mpsc::UnboundedSender<String>,
) -> Result<(), Error> {
    let _ = reports.send(format!("leads {}", leadership.token()));
    let _report = CancelReport(reports);
    std::future::pending().await
}

async fn lead_once(client: &Client, name: &str, value: &str, run: u32) -> Result<(), Failure> {
    if value == "depose" && run == 1 {
        client.delete(client.leader(name).await?.unwrap().key).await?;
        return Err(Failure::Empty);
    }
    if value == "fail" { Err(Failure::Empty) } else { Ok(()) }
}

/// Writes the library's log to standard error.
struct Log;

impl tracing::Subscriber for Log {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target().starts_with("api_client")
    }

    fn event(&self, event: &tracing::Event<'_>) {
        event.record(&mut |_: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            eprint!("{value:?} ");
        });
        eprintln!();
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

fn value_of(leader: Option<v1::Entry>) -> String {
    leader.map_or("none".into(), |leader| leader.value())
}

async fn within<T>(timeout: Duration, work: impl Future<Output = T>) -> Result<T, Error> {
    tokio::time::timeout(timeout, work)
        .await
        .map_err(|elapsed| Error::TimedOut(elapsed.to_string()))
}

impl Driver {
    async fn run(
        &mut self,
        timeout: Duration,
        command: &str,
        name: String,
        argument: String,
    ) -> Result<String, Error> {
        let client = || self.client.as_ref().unwrap().with_timeout(timeout);
        let session = || self.session.as_ref().unwrap();
        match command {
            "connect" => self.client = Some(Config::from_environment()?.connect()?),
            "put" => {
                return Ok(client().with_request_id(&argument)?.put(name, "").await?.to_string());
            }
            "count" => {
                let (entries, _) = client().list(name, Freshness::Linearizable).collect().await?;
                return Ok(entries.len().to_string());
            }
            "version" => {
                return Ok(client()
                    .get(name, Freshness::Linearizable)
                    .await?
                    .0
                    .unwrap_or_default()
                    .version
                    .to_string());
            }
            "watch" => {
                let mut watch = client().watch_keys(
                    v1::KeyRange { start: name.into(), end: None },
                    argument.parse().ok(),
                    false,
                );
                let first = async {
                    loop {
                        if let Some(event) = watch.next().await?.into_iter().next() {
                            return Ok(event.entry.unwrap().mod_revision.to_string());
                        }
                    }
                };
                return within(timeout, first).await?;
            }
            "follow" => {
                let keys = v1::KeyRange { start: name.into(), end: None };
                self.watch = Some(client().watch_keys(keys, argument.parse().ok(), false));
            }
            "events" => {
                let count = name.parse().unwrap();
                while self.events.len() < count {
                    self.events.extend(self.watch.as_mut().unwrap().next().await?);
                }
                let revision = |event: v1::Event| event.entry.unwrap().mod_revision.to_string();
                return Ok(self.events.drain(..count).map(revision).collect::<Vec<_>>().join(","));
            }
            "create" => {
                let target = Some(v1::ObjectRef {
                    api_version: "v1".into(),
                    resource: name,
                    namespace: "default".into(),
                    ..Default::default()
                });
                let spec = r#"{"ports": [{"port": 80}]}"#;
                let json = format!(r#"{{"metadata": {{"name": {argument:?}}}, "spec": {spec}}}"#);
                let request = v1::WriteObjectRequest { target, json: json.into(), options: None };
                client().create_object(request).await?;
            }
            "has-master" => return Ok(client().has_master().to_string()),
            "outage" => within(timeout, client().wait_for_outage()).await?,
            "master" => within(timeout, client().wait_for_master()).await?,
            "last-error" => {
                return Ok(session().last_error().map_or("none".into(), |error| error.to_string()));
            }
            "session" => {
                return Ok(self
                    .session
                    .insert(client().session(name.parse().unwrap()).await?)
                    .lease()
                    .to_string());
            }
            "alive" => return Ok(session().is_alive().to_string()),
            "wait" => within(timeout, session().ended()).await?,
            "close" => session().close().await,
            "lock" => {
                let lock = within(timeout, session().campaign(&name, argument)).await??;
                self.guard = lock.guard();
                return Ok(self.lock.insert(lock).token().to_string());
            }
            "try-lock" => {
                let Some(lock) = within(timeout, session().try_lock(&name)).await?? else {
                    return Ok("held".into());
                };
                self.guard = lock.guard();
                return Ok(self.lock.insert(lock).token().to_string());
            }
            "lost" => within(timeout, self.lock.as_ref().unwrap().lost()).await?,
            "guarded-put" => {
                let put = v1::op::Op::Put(v1::PutOp {
                    key: name.into(),
                    value: argument.into(),
                    lease: 0,
                });
                let then = vec![v1::Op { op: Some(put) }];
                let txn = v1::TxnRequest {
                    compares: vec![self.guard.clone()],
                    then,
                    ..Default::default()
                };
                return Ok(client().txn(txn).await?.succeeded.to_string());
            }
            "release" => within(timeout, self.lock.take().unwrap().release()).await??,
            "observe" => self.leaders = Some(client().observe(&name)),
            "leader" => return client().leader(&name).await.map(value_of),
            "next-leader" => return self.leaders.as_mut().unwrap().next().await.map(value_of),
            "transact" | "dry-run" => {
                let conditions = name.split_terminator(',');
                let conditions = conditions.map(|text| parse_condition(text, &self.guard));
                let writes = argument.split_terminator(',').map(parse_write);
                let response = if command == "transact" {
                    client().transact(conditions, writes).await?
                } else {
                    client().dry_run(conditions, writes).await?
                };
                if !response.succeeded {
                    return Ok("false".into());
                }
                let results = joined(response.results.iter().map(Item::value));
                return Ok(format!("{} {results}", response.revision));
            }
            "mirror" => {
                let mirror = client().mirror(name).await?;
                self.mirror = Some(AnyMirror::Keys(Mirrored::new(mirror).await?));
            }
            "mirror-objects" => {
                let mirror = client().mirror_objects(config_map(""), &name, "").await?;
                self.mirror = Some(AnyMirror::Objects(Mirrored::new(mirror).await?));
            }
            "view" | "changes" => {
                return match self.mirror.as_mut().unwrap() {
                    AnyMirror::Keys(keys) => within(timeout, keys.run(command, &name)).await?,
                    AnyMirror::Objects(objects) => {
                        within(timeout, objects.run(command, &name)).await?
                    }
                };
            }
            "transfer" | "guarded-transfer" | "disturbed-transfer" => {
                let client = client();
                let guard = (command == "guarded-transfer").then(|| self.guard.clone().into());
                let mut runs = 0;
                let decide = |transaction| {
                    runs += 1;
                    let is_disturbed = command == "disturbed-transfer" && runs == 1;
                    transfer(transaction, &name, &argument, is_disturbed.then_some(&client))
                };
                let result = client.atomically(guard, decide).await;
                return answer(result, runs);
            }
            "lead" => {
                let client = client();
                let (sender, reports) = mpsc::unbounded_channel();
                self.reports = Some(reports);
                self.leading.spawn(async move {
                    let work = |leadership| lead_until_cancelled(leadership, sender.clone());
                    client.lead(&name, argument, LEAD_TTL_SECONDS, work).await
                });
            }
            "next-report" => {
                let report = within(timeout, self.reports.as_mut().unwrap().recv()).await?;
                return Ok(report.unwrap_or("ended".into()));
            }
            "stop-leading" => self.leading.shutdown().await,
            "lead-once" => {
                let client = client();
                let mut runs = 0;
                let work = |_| {
                    runs += 1;
                    lead_once(&client, &name, &argument, runs)
                };
                let leading = client.lead(&name, argument.clone(), LEAD_TTL_SECONDS, work);
                let result = within(timeout, leading).await?;
                return answer(result, runs);
            }
            "put-ttl" => {
                let client = client().with_request_id(&argument)?;
                return Ok(client.put_with_ttl(name, "", PUT_TTL_SECONDS).await?.to_string());
            }
            "level" => {
                let level = client().list_level(name, "/").await?;
                let keys = joined(level.entries.iter().map(|entry| text(&entry.key)));
                return Ok(format!("{keys} {}", joined(level.prefixes.iter().map(text))));
            }
            _ => panic!("no such command: {command}"),
        }
        Ok("ok".into())
    }
}

#[tokio::main]
async fn main() {
    tracing::subscriber::set_global_default(Log).unwrap();
    let mut driver = Driver::default();
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let words: Vec<&str> = line.split(' ').collect();
        let timeout = Duration::from_secs_f64(words[0].parse().unwrap());
        match driver.run(timeout, words[1], words[2].into(), words[3].into()).await {
            Ok(result) => println!("{result}"),
            Err(Error::OutcomeUnknown(_)) => println!("unknown"),
            Err(Error::UntrustedServer(_)) => println!("untrusted"),
            Err(Error::Unreachable(_)) => println!("not-sent"),
            Err(Error::TimedOut(_)) => println!("gave-up"),
            Err(Error::SessionEnded) => println!("session-ended"),
            Err(Error::LockLost) => println!("lock-lost"),
            Err(Error::GuardFailed) => println!("guard-failed"),
            Err(Error::WriteFailed { index, status }) => {
                println!("write-{index}:{}", i32::from(status.code()));
            }
            Err(error) if error.code().map(i32::from) == Some(UNIMPLEMENTED) => {
                println!("unimplemented");
            }
            Err(error) => println!("error: {:?}", error.to_string()),
        }
    }
}
