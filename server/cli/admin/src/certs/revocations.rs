//! `trireme certs revoke` and `trireme certs revocations`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_client::v1;
use api_json::{Value, json};
use api_kinds::time::rfc3339;
use trireme_pki::certificates;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use crate::cluster::access::{ClusterAccess, client_certificate};
use crate::output::Output;

/// How long a call may take: longer than an election with its retries.
const DEADLINE: Duration = Duration::from_secs(30);

const LOCKOUT: &str = "That includes your own certificate. The administrator gets a new one from `trireme install` on an installed \
                       master, from `trireme local renew`, or from `trireme certs issue --renew`.";

/// `trireme certs revoke`
#[derive(Debug, clap::Args)]
pub struct Revoke {
    /// PEM files of certificates, or kubeconfigs.
    #[arg(required_unless_present_any = ["serials", "users"])]
    files: Vec<PathBuf>,
    /// Serial number of a certificate. Repeatable.
    #[arg(long = "serial", value_name = "HEX")]
    serials: Vec<String>,
    /// Revoke all certificates issued to this user so far. Repeatable.
    #[arg(long = "user", value_name = "NAME")]
    users: Vec<String>,
    #[command(flatten)]
    access: ClusterAccess,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Revoke {
    pub async fn run(self) -> Result<()> {
        let Self { files, mut serials, users, access, confirmation } = self;
        for path in &files {
            serials.push(serial_of(path).with_context(|| format!("reading {}", path.display()))?);
        }

        let own = certificates::parse(&access.kubernetes()?.cert_pem)?;
        let is_own = |serial: &String| {
            raft_node::Certificate::normalize_serial(serial).as_ref() == Some(&own.serial)
        };
        let locks_out = users.contains(&own.user) || serials.iter().any(is_own);

        let of_users = users.iter().map(|user| format!("all certificates of {user}"));
        let all: Vec<String> = of_users
            .chain(serials.iter().map(|serial| format!("the certificate {serial}")))
            .collect();
        let warning = if locks_out { format!("\n{LOCKOUT}") } else { String::new() };
        confirmation
            .require(&format!("This revokes {}, and cannot be undone.{warning}", all.join(", ")))?;

        let request = v1::RevokeRequest { serials: serials.clone(), users: users.clone() };
        let note = access.client(DEADLINE)?.revoke(request).await.context("revoking")?;
        for serial in serials {
            say!("the certificate with serial {serial} is revoked");
        }
        for user in users {
            say!("the certificates of {user} are revoked; new ones will be valid");
        }
        if locks_out {
            say!("{LOCKOUT}");
        }
        if !note.is_empty() {
            say!("{note}");
        }
        Ok(())
    }
}

/// The serial number of the first certificate in a file.
fn serial_of(path: &Path) -> Result<String> {
    let pem = client_certificate(path)?;
    let first = x509_parser::pem::Pem::iter_from_buffer(pem.as_bytes())
        .flatten()
        .find(|pem| pem.label == "CERTIFICATE");
    let is_ca = first.is_some_and(|first| first.parse_x509().is_ok_and(|parsed| parsed.is_ca()));
    ensure!(!is_ca, "it is the certificate of a CA: only those of clients can be revoked");
    Ok(certificates::parse(&pem)?.serial)
}

/// `trireme certs revocations`
#[derive(Debug, clap::Args)]
pub struct List {
    /// Output format: table, json or yaml.
    #[arg(short, long, default_value = "table")]
    output: Output,
    #[command(flatten)]
    access: ClusterAccess,
}

impl List {
    pub async fn run(self) -> Result<()> {
        let all =
            self.access.client(DEADLINE)?.revocations().await.context("listing revocations")?;
        let since =
            |revocation: &v1::Revocation| rfc3339(revocation.revoked_s.saturating_mul(1_000_000));
        let value = |revocation: &v1::Revocation| {
            json!({
                "kind": revocation.kind.as_str(),
                "name": revocation.name.as_str(),
                "revokedAt": since(revocation),
            })
        };
        let values: Vec<Value> = all.iter().map(value).collect();

        if !self.output.value(&json!({"revocations": values})) {
            say!("{:<17}{:<22}{}", "KIND", "REVOKED", "NAME");
            for revocation in &all {
                say!("{:<17}{:<22}{}", revocation.kind, since(revocation), revocation.name);
            }
        }
        Ok(())
    }
}
