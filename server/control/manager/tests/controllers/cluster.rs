//! A control plane on tokio's paused clock, which moves only when every task waits: a sleep ends
//! when all work is done.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_json::{Value, json};
use api_kinds::accessors::{items, text};
use api_kinds::registry;
use api_rest::loopback::{Address, Caller, Verb};
use api_rest::outbound::{Dialer, NoNetwork};
use api_rest::token::{PublicKey, TokenKeys};
use api_rest::{Api, Config, Identity};
use raft_state::store::BoxFuture;
use tests_solo::{Solo, TestKeyring};
use tokio::sync::watch;
use trireme_manager::{MissedWork, Options, Runtime, SchedulerOptions};

struct VirtualTime;

thread_local!(static MISSED_WORK: RefCell<Vec<MissedWork>> = const { RefCell::new(Vec::new()) });

fn now_us() -> i64 {
    thread_local!(static START: tokio::time::Instant = tokio::time::Instant::now());
    1_800_000_000_000_000
        + i64::try_from(START.with(tokio::time::Instant::elapsed).as_micros()).unwrap()
}

impl Runtime for VirtualTime {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        // Requests take time, so that controllers that never come to rest fail a test and do not
        // hang it.
        tokio::spawn(async {
            tokio::time::sleep(Duration::from_millis(5)).await;
            future.await;
        });
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn now_us(&self) -> i64 {
        now_us()
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }

    fn check_at_rest(&self, find: &dyn Fn() -> Vec<MissedWork>) {
        MISSED_WORK.with_borrow_mut(|missed| missed.extend(find()));
    }
}

struct NoTokens;

impl TokenKeys for NoTokens {
    fn sign(&self, _key_id: &str, _message: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn verify(&self, _key_id: &str, _message: &[u8], _signature: &[u8]) -> bool {
        false
    }

    fn public(&self) -> &[PublicKey] {
        &[]
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    Leader,
    Follower,
    CutOff,
}

/// Objects are named `plural/name`. They live in the namespace `test`, Leases are those of nodes,
/// and `widgets` are those of `example.com`.
pub(crate) struct Cluster {
    runtime: tokio::runtime::Runtime,
    options: Options,
    store: Arc<Solo>,
    stop: watch::Sender<bool>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.pass(1);
            assert_eq!(panic_boundary::on_this_thread(), 0, "a panic was contained");
            assert_eq!(MISSED_WORK.take().first(), None, "a controller lacks a wake-up or a timer");
        }
    }
}

