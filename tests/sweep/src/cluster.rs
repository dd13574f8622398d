//! The cluster of a case: the API and the manager over a store of one process, in one thread and in
//! virtual time.

use std::cell::{Cell, OnceCell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use api_json::{Value, json};
use api_kinds::accessors::{items, text};
use api_rest::token::{Algorithm, PublicKey, TokenKeys};
use api_rest::{Api, Config, Identity};
use axum::Router;
use axum::body::{Body, Bytes};
use cpu_time::ThreadTime;
use http::{HeaderValue, Request};
use http_body_util::BodyExt;
use raft_state::store::{BoxFuture, Store};
use tests_solo::{Solo, TestKeyring};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;
use trireme_manager::{Metrics, Options, Runtime, SchedulerOptions};

use crate::{node, seeds};

pub(crate) const JSON: &str = "application/json";

/// The processor time of an answer. The sample among the tests must pass on any machine.
const ANSWER_LIMIT: Duration = Duration::from_secs(if cfg!(debug_assertions) { 15 } else { 1 });
/// What a request of a controller takes, so that one which never comes to rest cannot stop the
/// clock.
const CALL_TIME: Duration = Duration::from_millis(5);
/// Twenty such requests, one after the other.
const STEP_TIME: Duration = Duration::from_millis(100);
/// Half a minute of steps: a node without heartbeats is still ready.
const STEPS_MAX: usize = 300;
/// The messages of the 500s that kube-apiserver gives too (docs/reference/limits.md).
const KUBERNETES_500S: [&str; 2] =
    ["failed to create typed patch object", "resourceVersion should not be set"];

thread_local! {
    /// The panics of this thread while it has a cluster, contained or not.
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static START: Cell<Option<tokio::time::Instant>> = const { Cell::new(None) };
    static DRAWS: Cell<u64> = const { Cell::new(0) };
}

/// Makes panics of the product findings. Those of the sweep itself are printed as ever.
pub(crate) fn record_panics() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| match panic.location() {
            Some(place) if !place.file().contains("tests/sweep") => {
                let message = panic.payload_as_str().unwrap_or_default();
                PANICS.with_borrow_mut(|panics| {
                    panics.push(format!("panic at {place}: {message:.80}"))
                });
            }
            _ => print(panic),
        }));
    });
}

fn now_us() -> i64 {
    let elapsed = START.get().map_or(Duration::ZERO, |start| start.elapsed());
    1_800_000_000_000_000 + i64::try_from(elapsed.as_micros()).unwrap_or(0)
}

fn random() -> u128 {
    xxhash_rust::xxh3::xxh3_128(&DRAWS.replace(DRAWS.get() + 1).to_le_bytes())
}

fn administrator() -> Identity {
    Identity::new("admin", vec!["system:masters".to_owned()])
}

struct VirtualTime;

