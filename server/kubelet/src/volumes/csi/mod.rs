//! CSI volumes: staged once on the node, published for each pod.
//!
//! A record in the pod's folder is written before the driver is called, so that any later agent can undo the calls.

mod messages;
pub mod registration;

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use api_json::Value;
use api_kinds::path::{entries, has, is_true, text};
use serde::{Deserialize, Serialize};
use server_agent::spec::containers::texts;
use server_agent::spec::projection::SourceKind;

use crate::cluster::uid;
use crate::context::Context;
use crate::grpc::{CALL_LIMIT, Connection};
use crate::host::files::{self, digest, shown};
use crate::host::pod_dirs::PodDirs;
use messages::*;

/// The folder of the records, in a pod's folder.
const RECORDS: &str = "csi";

/// A volume that may be published for a pod.
#[derive(Serialize, Deserialize)]
struct Record {
    driver: String,
    volume_id: String,
    target: PathBuf,
    staging: Option<PathBuf>,
    attached: bool,
}

/// Publishes a volume at `target`. `source` is a PersistentVolume's spec or a pod's inline volume. Returns whether
/// `fsGroup` applies to it.
pub async fn publish(context: &Context, pod: &Value, source: &Value, target: &Path, readonly: bool) -> Result<bool> {
    let (csi, name) = (&source["csi"], text(&source["csi"], "driver"));
    let (driver, inline) = (driver(context, name)?, !has(csi, "volumeHandle"));
    let settings = match context.client.get(&format!("{STORAGE}/csidrivers/{name}")).await {
        Err(error) if error.code() == 404 => Value::Null,
        found => found?["spec"].clone(),
    };
    let serves_inline = texts(&settings, "volumeLifecycleModes").iter().any(|mode| mode == "Ephemeral");
    ensure!(!inline || serves_inline, "volume mode \"Ephemeral\" not supported by driver {name}");
    let volume_id = match csi["volumeHandle"].as_str() {
        Some(handle) => handle.to_owned(),
        None => format!("csi-{}", digest(format!("{}{}", uid(pod), files::name(target)))),
    };
    let staging =
        context.flags.root_dir.join(format!("plugins/kubernetes.io/csi/{name}/{}/globalmount", digest(&volume_id)));
    let record = Record {
        driver: name.to_owned(),
        target: target.to_owned(),
        staging: (!inline && stages(&driver).await?).then_some(staging),
        attached: !inline && settings["attachRequired"].as_bool().unwrap_or(true),
        volume_id,
    };
    let mut request = PublishRequest {
        volume_id: record.volume_id.clone(),
        publish_context: attachment(context, &record).await?,
        staging_target_path: record.staging.as_deref().map(shown).unwrap_or_default(),
        target_path: shown(target),
        volume_capability: Some(capability(source)),
        readonly,
        secrets: secrets(context, pod, &csi["nodePublishSecretRef"]).await?,
        volume_context: strings(csi, "volumeAttributes"),
    };
    stage(context, pod, &record, &request, &csi["nodeStageSecretRef"]).await?;
    if is_true(&settings, "podInfoOnMount") {
        request.volume_context.extend(pod_info(pod, inline));
    }
    driver.call::<()>("csi.v1.Node/NodePublishVolume", request, CALL_LIMIT).await?;
    Ok(match text(&settings, "fsGroupPolicy") {
        "File" => true,
        "None" => false,
        _ => has(csi, "fsType") && access_mode(source) == Mode::SingleNodeWriter,
    })
}

/// Writes the record, and stages the volume where its driver does that.
async fn stage(
    context: &Context,
    pod: &Value,
    record: &Record,
    publish: &PublishRequest,
    secret: &Value,
) -> Result<()> {
    let _staging = context.csi_staging.lock().await;
    let folder = context.dirs(pod).root.join(RECORDS);
    fs::create_dir_all(&folder)?;
    files::replace(&folder.join(files::name(&record.target)), api_json::to_vec(record)?)?;
    report_in_use(context);
    let Some(path) = &record.staging else { return Ok(()) };
    fs::create_dir_all(path)?;
    let PublishRequest { volume_id, publish_context, staging_target_path, volume_capability, volume_context, .. } =
        publish.clone();
    let secrets = secrets(context, pod, secret).await?;
    let request =
        StageRequest { volume_id, publish_context, staging_target_path, volume_capability, secrets, volume_context };
    driver(context, &record.driver)?.call("csi.v1.Node/NodeStageVolume", request, CALL_LIMIT).await
}