fn address(path: &str) -> Address {
    let (plural, name) = path.split_once('/').unwrap_or((path, ""));
    let (group, plural, namespace) = match registry::KINDS.iter().find(|kind| kind.plural == plural)
    {
        Some(kind) if plural == "leases" => (kind.group, kind.plural, "kube-node-lease"),
        Some(kind) => {
            (kind.stored().group, kind.plural, if kind.namespaced() { "test" } else { "" })
        }
        None if plural == "widgets" => ("example.com", "widgets", "test"),
        None => panic!("no resource {plural}"),
    };
    let (namespace, name) = name.split_once('/').unwrap_or((namespace, name));
    Address { group, plural, namespace: namespace.to_owned(), name: name.to_owned() }
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::with_scheduler(SchedulerOptions::default(), Arc::new(NoNetwork))
    }

    pub(crate) fn with_scheduler(scheduler: SchedulerOptions, dialer: Arc<dyn Dialer>) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        let store = Solo::new();
        let config = Config::new(Arc::new(TestKeyring), Arc::new(NoTokens), String::new());
        let options = Options {
            api: Api::new(store.clone(), Config { now_us, dialer, ..config }),
            store: store.clone(),
            runtime: Arc::new(VirtualTime),
            boot_id: 1,
            ca_pem: "the authority's certificate".to_owned(),
            controllers: Default::default(),
            nodes: Default::default(),
            scheduler,
            metrics: Arc::default(),
        };
        let mut cluster = Self { runtime, options, store, stop: watch::Sender::new(false) };
        cluster.fail_over();
        cluster.create("namespaces/test", json!({}));
        cluster
    }

    /// Replaces the manager by one that knows only what is stored.
    pub(crate) fn fail_over(&mut self) {
        std::mem::replace(&mut self.stop, watch::Sender::new(false)).send_replace(true);
        self.runtime.spawn(trireme_manager::run(self.options.clone(), self.stop.subscribe()));
        self.pass(1);
    }

    /// Replaces the manager by one with other flags.
    pub(crate) fn restart_with(
        &mut self,
        controllers: trireme_manager::selection::Selection,
        scheduler: SchedulerOptions,
    ) {
        (self.options.controllers, self.options.scheduler) = (controllers, scheduler);
        self.fail_over();
    }

    /// Changes what the member is in its cluster.
    pub(crate) fn set_role(&self, role: Role) {
        self.store.status.send_modify(|status| {
            status.leads = role == Role::Leader;
            status.ready = role != Role::CutOff;
        });
    }

    /// Lets seconds pass.
    pub(crate) fn pass(&self, seconds: u64) {
        self.runtime.block_on(async { tokio::time::sleep(Duration::from_secs(seconds)).await });
    }

    async fn send(&self, path: &str, verb: Verb) -> Result<u64, String> {
        let caller = Caller {
            identity: Identity::new("admin", vec!["system:masters".to_owned()]),
            manager: "test".to_owned(),
            epoch: None,
            deadline: VirtualTime.now() + Duration::from_secs(3600),
            trusted: false,
        };
        self.options.api.call(&caller, &address(path), verb).await.map_err(|status| status.message)
    }

    /// Sends requests whose events the manager gets only from a disk that takes two seconds.
    pub(crate) fn send_behind_slow_disk(&self, requests: Vec<(&str, Verb)>) {
        self.store.delay_disk_reads(|| VirtualTime.sleep(Duration::from_secs(2)));
        self.runtime.block_on(tokio::task::unconstrained(async {
            for (path, verb) in requests {
                self.send(path, verb).await.unwrap();
            }
            // The watch cache keeps the latest events, and any event until the second call.
            for number in 0..300 {
                let patch = json!({"metadata": {"labels": {"n": number.to_string()}}});
                let verb = Verb::Merge { subresource: "", patch, at: None };
                self.send("namespaces/test", verb).await.unwrap();
            }
        }));
        self.store.drop_old();
        self.store.drop_old();
    }

    /// Sends a request, and runs the controllers until they write no more.
    fn try_call(&self, path: &str, verb: Verb) -> Result<(), String> {
        self.runtime.block_on(async {
            self.send(path, verb).await?;
            for _ in 0..20 {
                let before = self.options.store.snapshot().revision();
                tokio::time::sleep(Duration::from_millis(100)).await;
                if self.options.store.snapshot().revision() == before {
                    return Ok(());
                }
            }
            Err("the controllers do not come to rest".to_owned())
        })
    }

    #[track_caller]
    fn call(&self, path: &str, verb: Verb) {
        assert_eq!(self.try_call(path, verb), Ok(()), "{path}");
    }

    /// The message with which a patch is refused.
    pub(crate) fn try_patch(&self, path: &str, patch: Value) -> Result<(), String> {
        self.try_call(path, Verb::Merge { subresource: "", patch, at: None })
    }

    /// Replaces the manager by one with other flags about nodes.
    pub(crate) fn restart_with_nodes(&mut self, nodes: trireme_manager::NodeSettings) {
        self.options.nodes = nodes;
        self.fail_over();
    }

    #[track_caller]
    pub(crate) fn create(&self, path: &str, mut object: Value) {
        object["metadata"]["name"] = address(path).name.into();
        self.call(path, Verb::Create(object));
    }

    #[track_caller]
    pub(crate) fn patch(&self, path: &str, patch: Value) {
        self.call(path, Verb::Merge { subresource: "", patch, at: None });
    }

    #[track_caller]
    pub(crate) fn set_status(&self, path: &str, status: Value) {
        self.call(
            path,
            Verb::Merge { subresource: "status", patch: json!({"status": status}), at: None },
        );
    }

    /// Deletes without a grace period.
    #[track_caller]
    pub(crate) fn delete(&self, path: &str) {
        self.call(
            path,
            Verb::Delete { uid: None, at: None, grace_period_s: Some(0), propagation: None },
        );
    }

    #[track_caller]
    pub(crate) fn delete_with_policy(&self, path: &str, policy: &'static str) {
        self.call(
            path,
            Verb::Delete { uid: None, at: None, grace_period_s: None, propagation: Some(policy) },
        );
    }

    pub(crate) fn list(&self, plural: &str) -> Vec<Value> {
        let Address { group, plural, namespace, .. } = address(plural);
        let prefix = format!(
            "/registry/{}/{plural}/{namespace}",
            if group.is_empty() { "core" } else { group }
        );
        let snapshot = self.options.store.snapshot();
        snapshot
            .range(prefix.as_bytes(), None)
            .map(|entry| api_json::from_slice(&entry.value()).unwrap())
            .collect()
    }

    pub(crate) fn names(&self, plural: &str) -> Vec<String> {
        self.list(plural)
            .iter()
            .map(|object| text(&object["metadata"], "name").to_owned())
            .collect()
    }

    /// An object; null when it does not exist.
    pub(crate) fn get(&self, path: &str) -> Value {
        let name = address(path).name;
        self.list(path)
            .into_iter()
            .find(|object| object["metadata"]["name"] == name)
            .unwrap_or_default()
    }

    pub(crate) fn is_terminating(&self, path: &str) -> bool {
        self.get(path)["metadata"]["deletionTimestamp"].is_string()
    }

    /// Status and reason of a condition; empty when the object lacks it.
    pub(crate) fn condition(&self, path: &str, kind: &str) -> String {
        let object = self.get(path);
        let found = items(&object["status"], "conditions")
            .iter()
            .find(|condition| condition["type"] == kind);
        found
            .map(|one| format!("{} {}", text(one, "status"), text(one, "reason")).trim().to_owned())
            .unwrap_or_default()
    }

    /// The messages of the events with a reason.
    pub(crate) fn events(&self, reason: &str) -> Vec<String> {
        let events = self.list("events").into_iter().filter(|event| event["reason"] == reason);
        events.map(|event| text(&event, "message").to_owned()).collect()
    }

    /// Registers a ready node. It has no Lease, so its status stands.
    pub(crate) fn add_node(&self, name: &str, zone: &str) {
        let labels = json!({"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone});
        let status = json!({"capacity": {"cpu": "4", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]});
        self.create(
            &format!("nodes/{name}"),
            json!({"metadata": {"labels": labels}, "status": status}),
        );
    }

    /// Creates a pod with the label `app: web` on a node.
    #[track_caller]
    pub(crate) fn add_pod(&self, name: &str, node: &str, mut spec: Value) {
        spec["nodeName"] = node.into();
        if spec["containers"].is_null() {
            spec["containers"] = json!([{"name": "main", "image": "web"}]);
        }
        self.create(
            &format!("pods/{name}"),
            json!({"metadata": {"labels": {"app": "web"}}, "spec": spec}),
        );
    }

    /// Reports a pod ready, as its kubelet would.
    pub(crate) fn start_pod(&self, name: &str, ip: &str) {
        let conditions = json!([{"type": "Ready", "status": "True"}]);
        let status = json!({"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "conditions": conditions});
        self.set_status(&format!("pods/{name}"), status);
    }

    /// Reports the condition Ready of a node.
    pub(crate) fn set_ready(&self, node: &str, status: &str) {
        self.set_status(
            &format!("nodes/{node}"),
            json!({"conditions": [{"type": "Ready", "status": status}]}),
        );
    }

    /// Declares that a node is shut down.
    pub(crate) fn set_out_of_service(&self, node: &str) {
        let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
        self.patch(&format!("nodes/{node}"), json!({"spec": {"taints": [taint]}}));
    }
}

/// An object whose spec has these fields in addition.
pub(crate) fn with_spec(mut object: Value, fields: Value) -> Value {
    for (name, value) in fields.as_object().unwrap() {
        object["spec"][name] = value.clone();
    }
    object
}
