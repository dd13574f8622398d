//! A node's certificates. The node gets the first with a token (TLS bootstrapping), and renews them
//! with CertificateSigningRequests.
//!
//! Each request is for a new key, because an old one may have leaked together with a revoked
//! certificate or the key of an earlier CA.
//!
//! A *stem* is the path of a certificate and its key, without `.crt` and `.key`.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use api_kube::Client;
use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use tokio::sync::watch;
use tokio::time::sleep;
use trireme_join::NodeToken;
use trireme_pki::certificates::{CertificateInfo, entries};
use trireme_pki::protocol::NODE_RENEWAL_PATH;
use trireme_pki::{CertifiedKey, reload, tls, write_private};
use trireme_process::clock::now_us;

use crate::ca_rotation::CaFollower;
use crate::process_metrics::{CLIENT_RENEWAL_ERRORS, SERVER_RENEWAL_ERRORS};
use crate::{join, known_masters};

/// The file name of the serving certificate, which the node's port uses, without its extension.
const SERVING: &str = "kubelet-serving";
/// The part of its lifetime after which a certificate is renewed. It is later than `trireme certs
/// issue` renews the certificates that it manages.
const RENEW_AT_PERCENT: i64 = 70;
/// The time between two checks of a certificate's age. The shortest lives ten minutes.
const CHECK_PERIOD: Duration = Duration::from_secs(30);
/// How long the node waits to learn whether the masters refuse its certificate. It must also start
/// while they are down.
const REFUSAL_LIMIT: Duration = Duration::from_secs(2);

/// How a node gets its certificates.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "certificates")]
pub struct Flags {
    /// Join token from `trireme cluster add-node`. Used only if the node has no valid certificate
    /// for this cluster.
    #[arg(long, env = "TRIREME_NODE_TOKEN", hide_env_values = true)]
    token: Option<NodeToken>,
    /// Requested lifetime of the node's certificates: 7d, or seconds.
    #[arg(long, default_value_t = 7 * 86_400, value_name = "TIME", value_parser = ttl_s)]
    certificate_ttl_s: i32,
    /// Request the serving certificate from the cluster instead of self-signing it. An
    /// administrator must approve.
    #[arg(long)]
    rotate_server_certificates: bool,
}

