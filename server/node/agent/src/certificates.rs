//! A node's certificates: got with a token (TLS bootstrapping), and renewed by CertificateSigningRequests.
//!
//! Each request is for a new key: an old one may be in other hands, with a revoked certificate or the key of an earlier CA.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use api_kube::Client;
use api_types::certificates::{
    CertificateSigningRequest, CertificateSigningRequestSpec, CertificateSigningRequestStatus, KeyUsage,
};
use api_types::{View, typed};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::ServerConfig;
use tokio::sync::watch;
use tokio::time::sleep;
use trireme_endpoints::node_renewal;
use trireme_join::NodeToken;
use trireme_pki::certificates::{CertificateInfo, entries};
use trireme_pki::{CertifiedKey, reload, tls, write_private};
use trireme_process::clock::now_us;

use crate::ca_rotation::CaFollower;
use crate::known_masters;
use crate::process_metrics::{CLIENT_RENEWAL_ERRORS, SERVER_RENEWAL_ERRORS};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// The files of the certificate of the node's port, without their endings.
const SERVING: &str = "kubelet-serving";
/// Later than `trireme certs issue` renews the certificates that it manages.
const RENEW_AT_PERCENT: i64 = 70;
/// Between two looks at a certificate's age: the shortest lives ten minutes.
const CHECK_PERIOD: Duration = Duration::from_secs(30);
/// The first wait for a request's signature. It doubles up to [`CHECK_PERIOD`], since a person may have to approve.
const POLL_MIN: Duration = Duration::from_millis(100);
/// How long a node with a token and a certificate waits at its start to learn whether that is revoked: masters may be down.
const REFUSAL_LIMIT: Duration = Duration::from_secs(2);

/// How a node gets its certificates.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "certificates")]
pub struct Flags {
    /// A token of `trireme cluster add-node`; used only while the node has no valid certificate, or a revoked one.
    #[arg(long, env = "TRIREME_NODE_TOKEN", hide_env_values = true)]
    token: Option<NodeToken>,
    /// How long the certificates last that the node asks for: 7d, or seconds.
    #[arg(long, default_value_t = 7 * 86_400, value_name = "TIME", value_parser = ttl_s)]
    certificate_ttl_s: i32,
    /// Ask the cluster for the certificate of the node's port, in place of a self-signed one. An administrator approves.
    #[arg(long)]
    rotate_server_certificates: bool,
}

/// The API refuses a request for less than ten minutes.
fn ttl_s(text: &str) -> Result<i32, String> {
    let seconds = api_duration::flag::seconds(text)?;
    if seconds >= 600 { Ok(seconds) } else { Err("at least 10m is expected".to_owned()) }
}

/// The certificates of one node.
pub struct NodeCertificates {
    pub node: String,
    pub api: Vec<String>,
    pub ca_pem: String,
    ca: PathBuf,
    tls_dir: PathBuf,
    flags: Flags,
}

impl NodeCertificates {
    /// Joins the cluster with the token, unless the node has a certificate that is neither expired nor revoked.
    pub async fn open(node: String, api: Vec<String>, ca: &Path, tls_dir: PathBuf, flags: Flags) -> Result<Self> {
        let stem = tls_dir.join(&node);
        CertifiedKey::recover(&stem)?;
        CertifiedKey::recover(&tls_dir.join(SERVING))?;
        let missing = || {
            format!(
                "{} holds no valid certificate of {node}: give a --token (trireme cluster add-node)",
                tls_dir.display()
            )
        };
        if is_past(&stem, 100)
            && CertifiedKey::read(&stem).is_ok()
            && let Err(error) = renew_expired(&api, ca, &stem).await
        {
            if flags.token.is_none() {
                return Err(error.context(missing()));
            }
            tracing::warn!("the expired certificate was not renewed, so the token is used: {error:#}");
        }
        let token = is_past(&stem, 100).then(|| flags.token.clone().with_context(missing)).transpose()?;
        if let Some(token) = &token {
            std::fs::create_dir_all(&tls_dir).with_context(|| format!("making {}", tls_dir.display()))?;
            write_private(ca, token.authority(&api).await?.as_bytes())?;
        }
        let ca_pem = std::fs::read_to_string(ca).with_context(|| format!("reading {}", ca.display()))?;
        let this = Self { node, api, ca: ca.to_owned(), ca_pem, tls_dir, flags };
        let is_refused = token.is_none() && this.flags.token.is_some() && this.is_refused().await?;
        // Its CA may have been retired while the node was off.
        let is_refused = is_refused && renew_expired(&this.api, ca, &stem).await.is_err();
        if let Some(token) = token.or_else(|| this.flags.token.clone().filter(|_| is_refused)) {
            let client =
                Client::new(api_kube::Options::with_token(this.api.clone(), this.ca_pem.clone(), token.bearer()))?;
            let joined = this.request(&client, &stem, &[]).await;
            joined.context("joining with the token, which may have expired")?;
        }
        Ok(this)
    }

