//! This machine's access to the masters, as the administrator, and their reports.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use api_kube::Client;
use trireme_operations::monitoring::cluster::{self, ClusterReport, MemberReport};
use trireme_operations::monitoring::report::{self, MasterReport};
use trireme_pki::{CertificateAuthority, CertifiedKey, RESERVED_NAME, read_file};

use crate::layout::{Installation, TLS};

/// Longer than an election with its retries.
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// How long a running master may take to send its report.
const REPORT_LIMIT: Duration = Duration::from_secs(5);

pub(super) fn tls(name: &str) -> PathBuf {
    Path::new(TLS).join(name)
}

/// The administrator's access to these masters.
pub fn access(masters: Vec<String>) -> Result<api_kube::Options> {
    let admin = CertifiedKey::read(&tls("admin"))?;
    Ok(api_kube::Options::new(masters, read_file(&tls("ca.crt"))?, admin.cert_pem, admin.key_pem))
}

/// The report of the master at this address.
pub async fn report(address: &str) -> Result<MasterReport> {
    let client = Client::new(access(vec![address.to_owned()])?)?;
    let answer = tokio::time::timeout(REPORT_LIMIT, client.get(report::PATH)).await;
    Ok(api_json::from_value(answer.context("it does not answer")??)?)
}

/// The members and their reports, as the master at this address knows them. It needs no quorum.
pub async fn members(address: &str) -> Result<Vec<MemberReport>> {
    let client = Client::new(access(vec![address.to_owned()])?)?;
    let answer = tokio::time::timeout(REPORT_LIMIT, client.get(cluster::PATH)).await;
    let report: ClusterReport = api_json::from_value(answer.context("it does not answer")??)?;
    Ok(report.members)
}

/// The API addresses of the masters that this machine's files name, and its own.
pub fn known_addresses(installation: &Installation) -> BTreeSet<String> {
    let listed =
        trireme_master::listed_members(&installation.member_list_dir(), &installation.name);
    let mut addresses = BTreeSet::from([installation.api().to_string()]);
    addresses.extend(installation.join.iter().cloned());
    addresses.extend(listed.into_iter().map(|member| member.api_address));
    addresses.extend(trireme_agent::known_masters::read(&installation.node_tls_dir()));
    addresses
}

/// As [`access`], but the server must have the reserved name. This is for a connection that carries
/// secrets, or whose answers this machine acts on as root.
pub fn verified_access(masters: Vec<String>) -> Result<api_kube::Options> {
    let mut access = access(masters)?;
    access.routing.server_name = Some(RESERVED_NAME.to_owned());
    Ok(access)
}

/// A client for commands about the members.
pub fn cluster_client(access: api_kube::Options) -> Result<api_client::Client> {
    let tls = api_client::Tls {
        ca_pem: access.ca_pem,
        cert_pem: access.cert_pem,
        key_pem: access.key_pem,
    };
    let options =
        api_client::Options { masters: access.endpoints, tls: Some(tls), deadline: CALL_LIMIT };
    let mut config = api_client::Config::from(options);
    config.server_name = access.routing.server_name;
    config.uses_environment_proxy = false;
    Ok(config.connect()?)
}

/// Whether the masters treat this client's certificate as absent.
pub async fn is_refused(access: api_kube::Options) -> Result<bool> {
    Ok(Client::new(access)?.get("/api").await.is_err_and(|error| matches!(error.code(), 401 | 403)))
}

pub fn authority() -> Result<CertificateAuthority> {
    CertificateAuthority::open_or_generate(&tls("ca.crt"), &tls("ca.key"))
}
