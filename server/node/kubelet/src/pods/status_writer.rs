//! Writes a pod's status to the API, beside its worker: containers start and restart while no master answers.

use std::convert::Infallible;
use std::time::Duration;

use api_json::Value;
use api_kinds::path::{has, text};
use api_kube::{Client, Error};
use server_pod_planner::sync::report;

use crate::cluster::{delete_pod, pod_path, uid};
use crate::pod_table::PodHandle;

/// After a failed write, unless the pod changes sooner. The client has tried all masters by then.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Writer {
    /// The node's part of the status, as last written.
    written: Value,
    /// The pod as the API answered then.
    answer: Value,
    deleted: bool,
}

pub async fn run(client: &Client, handle: &PodHandle) -> Infallible {
    let (mut reports, mut versions, mut writer) =
        (handle.report.subscribe(), handle.stored.subscribe(), Writer::default());
    loop {
        let (report, stored) = (reports.borrow_and_update().clone(), versions.borrow_and_update().clone());
        let outcome = Box::pin(writer.write(client, stored, &report.status, report.observed.released)).await;
        // After a conflict the watch brings the newer version.
        if let Err(error) = &outcome
            && !matches!(error.code(), 404 | 409)
        {
            tracing::warn!(pod = pod_path(&handle.pod()), %error, "cannot write the status");
        }
        tokio::select! {
            _ = reports.changed() => {}
            _ = versions.changed() => {}
            () = tokio::time::sleep(RETRY), if outcome.is_err() => {}
        }
    }
}

impl Writer {
    /// Writes the status if either side has changed, and completes the deletion of a released pod.
    async fn write(&mut self, client: &Client, mut pod: Value, status: &Value, released: bool) -> Result<(), Error> {
        if pod.is_null() || status.is_null() {
            return Ok(());
        }
        let version = |pod: &Value| text(&pod["metadata"], "resourceVersion").parse::<u64>().ok();
        if uid(&pod) == uid(&self.answer) && version(&pod) < version(&self.answer) {
            pod = self.answer.clone();
        }
        if *status != self.written || pod["status"] != self.answer["status"] {
            pod["status"] = report::merge(&pod["status"], status);
            self.answer = client.update(&format!("{}/status", pod_path(&pod)), &pod).await?;
            self.written = status.clone();
        }
        if released && !self.deleted && has(&pod["metadata"], "deletionTimestamp") {
            delete_pod(client, &pod).await?;
            self.deleted = true;
        }
        Ok(())
    }
}