    /// Whether the masters refuse the node's certificate.
    async fn is_refused(&self) -> Result<bool> {
        let answer = tokio::time::timeout(REFUSAL_LIMIT, self.client()?.get("/api")).await;
        Ok(matches!(answer, Ok(Err(error)) if error.code() == 401))
    }

    /// The files of the node's certificate, and of that of its port.
    pub fn files(&self) -> [PathBuf; 2] {
        [&self.node, SERVING].map(|stem| self.tls_dir.join(format!("{stem}.crt")))
    }

    pub fn client(&self) -> Result<Client> {
        let pair = CertifiedKey::read(&self.tls_dir.join(&self.node))?;
        connect(&self.api, self.ca_pem.clone(), pair, &self.tls_dir)
    }

    /// Renews the certificates and takes up new files, for ever. Returns TLS of the node's port.
    pub fn keep_fresh(self: Arc<Self>, client: &Client, address: IpAddr) -> Result<watch::Receiver<Arc<ServerConfig>>> {
        let (own, serving) = (self.tls_dir.join(&self.node), self.tls_dir.join(SERVING));
        let names = vec![self.node.clone(), address.to_string()];
        let pair = if is_past(&serving, 100) { self_signed(names.clone())? } else { CertifiedKey::read(&serving)? };
        let (reloaded, config) = watch::channel(tls::api_server(&self.ca_pem, &pair)?);
        let (ca, stem) = (self.ca.clone(), serving.clone());
        let reload_port = move || {
            let pair = if is_past(&stem, 100) { pair.clone() } else { CertifiedKey::read(&stem)? };
            reloaded.send_replace(tls::api_server(&std::fs::read_to_string(&ca)?, &pair)?);
            Ok(())
        };
        let (ca, stem, masters) = (self.ca.clone(), own.clone(), client.clone());
        let reload_client = move || {
            let (ca_pem, pair, client) = (std::fs::read_to_string(&ca)?, CertifiedKey::read(&stem)?, masters.clone());
            // The two files were read whole and fit, or the client keeps what it has.
            tls::api_server(&ca_pem, &pair)?;
            tokio::spawn(async move {
                if let Err(error) = client.renew(&ca_pem, &pair.cert_pem, &pair.key_pem).await {
                    tracing::warn!(%error, "a node's new certificate cannot be used");
                }
            });
            Ok(())
        };
        tokio::spawn(reload::watch_files(reload::key_files(&serving).to_vec(), reload_port.clone()));
        tokio::spawn(reload::watch_files(reload::key_files(&own).to_vec(), reload_client.clone()));
        let follower = CaFollower {
            client: client.clone(),
            node: self.node.clone(),
            ca: self.ca.clone(),
            certificate: own.with_extension("crt"),
            reload: Box::new(move || reload_port().and_then(|()| reload_client())),
            signer: watch::Sender::new(None),
        };
        tokio::spawn(self.clone().renew(client.clone(), own, Vec::new(), follower.signer.subscribe()));
        if self.flags.rotate_server_certificates {
            tokio::spawn(self.clone().renew(client.clone(), serving, names, follower.signer.subscribe()));
        }
        tokio::spawn(follower.run());
        tokio::spawn(known_masters::record(client.clone(), self.tls_dir.clone()));
        Ok(config)
    }

    /// `signer` is the subject of the CA that signs, when there has been another.
    async fn renew(
        self: Arc<Self>,
        client: Client,
        stem: PathBuf,
        names: Vec<String>,
        mut signer: watch::Receiver<Option<String>>,
    ) {
        let errors = if names.is_empty() { &CLIENT_RENEWAL_ERRORS } else { &SERVER_RENEWAL_ERRORS };
        errors.add([], 0);
        let read = |path: &Path| entries(&std::fs::read_to_string(path).unwrap_or_default());
        loop {
            let issuer = read(&stem.with_extension("crt")).into_iter().next().map(|leaf| leaf.issuer);
            let is_of_earlier_ca = signer.borrow_and_update().as_ref().is_some_and(|it| Some(it) != issuer.as_ref());
            let is_of_retired_ca = is_of_earlier_ca && read(&self.ca).into_iter().all(|ca| Some(ca.subject) != issuer);
            let renewal = async {
                if names.is_empty() && (is_of_retired_ca || is_past(&stem, 100)) {
                    return renew_expired(&self.api, &self.ca, &stem).await;
                }
                self.request(&client, &stem, &names).await
            };
            if (is_of_earlier_ca || is_past(&stem, RENEW_AT_PERCENT))
                && let Err(error) = renewal.await
            {
                errors.add([], 1);
                tracing::warn!("cannot renew {}.crt: {error:#}", stem.display());
            }
            tokio::select! {
                () = sleep(CHECK_PERIOD) => {}
                Ok(()) = signer.changed() => {}
            }
        }
    }

