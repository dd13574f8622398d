//! A node's part in a rotation of the CA: it takes the CAs to trust from the masters, and records
//! in its Node how far it is.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use api_kube::Client;
use api_types::core::Node;
use api_types::{View, typed};
use tokio::sync::watch;
use trireme_pki::protocol::{CA_PATH, CaStatus, NodeCredentials};
use trireme_pki::{tls, write_public};

/// Between two questions to a master: as often as the node renews its lease. A rotation waits a few
/// of these.
const PERIOD: Duration = Duration::from_secs(10);
/// Until the first record is written: the Node is created soon after the start.
const FIRST_PERIOD: Duration = Duration::from_secs(2);
/// The record is written again after so many periods, for the Node may have been deleted and
/// created again.
const RECORD_EVERY: u32 = 360;

const ANNOTATION: &str = NodeCredentials::ANNOTATION;

/// Follows the masters' CA.
pub struct CaFollower {
    pub client: Client,
    pub node: String,
    /// The file of the CAs that the node trusts.
    pub ca: PathBuf,
    /// The file of its certificate.
    pub certificate: PathBuf,
    /// Takes the files into use.
    pub reload: Box<dyn Fn() -> Result<()> + Send + Sync>,
    /// Gets the subject of the CA that signs, in a cluster whose CA has been rotated.
    pub signer: watch::Sender<Option<String>>,
}

impl CaFollower {
    /// Runs for ever.
    pub async fn run(self) {
        let (mut recorded, mut period) = (None, FIRST_PERIOD);
        for round in 1_u32.. {
            let outcome = async {
                self.follow().await?;
                self.record(&mut recorded).await
            };
            match outcome.await {
                Ok(()) => period = PERIOD,
                // Masters are away, or of a build without rotation.
                Err(error) if error.is::<api_kube::Error>() => {
                    tracing::debug!("cannot check for a CA rotation: {error:#}")
                }
                Err(error) => tracing::warn!("cannot check for a CA rotation: {error:#}"),
            }
            recorded = recorded.filter(|_| !round.is_multiple_of(RECORD_EVERY));
            tokio::time::sleep(period).await;
            period = (period * 2).min(PERIOD);
        }
    }

    async fn follow(&self) -> Result<()> {
        let status: CaStatus = api_json::from_value(self.client.get(CA_PATH).await?)?;
        if !status.is_rotated {
            return Ok(());
        }
        if trireme_pki::read_file(&self.ca)? != status.ca_pem {
            tls::anonymous_client(&status.ca_pem)?;
            write_public(&self.ca, status.ca_pem.as_bytes())?;
            (self.reload)()?;
            tracing::info!("updated {} with the cluster's current CAs", self.ca.display());
        }
        self.signer.send_replace(status.signer);
        Ok(())
    }

    async fn record(&self, recorded: &mut Option<NodeCredentials>) -> Result<()> {
        let (ca_pem, cert_pem) =
            (trireme_pki::read_file(&self.ca)?, std::fs::read_to_string(&self.certificate)?);
        let present = NodeCredentials::new(&ca_pem, &cert_pem)?;
        if recorded.as_ref() != Some(&present) {
            let text = api_json::to_string(&present)?;
            let patch = typed!(Node { metadata: { annotations: { ANNOTATION => text } } });
            self.client.merge(&format!("/api/v1/nodes/{}", self.node), patch.json()).await?;
            *recorded = Some(present);
        }
        Ok(())
    }
}