/// Unpublishes the volumes of a pod, and unstages those that no other pod has.
pub async fn unpublish_all(context: &Context, dirs: &PodDirs) -> Result<()> {
    for (file, record) in records(&dirs.root) {
        let driver = driver(context, &record.driver)?;
        let request = |path| ReleaseRequest { volume_id: record.volume_id.clone(), path: shown(path) };
        driver.call::<()>("csi.v1.Node/NodeUnpublishVolume", request(&record.target), CALL_LIMIT).await?;
        let _staging = context.csi_staging.lock().await;
        let users = all_records(context).iter().filter(|other| other.staging == record.staging).count();
        if let Some(path) = record.staging.as_ref().filter(|_| users == 1) {
            driver.call::<()>("csi.v1.Node/NodeUnstageVolume", request(path), CALL_LIMIT).await?;
            path.ancestors().take(2).try_for_each(|folder| files::removed(fs::remove_dir(folder)))?;
        }
        fs::remove_file(file)?;
        report_in_use(context);
    }
    Ok(())
}

/// Brings the Node's `volumesInUse` up to date with the records.
pub fn report_in_use(context: &Context) {
    let attached = all_records(context).into_iter().filter(|record| record.attached);
    let names = attached.map(|record| format!("kubernetes.io/csi/{}^{}", record.driver, record.volume_id)).collect();
    context.node_state.send_modify(|state| state.volumes_in_use = names);
}

fn records(pod_folder: &Path) -> Vec<(PathBuf, Record)> {
    let read = |file: PathBuf| Some((file.clone(), api_json::from_slice(&fs::read(file).ok()?).ok()?));
    files::list(&pod_folder.join(RECORDS)).into_iter().filter_map(read).collect()
}

fn all_records(context: &Context) -> Vec<Record> {
    files::list(&context.flags.pods_dir()).iter().flat_map(|pod| records(pod)).map(|(_, record)| record).collect()
}

fn driver(context: &Context, name: &str) -> Result<Connection> {
    let found = context.csi_drivers.lock().get(name).cloned();
    found.with_context(|| format!("driver name {name} not found in the list of registered CSI drivers"))
}

async fn stages(driver: &Connection) -> Result<bool> {
    let answer: NodeCapabilities = driver.call("csi.v1.Node/NodeGetCapabilities", (), CALL_LIMIT).await?;
    Ok(answer.capabilities.iter().filter_map(|c| c.rpc).any(|rpc| rpc.r#type() == Feature::StageUnstageVolume))
}

/// What the driver's controller said when it attached the volume.
async fn attachment(context: &Context, record: &Record) -> Result<HashMap<String, String>> {
    if !record.attached {
        return Ok(HashMap::new());
    }
    let name = digest(format!("{}{}{}", record.volume_id, record.driver, context.name));
    let attachment = context
        .client
        .get(&format!("{STORAGE}/volumeattachments/csi-{name}"))
        .await
        .context("the volume is not attached")?;
    ensure!(
        is_true(&attachment["status"], "attached") && !has(&attachment["metadata"], "deletionTimestamp"),
        "the volume is not attached"
    );
    Ok(strings(&attachment["status"], "attachmentMetadata"))
}

async fn secrets(context: &Context, pod: &Value, reference: &Value) -> Result<HashMap<String, String>> {
    let Some(name) = reference["name"].as_str() else { return Ok(HashMap::new()) };
    let namespace = reference["namespace"].as_str().unwrap_or_else(|| text(&pod["metadata"], "namespace"));
    let data =
        SourceKind::Secret.data(&context.client.get(&format!("/api/v1/namespaces/{namespace}/secrets/{name}")).await?);
    Ok(data.into_iter().map(|(key, value)| (key, String::from_utf8_lossy(&value).into_owned())).collect())
}

fn access_mode(source: &Value) -> Mode {
    match source["accessModes"][0].as_str() {
        Some("ReadOnlyMany") => Mode::MultiNodeReaderOnly,
        Some("ReadWriteMany") => Mode::MultiNodeMultiWriter,
        _ => Mode::SingleNodeWriter,
    }
}

fn capability(source: &Value) -> VolumeCapability {
    let block = text(source, "volumeMode") == "Block";
    let mount =
        MountVolume { fs_type: text(&source["csi"], "fsType").to_owned(), mount_flags: texts(source, "mountOptions") };
    VolumeCapability {
        block: block.then_some(BlockVolume {}),
        mount: (!block).then_some(mount),
        access_mode: Some(AccessMode { mode: access_mode(source).into() }),
    }
}

fn pod_info(pod: &Value, inline: bool) -> [(String, String); 5] {
    [
        ("pod.name", text(&pod["metadata"], "name")),
        ("pod.namespace", text(&pod["metadata"], "namespace")),
        ("pod.uid", uid(pod)),
        ("serviceAccount.name", text(&pod["spec"], "serviceAccountName")),
        ("ephemeral", if inline { "true" } else { "false" }),
    ]
    .map(|(key, value)| (format!("csi.storage.k8s.io/{key}"), value.to_owned()))
}

fn strings(object: &Value, field: &str) -> HashMap<String, String> {
    entries(object, field).filter_map(|(key, value)| Some((key.to_owned(), value.as_str()?.to_owned()))).collect()
}
