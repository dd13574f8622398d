//! A hung audit sink.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::target::Target;
use super::webhook_server::WebhookServer;
use crate::memory::api::{self, Api};
use crate::memory::bystanders;
use crate::memory::clients::User;
use crate::memory::masters::Variables;

/// Requests in this namespace are audited with their bodies.
const NAMESPACE: &str = "audited";
/// A large dashboard. An event has it twice: in the request and in the response.
const VALUE_BYTES: usize = 300_000;
/// The sink fails its calls this often, as the master's timeout would. The master then takes a
/// batch from a full buffer.
const TIMEOUTS: usize = 3;
/// Three times the master's buffer of events, which leaves room for a batch and for fragmentation.
const GROWTH_MIB_MAX: u64 = 96;

/// Writes the masters' audit settings into a directory.
pub(super) fn configure(directory: &Path, sink: &WebhookServer) -> Result<Variables> {
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [
        {"level": "RequestResponse", "namespaces": [NAMESPACE]},
        {"level": "Metadata", "namespaces": [bystanders::NAMESPACE]},
    ]});
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "sink",
        "clusters": [{"name": "sink", "cluster": {"server": sink.url, "certificate-authority-data": sink.ca_bundle}}],
        "contexts": [{"name": "sink", "context": {"cluster": "sink"}}],
    });
    let write = |name: &str, content: serde_json::Value| {
        let path = directory.join(name);
        fs::write(&path, content.to_string()).map(|()| path.display().to_string())
    };
    let config = json!({
        "audit-policy-file": write("audit-policy.json", policy)?,
        "audit-webhook-config-file": write("audit-sink.json", kubeconfig)?,
    });
    Ok(vec![("TRIREME_CONFIG", write("audit-config.json", config)?)])
}

/// One client writes in turn, until its events would have filled the master's memory.
pub(super) async fn write_while_sink_hangs(target: &Target<'_>) -> Result<()> {
    target.clients.create_namespace(NAMESPACE).await?;
    target.masters.wait_until_current(target.master).await?;
    let writer = target.dial(User::Tenant, Api::Rest).await?;
    let write = api::dry_run(NAMESPACE, VALUE_BYTES);

    target.audit_sink.wait_until_called().await?;
    target.masters.sample()?;
    let before_mib = target.masters.peak_mib(target.master);
    for _ in 0..TIMEOUTS {
        for _ in 0..target.memory_bytes() / (2 * VALUE_BYTES) / TIMEOUTS {
            write.require(&writer).await.context("the audited client")?;
        }
        target.audit_sink.fail_calls();
    }
    target.observe().await?;

    let growth_mib = target.masters.peak_mib(target.master) - before_mib;
    ensure!(
        growth_mib <= GROWTH_MIB_MAX,
        "the master grew by {growth_mib} MiB while the audit sink hung"
    );
    Ok(())
}