    /// Has a certificate signed and writes it: a server's for `names`, or without any the node's client certificate.
    async fn request(&self, client: &Client, stem: &Path, names: &[String]) -> Result<()> {
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(names)?);
        params.distinguished_name.push(DnType::CommonName, format!("system:node:{}", self.node));
        params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
        let (signer, usage) = match names {
            [] => ("kubernetes.io/kube-apiserver-client-kubelet", KeyUsage::ClientAuth),
            _ => ("kubernetes.io/kubelet-serving", KeyUsage::ServerAuth),
        };
        let spec = typed!(CertificateSigningRequestSpec {
            request: STANDARD.encode(params.serialize_request(&key)?.pem()?),
            signer_name: signer,
            usages: [KeyUsage::DigitalSignature, usage],
            expiration_seconds: self.flags.certificate_ttl_s,
        });
        CertifiedKey { cert_pem: signed(client, spec).await?, key_pem: key.serialize_pem() }.replace(stem)
    }
}

fn connect(api: &[String], ca_pem: String, pair: CertifiedKey, tls_dir: &Path) -> Result<Client> {
    let client = Client::new(api_kube::Options::new(api.to_vec(), ca_pem, pair.cert_pem, pair.key_pem))?;
    client.set_fallbacks(known_masters::read(tls_dir));
    Ok(client)
}

/// Exchanges the node's certificate, which has expired or is of a retired CA, for a short one, which is due for a regular renewal.
async fn renew_expired(api: &[String], ca: &Path, stem: &Path) -> Result<()> {
    let ca_pem = std::fs::read_to_string(ca).with_context(|| format!("reading {}", ca.display()))?;
    let expired = CertifiedKey::read(stem)?;
    let request = CertificateParams::default().serialize_request(&KeyPair::from_pem(&expired.key_pem)?)?.pem()?;
    let client = connect(api, ca_pem, expired.clone(), stem.parent().unwrap_or(stem))?;
    let answer = client.create(node_renewal::PATH, &request.into()).await.context("renewing the expired one")?;
    CertifiedKey { cert_pem: api_json::from_value(answer)?, ..expired }.write(stem)
}

/// Creates a request, and waits for its certificate.
async fn signed(client: &Client, spec: CertificateSigningRequestSpec) -> Result<String> {
    let request = typed!(CertificateSigningRequest {
        api_version: "certificates.k8s.io/v1", kind: "CertificateSigningRequest", metadata: { generate_name: "csr-" }, spec,
    });
    let created = CertificateSigningRequest::from_json(client.create(REQUESTS, request.json()).await?);
    let (name, mut pause) = (created.metadata().name(), POLL_MIN);
    tracing::info!("waiting for the CertificateSigningRequest {name}: a leader with ca.key signs it");
    loop {
        sleep(pause).await;
        let stored = client.get(&format!("{REQUESTS}/{name}")).await?;
        let status = CertificateSigningRequest::of(&stored).status();
        if let Some(certificate) = status.text(CertificateSigningRequestStatus::CERTIFICATE) {
            return Ok(String::from_utf8(STANDARD.decode(certificate)?)?);
        }
        if let Some(end) = status.conditions().iter().find(|c| matches!(c.type_(), "Denied" | "Failed")) {
            bail!("{name} is {}: {}", end.type_(), end.message());
        }
        pause = (pause * 2).min(CHECK_PERIOD);
    }
}

/// Whether a certificate is missing, or has lived this part of its time.
fn is_past(stem: &Path, percent: i64) -> bool {
    let found = CertifiedKey::read(stem).and_then(|pair| CertificateInfo::read("", &pair.cert_pem));
    found.ok().is_none_or(|c| now_us() / 1_000_000 >= c.not_before + (c.not_after - c.not_before) * percent / 100)
}

fn self_signed(names: Vec<String>) -> Result<CertifiedKey> {
    let key = KeyPair::generate()?;
    Ok(CertifiedKey { cert_pem: CertificateParams::new(names)?.self_signed(&key)?.pem(), key_pem: key.serialize_pem() })
}
