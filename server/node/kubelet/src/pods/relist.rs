//! The relist (the kubelet's PLEG): asks the runtime for all sandboxes and containers, and wakes the pods that changed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use api_types::core::Pod;
use api_types::typed;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::context::Context;
use crate::counters::{RELIST_INTERVALS, RELISTED_US, RELISTS};
use crate::cri::{Runtime, SandboxMetadata};
use crate::host::clock::now_us;

/// The pause after a container has started. It doubles up to the kubelet's period.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pod's UID, the id and the state of each sandbox and container.
type States = HashSet<(String, String, i32)>;

/// Relists for ever. `found` gets the metadata of the pods that have a sandbox.
pub async fn run(context: Arc<Context>, found: watch::Sender<Vec<Pod>>) {
    let (mut known, mut pause) = (States::new(), PAUSE_MIN);
    loop {
        let begun = Instant::now();
        let listed = list(&context.runtime).await.inspect(|_| RELISTED_US.store(now_us(), Ordering::Relaxed));
        RELISTS.observe([], begun.elapsed());
        if let Ok((states, pods)) = listed
            && states != known
        {
            let changed = states.symmetric_difference(&known).filter_map(|(uid, ..)| context.pods.get(uid));
            changed.for_each(|handle| handle.wake.notify_one());
            let metadata = |pod: &SandboxMetadata| typed!(Pod { metadata: { namespace: pod.namespace, name: pod.name, uid: pod.uid } });
            found.send_replace(pods.values().map(metadata).collect());
            known = states;
        }
        pause = (pause * 2).min(PAUSE_MAX);
        if timeout(pause, context.container_started.notified()).await.is_ok() {
            pause = PAUSE_MIN;
            sleep(pause).await;
        }
        RELIST_INTERVALS.observe([], begun.elapsed());
    }
}

/// The states, and the pod of each sandbox.
async fn list(runtime: &Runtime) -> Result<(States, HashMap<String, SandboxMetadata>)> {
    let (mut states, mut pods) = (States::new(), HashMap::new());
    for sandbox in runtime.sandboxes(None).await? {
        // A sandbox without the label is not Kubernetes'.
        let Some(pod) = sandbox.metadata.filter(|pod| sandbox.labels.get(crate::cri::POD_UID_LABEL) == Some(&pod.uid))
        else {
            continue;
        };
        states.insert((pod.uid.clone(), sandbox.id.clone(), sandbox.state));
        pods.insert(sandbox.id, pod);
    }
    for container in runtime.containers(None).await? {
        states.extend(pods.get(&container.sandbox_id).map(|pod| (pod.uid.clone(), container.id, container.state)));
    }
    Ok((states, pods))
}
