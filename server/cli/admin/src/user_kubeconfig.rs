//! `trireme kubeconfig`: a kubeconfig for a person, with a certificate that the cluster signs. RBAC
//! gives the rights. With `--at` it shows the cluster as it was.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use api_kube::{Client, Routing};
use api_types::certificates::{
    CertificateSigningRequest, CertificateSigningRequestStatus, KeyUsage,
};
use api_types::{ConditionStatus, View, fill, typed};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::LocalBoxFuture;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use trireme_pki::{CertifiedKey, kubeconfig};
use trireme_process::say;

use crate::kubeconfig::KubeconfigArgs;
use crate::moment::Moment;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// The leader signs at once, or after an election.
const SIGNING_LIMIT: Duration = Duration::from_secs(15);
/// The interval at which the request is read again. A person does not notice it.
const POLL: Duration = Duration::from_millis(50);

/// `trireme kubeconfig`
#[derive(Debug, clap::Args)]
// This command's own --server is the URL in its output.
#[command(mut_arg("servers", |arg| arg.long("api").visible_alias(None)))]
pub struct Args {
    #[command(flatten)]
    access: KubeconfigArgs,
    /// The user's name. [default with --at: your own credentials]
    #[arg(long, required_unless_present = "at", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Show the cluster as it was then, read-only: 10m, 14:05, 2026-03-01T14:05:00Z, or a revision.
    #[arg(long, value_name = "MOMENT")]
    at: Option<Moment>,
    /// The user's group.
    #[arg(long, requires = "user")]
    group: Option<String>,
    /// Certificate lifetime, from 10m to a year: 12h, or days.
    #[arg(long, default_value = "365", value_name = "TIME", value_parser = api_duration::flag::duration_or_days)]
    valid_days: Duration,
    /// Server URL to write into the kubeconfig. [default: the one in use]
    #[arg(long, value_name = "URL")]
    server: Option<String>,
}

/// Runs `trireme kubeconfig`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let current = args.access.current()?;
        let access = args.access.options_of(&current)?;
        let client = Client::new(access.clone())?;

        let in_use = format!("https://{}", access.endpoints[0]);
        let mut server = args.server.unwrap_or_else(|| in_use.clone());
        if server != in_use {
            eprintln!(
                "note: the masters' certificates must name the host of {server}; `trireme install --san HOST` on each master adds it"
            );
        }
        if let Some(moment) = args.at {
            client
                .get(&format!("{}/api", moment.root()))
                .await
                .with_context(|| format!("reading the cluster at {moment}"))?;
            server = format!("{}{}", server.trim_end_matches('/'), moment.root());
        }

        let Some(user) = args.user else {
            let config = current.with_server(&server)?;
            trireme_process::private_output::close_to_others();
            say!("{config:#}");
            return Ok(());
        };

        // A proxy's URL may hold the administrator's password.
        if access.routing != Routing::for_command() {
            eprintln!(
                "note: your proxy-url and tls-server-name are not copied; `kubectl config set-cluster` sets them"
            );
        }

        let key = trireme_pki::generate_key()?;
        let request = signing_request(&key, &user, args.group.as_deref(), args.valid_days)?;
        let signed = tokio::time::timeout(SIGNING_LIMIT, approve(&client, request)).await;
        let cert_pem = signed.context(
            "the leader did not sign the certificate: it needs ca.key in its --tls-dir",
        )??;
        let pair = CertifiedKey { cert_pem, key_pem: key.serialize_pem() };
        trireme_process::private_output::close_to_others();
        say!("{}", kubeconfig::of_user(&user, &server, &access.ca_pem, &pair).trim_end());
        Ok(())
    })
}

fn signing_request(
    key: &KeyPair,
    user: &str,
    group: Option<&str>,
    validity: Duration,
) -> Result<CertificateSigningRequest> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, user);
    if let Some(group) = group {
        params.distinguished_name.push(DnType::OrganizationName, group);
    }

    Ok(typed!(CertificateSigningRequest {
        metadata: { generate_name: "kubeconfig-" },
        spec: {
            request: STANDARD.encode(params.serialize_request(key)?.pem()?),
            signer_name: "kubernetes.io/kube-apiserver-client",
            usages: [KeyUsage::DigitalSignature, KeyUsage::ClientAuth],
            expiration_seconds: i32::try_from(validity.as_secs()).unwrap_or(i32::MAX),
        },
    }))
}

/// Creates and approves a request, and waits for its certificate.
async fn approve(client: &Client, request: CertificateSigningRequest) -> Result<String> {
    let mut request =
        CertificateSigningRequest::from_json(client.create(REQUESTS, request.json()).await?);
    let path = format!("{REQUESTS}/{}", request.metadata().name());
    fill!(request, status: { conditions: [{ type: "Approved", status: ConditionStatus::True, reason: "TriremeKubeconfig" }] });
    client
        .update(&format!("{path}/approval"), request.json())
        .await
        .context("approving the request")?;

    loop {
        let stored = client.get(&path).await?;
        let status = CertificateSigningRequest::of(&stored).status();
        if let Some(certificate) = status.text(CertificateSigningRequestStatus::CERTIFICATE) {
            return Ok(String::from_utf8(STANDARD.decode(certificate)?)?);
        }
        if let Some(failure) = status.conditions().condition("Failed") {
            bail!("the request has failed: {}", failure.message());
        }
        tokio::time::sleep(POLL).await;
    }
}
