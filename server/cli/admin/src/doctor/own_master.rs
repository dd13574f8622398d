//! Checks of the master on this machine: its files against what it runs with.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use api_kube::Client;
use api_types::View;
use api_types::core::Namespace;
use trireme_install::{ETC, TLS};
use trireme_operations::monitoring::report::MasterReport;
use trireme_pki::keyring::Keyring;

use super::access::get;
use super::findings::Findings;

/// `report` is `None` when the master does not answer.
pub fn check_files(report: Option<&MasterReport>, findings: &mut Findings) {
    let advice = "before the master restarts, put the file back from another master or from your copy";
    match Keyring::open(&Path::new(TLS).join("secrets.key")) {
        Err(error) => findings.problem("keys", format!("secrets.key cannot be read: {error:#}"), advice),
        Ok(keys) if report.is_some_and(|it| it.keyring != keys.fingerprint()) => {
            let advice = format!("if you are rotating keys, restart the master. Otherwise, {advice}");
            findings.problem("keys", "secrets.key differs from the keys that the master runs with", advice);
        }
        Ok(_) => {}
    }
    let Some(backups) = report.and_then(|it| it.backups.as_ref()).filter(|it| it.place.starts_with('/')) else {
        return;
    };
    let place = Path::new(&backups.place);
    // Only the leader writes there, and knows the content.
    if report.is_some_and(|it| it.leads) && !place.join(&backups.last_name).exists() {
        let text = format!("{} is gone, or has lost the last backup", backups.place);
        let advice = "mount the directory again, or create it for the user trireme; then restart trireme-server, which takes a backup";
        findings.problem("backups", text, advice);
    }
}

/// Finds a master that lost its data and began a new cluster: that is younger than the installation, and has no record of it.
pub async fn check_origin(client: &Client, name: &str, findings: &mut Findings) {
    const SYSTEM: &str = "/api/v1/namespaces/kube-system";
    let record = format!("{ETC}/installation.json");
    let Ok(installed) = std::fs::metadata(&record) else { return };
    let Ok(namespace) = get(client, SYSTEM).await else { return };
    let created_us = Namespace::of(&namespace).metadata().creation_timestamp().us();
    if created_us.is_some_and(|us| us / 1_000_000 > installed.mtime())
        && get(client, &format!("{SYSTEM}/configmaps/trireme-installation")).await.is_err_and(|it| it.code() == 404)
    {
        let advice = format!(
            "if other masters have the data, run `trireme cluster add --name {name}` there, and the command that it prints here. \
             Otherwise restore a backup. To keep the new cluster, `touch {record}`"
        );
        findings.problem("data", format!("{name} has lost its data, and serves a new, empty cluster"), advice);
    }
}
