//! The node's part in the expansion of a claim: the driver grows the file system after its controller has grown the volume.

use anyhow::Result;
use api_json::{Value, json};
use api_kinds::path::{has, items, text};
use api_kinds::quantity::Quantity;
use api_kinds::time::rfc3339;
use server_pod_planner::spec::containers::texts;
use tonic::Code;

use super::driver;
use super::messages::{CapacityRange, ExpandRequest};
use crate::cluster::path_beside;
use crate::context::Context;
use crate::grpc;
use crate::host::clock::now_us;

/// The conditions of a claim that tell of an expansion.
const CONDITIONS: [&str; 4] = ["Resizing", "FileSystemResizePending", "ControllerResizeError", "NodeResizeError"];
/// The resizer's annotation of a claim whose volume needs nothing of nodes.
const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";

/// Expands a published volume if its claim waits for that, and tells whether it did. `persistent` is the PersistentVolume as
/// it was at the last expansion, and is brought up to date.
pub async fn expand(
    context: &Context,
    pod: &Value,
    persistent: &mut Value,
    mut request: ExpandRequest,
) -> Result<bool> {
    let path = path_beside(pod, &format!("persistentvolumeclaims/{}", text(&persistent["spec"]["claimRef"], "name")));
    let mut claim = context.client.get(&path).await?;
    let is_pending = is_pending(&claim["status"]);
    // The first node of a shared volume finishes the claim; the others notice its new size.
    let has_grown = texts(&claim["spec"], "accessModes").iter().any(|mode| mode == "ReadWriteMany")
        && !has(&claim["metadata"]["annotations"], NOT_REQUIRED)
        && bytes(&claim["status"]) > bytes(&persistent["spec"]);
    if !is_pending && !has_grown {
        return Ok(false);
    }
    let grown =
        context.client.get(&format!("/api/v1/persistentvolumes/{}", text(&persistent["metadata"], "name"))).await?;
    let (csi, status_path) = (&grown["spec"]["csi"], format!("{path}/status"));
    request.capacity_range = Some(CapacityRange { required_bytes: bytes(&grown["spec"]) });
    request.secrets = driver::secrets(context, pod, &csi["nodeExpandSecretRef"]).await?;
    if is_pending {
        claim["status"]["allocatedResourceStatuses"]["storage"] = "NodeResizeInProgress".into();
        claim = context.client.update(&status_path, &claim).await?;
    }
    let outcome = {
        let _turn = driver::lock(context, text(csi, "driver"), &request.volume_id).await;
        driver::call::<()>(context, text(csi, "driver"), "NodeExpandVolume", request).await
    };
    if is_pending && outcome.as_ref().err().is_none_or(driver::is_final) {
        conclude(&mut claim["status"], &grown["spec"]["capacity"]["storage"], outcome.as_ref().err());
        context.client.update(&status_path, &claim).await?;
    }
    outcome?;
    *persistent = grown;
    Ok(true)
}

fn bytes(object: &Value) -> i64 {
    Quantity::of_json(&object["capacity"]["storage"]).map_or(0, Quantity::value)
}

fn is_pending(status: &Value) -> bool {
    match status["allocatedResourceStatuses"]["storage"].as_str() {
        Some(stage) => matches!(stage, "NodeResizePending" | "NodeResizeInProgress"),
        // Older resizers set the condition alone.
        None => items(status, "conditions").iter().any(|condition| condition["type"] == "FileSystemResizePending"),
    }
}

/// Writes the end of an expansion into a claim's status.
fn conclude(status: &mut Value, size: &Value, error: Option<&anyhow::Error>) {
    let mut conditions = items(status, "conditions").to_vec();
    if let Some(error) = error {
        if matches!(grpc::code(error), Some(Code::InvalidArgument | Code::OutOfRange | Code::NotFound)) {
            status["allocatedResourceStatuses"]["storage"] = "NodeResizeInfeasible".into();
        }
        conditions.retain(|condition| condition["type"] != "NodeResizeError");
        conditions.push(json!({"type": "NodeResizeError", "status": "True", "lastTransitionTime": rfc3339(now_us()),
            "message": format!("failed to expand pvc with {error:#}")}));
    } else {
        conditions.retain(|condition| !CONDITIONS.contains(&text(condition, "type")));
        api_kinds::path::remove(&mut status["allocatedResourceStatuses"], "storage");
        status["capacity"]["storage"] = size.clone();
    }
    status["conditions"] = conditions.into();
}
