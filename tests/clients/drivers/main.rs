//! Runs the commands of tests/clients/driver.py with the Rust library.

use std::collections::VecDeque;
use std::time::Duration;

use api_client::{Client, Config, Error, Freshness, LeaderWatch, Lock, Session, Watch, v1};
use tracing::span;

#[derive(Default)]
struct Driver {
    client: Option<Client>,
    session: Option<Session>,
    lock: Option<Lock>,
    guard: v1::Compare,
    leaders: Option<LeaderWatch>,
    watch: Option<Watch>,
    events: VecDeque<v1::Event>,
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
    leader.map_or("none".into(), |leader| String::from_utf8_lossy(&leader.value).into())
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
            Err(error) => println!("error: {:?}", error.to_string()),
        }
    }
}