fn ttl_s(text: &str) -> Result<i32, String> {
    let seconds = api_duration::flag::seconds(text).map_err(|error| error.to_string())?;
    if seconds >= join::TTL_MIN_S {
        Ok(seconds)
    } else {
        Err("at least 10m is expected".to_owned())
    }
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
    /// Joins the cluster with the token, unless the node has a certificate of that cluster which is
    /// neither expired nor revoked.
    pub async fn open(
        node: String,
        api: Vec<String>,
        ca: &Path,
        tls_dir: PathBuf,
        flags: Flags,
    ) -> Result<Self> {
        let stem = tls_dir.join(&node);
        CertifiedKey::recover(&stem)?;
        CertifiedKey::recover(&tls_dir.join(SERVING))?;
        let missing = || {
            format!(
                "{} holds no valid certificate of {node}: give a --token (trireme cluster add-node)",
                tls_dir.display()
            )
        };

        if is_expired_or_missing(&stem)
            && CertifiedKey::read(&stem).is_ok()
            && let Err(error) = renew_expired(&api, ca, &stem).await
        {
            if flags.token.is_none() {
                return Err(error.context(missing()));
            }
            tracing::warn!(
                "the expired certificate was not renewed, so the token is used: {error:#}"
            );
        }

        // The token provides the CA if the node lacks a certificate or a CA, or moves to another
        // cluster.
        let ca_pem = match trireme_pki::read_file(ca) {
            Err(_) if flags.token.is_some() || is_expired_or_missing(&stem) => String::new(),
            text => text?,
        };
        let new_ca = if is_expired_or_missing(&stem) || ca_pem.is_empty() {
            let token = flags.token.as_ref().with_context(missing)?;
            Some(token.authority(&api).await?)
        } else if let Some(token) = &flags.token {
            join::other_ca(token, &api, &ca_pem).await
        } else {
            None
        };
        let ca_pem = new_ca.clone().unwrap_or(ca_pem);

        let this = Self { node, api, ca: ca.to_owned(), ca_pem, tls_dir, flags };
        if let Some(token) = &this.flags.token
            && (new_ca.is_some() || this.stays_refused(&stem).await?)
        {
            tracing::debug!(
                has_new_ca = new_ca.is_some(),
                "joining with the token: the node has no usable certificate"
            );
            this.join(token, &stem, new_ca).await?;
        }
        Ok(this)
    }

    /// Gets a certificate with the token, and saves it and the token's CA.
    async fn join(&self, token: &NodeToken, stem: &Path, new_ca: Option<String>) -> Result<()> {
        let ttl_s = self.flags.certificate_ttl_s;
        let pair = join::with_token(&self.node, &self.api, &self.ca_pem, token, ttl_s).await?;
        std::fs::create_dir_all(&self.tls_dir)
            .with_context(|| format!("making {}", self.tls_dir.display()))?;
        pair.replace(stem)?;

        // The CA is written last, so that the node joins again after a crash.
        if let Some(new_ca) = new_ca {
            write_private(&self.ca, new_ca.as_bytes())?;
        }
        Ok(())
    }

    /// Whether the masters refuse the node's certificate, and do not renew it either. They renew
    /// one whose CA was retired while the node was off.
    async fn stays_refused(&self, stem: &Path) -> Result<bool> {
        Ok(self.is_refused().await? && renew_expired(&self.api, &self.ca, stem).await.is_err())
    }

    /// Whether the masters refuse the node's certificate.
    async fn is_refused(&self) -> Result<bool> {
        let answer = tokio::time::timeout(REFUSAL_LIMIT, self.client()?.get("/api")).await;
        Ok(matches!(answer, Ok(Err(error)) if error.code() == 401))
    }

    /// The files of the node's client certificate and serving certificate.
    pub fn files(&self) -> [PathBuf; 2] {
        [&self.node, SERVING].map(|stem| certificate_file(&self.tls_dir.join(stem)))
    }

    pub fn client(&self) -> Result<Client> {
        let pair = CertifiedKey::read(&self.tls_dir.join(&self.node))?;
        connect(&self.api, self.ca_pem.clone(), pair, &self.tls_dir)
    }

    /// Starts the tasks that renew the certificates and reload changed files. Returns the TLS
    /// configuration of the node's port.
    pub fn keep_fresh(
        self: Arc<Self>,
        client: &Client,
        address: IpAddr,
    ) -> Result<watch::Receiver<Arc<ServerConfig>>> {
        let own = self.tls_dir.join(&self.node);
        let serving = self.tls_dir.join(SERVING);
        let names = vec![self.node.clone(), address.to_string()];
        let pair = if is_expired_or_missing(&serving) {
            self_signed(names.clone())?
        } else {
            CertifiedKey::read(&serving)?
        };
        let (sender, config) = watch::channel(tls::api_server(&self.ca_pem, &pair)?);

        let reload_port = port_reloader(sender, self.ca.clone(), serving.clone(), pair);
        let reload_client = client_reloader(client.clone(), self.ca.clone(), own.clone());
        tokio::spawn(reload::watch_files(
            reload::key_files(&serving).to_vec(),
            reload_port.clone(),
        ));
        tokio::spawn(reload::watch_files(reload::key_files(&own).to_vec(), reload_client.clone()));

        let follower = CaFollower {
            client: client.clone(),
            node: self.node.clone(),
            ca: self.ca.clone(),
            certificate: certificate_file(&own),
            reload: Box::new(move || reload_port().and_then(|()| reload_client())),
            signer: watch::Sender::new(None),
        };
        let keep_renewed = |stem, names| {
            self.clone().keep_renewed(client.clone(), stem, names, follower.signer.subscribe())
        };
        tokio::spawn(keep_renewed(own, Vec::new()));
        if self.flags.rotate_server_certificates {
            tokio::spawn(keep_renewed(serving, names));
        }

        tokio::spawn(follower.run());
        tokio::spawn(known_masters::record(client.clone(), self.tls_dir.clone()));
        Ok(config)
    }

    /// Renews a certificate whenever it is due: the serving certificate for `names`, or without
    /// names the client certificate. `signer` is the subject of the CA that signs, once the CA has
    /// been rotated.
    async fn keep_renewed(
        self: Arc<Self>,
        client: Client,
        stem: PathBuf,
        names: Vec<String>,
        mut signer: watch::Receiver<Option<String>>,
    ) {
        let is_client = names.is_empty();
        let errors = if is_client { &CLIENT_RENEWAL_ERRORS } else { &SERVER_RENEWAL_ERRORS };
        errors.add([], 0);
        let read = |path: &Path| entries(&std::fs::read_to_string(path).unwrap_or_default());
        // A certificate that arrives postdated shows that this node's clock is behind, and another
        // one would not help.
        let mut arrived_postdated = false;

        loop {
            let issuer = read(&certificate_file(&stem)).into_iter().next().map(|leaf| leaf.issuer);
            let is_of_earlier_ca = signer
                .borrow_and_update()
                .as_ref()
                .is_some_and(|current| Some(current) != issuer.as_ref());
            let is_of_retired_ca =
                is_of_earlier_ca && read(&self.ca).into_iter().all(|ca| Some(ca.subject) != issuer);
            let is_postdated = if !is_not_yet_valid(&stem) {
                false
            } else if is_client {
                // The masters decide, because the clock that is wrong may be this node's.
                self.is_refused().await.unwrap_or(false)
            } else {
                !arrived_postdated
            };

            if is_of_earlier_ca || is_postdated || is_past(&stem, RENEW_AT_PERCENT) {
                tracing::debug!(
                    is_of_earlier_ca,
                    is_postdated,
                    "{}.crt is due for renewal",
                    stem.display()
                );
                // The node cannot create a CertificateSigningRequest with a certificate that the
                // masters refuse.
                let renewed = if is_client
                    && (is_of_retired_ca || is_postdated || is_expired_or_missing(&stem))
                {
                    renew_expired(&self.api, &self.ca, &stem).await
                } else {
                    let ttl_s = self.flags.certificate_ttl_s;
                    let pair = join::request_certificate(&client, &self.node, &names, ttl_s).await;
                    pair.and_then(|pair| pair.replace(&stem))
                };
                match renewed {
                    Ok(()) => arrived_postdated = is_not_yet_valid(&stem),
                    Err(error) => {
                        errors.add([], 1);
                        tracing::warn!("cannot renew {}.crt: {error:#}", stem.display());
                    }
                }
            }

            tokio::select! {
                () = sleep(CHECK_PERIOD) => {}
                Ok(()) = signer.changed() => {}
            }
        }
    }
}