impl Runtime for VirtualTime {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        tokio::spawn(async {
            sleep(CALL_TIME).await;
            future.await;
        });
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(sleep(duration))
    }

    fn now_us(&self) -> i64 {
        now_us()
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

/// Signs with nothing, and accepts every signature: so forged tokens reach the code that reads
/// their claims.
struct OpenTokens([PublicKey; 1]);

impl TokenKeys for OpenTokens {
    fn sign(&self, _key_id: &str, _message: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn verify(&self, _key_id: &str, _message: &[u8], _signature: &[u8]) -> bool {
        true
    }

    fn public(&self) -> &[PublicKey] {
        &self.0
    }
}

pub(crate) struct Cluster {
    runtime: tokio::runtime::Runtime,
    router: Router,
    pub(crate) store: Arc<dyn Store>,
    /// etcd's API, started by the cases that use it.
    pub(crate) etcd: OnceCell<Arc<trireme_etcd_api::EtcdApi>>,
    pub(crate) metrics: Arc<Metrics>,
    started: tokio::time::Instant,
    findings: Vec<String>,
    _stop: watch::Sender<bool>,
}

pub(crate) struct Answer {
    pub(crate) code: u16,
    pub(crate) cost: Duration,
    pub(crate) body: Bytes,
}

impl Cluster {
    /// With the fixtures. It dials nothing.
    pub(crate) fn new() -> Self {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let (runtime, stop) = (runtime.expect("a runtime"), watch::Sender::new(false));
        let store: Arc<dyn Store> = Solo::new();
        let key =
            PublicKey { id: "sweep".to_owned(), algorithm: Algorithm::Es256, bytes: vec![1; 64] };
        let config = Config::new(Arc::new(TestKeyring), Arc::new(OpenTokens([key])), String::new());
        // Deadlines are of the real clock, and virtual time runs ahead of that.
        let api = Api::new(
            store.clone(),
            Config { now_us, random, request_timeout: Duration::from_secs(600), ..config },
        );
        let router = api.clone().router();
        let options = Options {
            api,
            store: store.clone(),
            runtime: Arc::new(VirtualTime),
            boot_id: 1,
            ca_pem: "an authority".to_owned(),
            controllers: Default::default(),
            nodes: Default::default(),
            scheduler: SchedulerOptions::default(),
            metrics: Arc::default(),
        };
        let metrics = options.metrics.clone();
        runtime.spawn(trireme_manager::run(options, stop.subscribe()));
        let started = runtime.block_on(async { tokio::time::Instant::now() });
        let mut cluster = Self {
            runtime,
            router,
            store,
            metrics,
            started,
            etcd: OnceCell::new(),
            findings: Vec::new(),
            _stop: stop,
        };
        DRAWS.set(0);
        for fixture in seeds::fixtures() {
            cluster.create(&seeds::collection_of(&fixture), &fixture);
        }
        cluster.pass();
        cluster
    }

    pub(crate) fn block_on<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        START.set(Some(self.started));
        catch_unwind(AssertUnwindSafe(|| self.runtime.block_on(work))).ok()
    }

    /// Creates an object that is valid.
    pub(crate) fn create(&mut self, collection: &str, object: &Value) {
        let answer = self.send("POST", collection, &[("content-type", JSON)], object.to_string());
        if answer.code != 201 {
            self.findings
                .push(format!("a seed is refused: {:.400}", String::from_utf8_lossy(&answer.body)));
        }
    }

    /// Sends a merge patch that is valid.
    pub(crate) fn patch(&mut self, path: &str, patch: &Value) {
        let answer = self.send(
            "PATCH",
            path,
            &[("content-type", "application/merge-patch+json")],
            patch.to_string(),
        );
        if answer.code != 200 {
            self.findings.push(format!(
                "a patch is refused: {:.400}",
                String::from_utf8_lossy(&answer.body)
            ));
        }
    }

    /// Deletes an object that exists, without a grace period.
    pub(crate) fn delete(&mut self, path: &str) {
        let answer = self.send("DELETE", &format!("{path}?gracePeriodSeconds=0"), &[], "");
        if answer.code >= 300 {
            self.findings.push(format!(
                "a deletion is refused: {:.400}",
                String::from_utf8_lossy(&answer.body)
            ));
        }
    }

    /// Opens a watch, and reads it as long as the cluster lives.
    pub(crate) fn watch(&mut self, collection: &str) {
        let separator = if collection.contains('?') { '&' } else { '?' };
        let request =
            Request::get(format!("{collection}{separator}watch=1")).extension(administrator());
        let request = request.body(Body::empty()).expect("a request");
        match self.block_on(self.router.clone().oneshot(request)) {
            Some(Ok(response)) if response.status() == 200 => {
                drop(self.runtime.spawn(response.into_body().collect()))
            }
            _ => self.findings.push("a watch is refused".to_owned()),
        }
    }

    /// Sends a request as an administrator, and reads its answer: of a stream, what comes within a
    /// moment.
    pub(crate) fn send(
        &mut self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Answer {
        let header = |request: http::request::Builder, (name, value): &(&str, &str)| {
            request
                .header(*name, HeaderValue::from_bytes(value.as_bytes()).expect("a header's value"))
        };
        let request = headers.iter().fold(Request::builder().method(method).uri(url), header);
        let mut request = request.body(body.into()).expect("a request");
        if !headers.iter().any(|(name, _)| *name == "authorization") {
            request.extensions_mut().insert(administrator());
        }
        let started = ThreadTime::now();
        let answered = self.block_on(async {
            // The store of one process waits for a revision without a limit.
            let Ok(Ok(response)) = timeout(STEP_TIME, self.router.clone().oneshot(request)).await
            else {
                return (504, Vec::new());
            };
            let (code, mut body, mut bytes) =
                (response.status().as_u16(), response.into_body(), Vec::new());
            while let Ok(Some(Ok(frame))) = timeout(Duration::from_millis(1), body.frame()).await {
                bytes.extend(frame.into_data().unwrap_or_default());
            }
            (code, bytes)
        });
        let (code, body) = answered.unwrap_or((500, Vec::new()));
        let answer = Answer { code, cost: started.elapsed(), body: body.into() };
        self.judge(method, headers, &answer);
        answer
    }

    fn judge(&mut self, method: &str, headers: &[(&str, &str)], answer: &Answer) {
        if answer.cost > ANSWER_LIMIT {
            self.findings.push(format!("a {method} takes more than {ANSWER_LIMIT:?}"));
        }
        if answer.code != 500 || PANICS.with_borrow(|panics| !panics.is_empty()) {
            return;
        }
        // This cluster reaches no node, and for that kube-apiserver gives a 500 too. The Status may
        // be in protobuf.
        if String::from_utf8_lossy(&answer.body).contains("error dialing backend") {
            return;
        }
        let status: Value = api_json::from_slice(&answer.body).unwrap_or_default();
        let message = text(&status, "message");
        // An error of merging is no Status in kube-apiserver, and so has no reason.
        let is_merge = headers
            .iter()
            .any(|(_, value)| value.contains("strategic") || value.contains("apply-patch"));
        let is_kubernetes = KUBERNETES_500S.iter().any(|known| message.contains(known))
            || (is_merge && status["reason"].is_null());
        if !is_kubernetes {
            self.findings.push(format!("500: {message:.100}"));
        }
    }

    fn list(&mut self, path: &str) -> Vec<Value> {
        let list: Value =
            api_json::from_slice(&self.send("GET", path, &[], "").body).unwrap_or_default();
        items(&list, "items").to_vec()
    }

    fn wait(&mut self, time: Duration) {
        self.block_on(async { sleep(time).await });
    }

    /// Lets the controllers take some steps.
    pub(crate) fn pass(&mut self) {
        self.wait(STEP_TIME);
    }

    /// Lets the controllers and the scheduler work until they write nothing for a step.
    pub(crate) fn come_to_rest(&mut self) {
        for _ in 0..STEPS_MAX {
            let before = self.store.snapshot().revision();
            self.pass();
            if self.store.snapshot().revision() == before {
                return;
            }
        }
        self.findings.push("the controllers do not come to rest".to_owned());
    }

    /// Lets the controllers and the scheduler work, the node start its pods, and a minute pass.
    pub(crate) fn settle(&mut self) {
        self.pass();
        let node = self.list("/api/v1/nodes").into_iter().next().unwrap_or_default();
        for pod in self.list("/api/v1/pods?fieldSelector=spec.nodeName%3Dn1") {
            let Some(status) = self.block_on(async { node::run_pod(&pod, &node, now_us()) }) else {
                continue;
            };
            let [namespace, name] =
                ["namespace", "name"].map(|field| text(&pod["metadata"], field));
            let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/status");
            let patch = json!({"status": status}).to_string();
            self.send("PATCH", &path, &[("content-type", "application/merge-patch+json")], patch);
        }
        self.wait(Duration::from_secs(61));
        drop(catch_unwind(AssertUnwindSafe(|| node::plan_network(|path| self.list(path)))));
    }

    /// What was found since the last call.
    pub(crate) fn take_findings(&mut self) -> Vec<String> {
        let mut findings = [PANICS.take(), std::mem::take(&mut self.findings)].concat();
        findings.sort();
        findings.dedup();
        findings
    }
}