fn certificate_file(stem: &Path) -> PathBuf {
    let [certificate, _] = reload::key_files(stem);
    certificate
}

fn connect(api: &[String], ca_pem: String, pair: CertifiedKey, tls_dir: &Path) -> Result<Client> {
    let client =
        Client::new(api_kube::Options::new(api.to_vec(), ca_pem, pair.cert_pem, pair.key_pem))?;
    client.set_fallbacks(known_masters::read(tls_dir));
    Ok(client)
}

/// A function that makes the node's port use the certificates in these files. Without a valid
/// serving certificate there, the port uses `fallback`.
fn port_reloader(
    config: watch::Sender<Arc<ServerConfig>>,
    ca: PathBuf,
    stem: PathBuf,
    fallback: CertifiedKey,
) -> impl Fn() -> Result<()> + Clone {
    move || {
        let pair = if is_expired_or_missing(&stem) {
            fallback.clone()
        } else {
            CertifiedKey::read(&stem)?
        };
        config.send_replace(tls::api_server(&trireme_pki::read_file(&ca)?, &pair)?);
        Ok(())
    }
}

/// A function that makes the client use the certificates in these files.
pub fn client_reloader(
    client: Client,
    ca: PathBuf,
    stem: PathBuf,
) -> impl Fn() -> Result<()> + Clone {
    move || {
        let ca_pem = trireme_pki::read_file(&ca)?;
        let pair = CertifiedKey::read(&stem)?;
        // This fails unless the files are complete and match. The client then keeps its
        // certificate.
        tls::api_server(&ca_pem, &pair)?;

        let client = client.clone();
        tokio::spawn(async move {
            if let Err(error) = client.renew(&ca_pem, &pair.cert_pem, &pair.key_pem).await {
                tracing::warn!(%error, "a node's new certificate cannot be used");
            }
        });
        Ok(())
    }
}

/// Exchanges the node's certificate, which has expired or is from a retired CA, for a short-lived
/// one that is due for a regular renewal.
async fn renew_expired(api: &[String], ca: &Path, stem: &Path) -> Result<()> {
    let ca_pem = trireme_pki::read_file(ca)?;
    let expired = CertifiedKey::read(stem)?;
    let request = CertificateParams::default()
        .serialize_request(&KeyPair::from_pem(&expired.key_pem)?)?
        .pem()?;

    let client = connect(api, ca_pem, expired.clone(), stem.parent().unwrap_or(stem))?;
    let answer = client
        .create(NODE_RENEWAL_PATH, &request.into())
        .await
        .context("renewing the expired one")?;
    CertifiedKey { cert_pem: api_json::from_value(answer)?, ..expired }.write(stem)
}

fn is_expired_or_missing(stem: &Path) -> bool {
    is_past(stem, 100)
}

fn is_not_yet_valid(stem: &Path) -> bool {
    !is_past(stem, 0)
}

/// Whether a certificate is missing, or this part of its lifetime has passed.
fn is_past(stem: &Path, percent: i64) -> bool {
    let found = CertifiedKey::read(stem).and_then(|pair| CertificateInfo::read("", &pair.cert_pem));
    let Ok(certificate) = found else { return true };
    let lifetime_s = certificate.not_after - certificate.not_before;
    now_us() / 1_000_000 >= certificate.not_before + lifetime_s * percent / 100
}

fn self_signed(names: Vec<String>) -> Result<CertifiedKey> {
    let key = trireme_pki::generate_key()?;
    Ok(CertifiedKey {
        cert_pem: CertificateParams::new(names)?.self_signed(&key)?.pem(),
        key_pem: key.serialize_pem(),
    })
}
