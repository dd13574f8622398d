//! Paths and messages of a master's certificate routes, shared with the nodes and commands that
//! call them.

use anyhow::Context;
use api_json::Value;
use api_types::View;
use api_types::core::Node;
use raft_node::Certificate;
use serde::{Deserialize, Serialize};

use crate::certificates::{self, entries};

/// GET returns a [`CaStatus`] to any client. POST takes [`CaFiles`](crate::rotation::CaFiles).
pub const CA_PATH: &str = "/trireme/ca";
/// POST renews an expired node certificate. It takes a certificate request and returns a
/// certificate, each PEM in a JSON string.
pub const NODE_RENEWAL_PATH: &str = "/trireme/node-certificate";
/// POST takes a [`RevocationCheck`].
pub const REVOCATION_CHECK_PATH: &str = "/trireme/revocation-check";

/// The CA with which a master runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CaStatus {
    /// The CAs that are trusted, PEM.
    pub ca_pem: String,
    /// The subject of the one that signs; `None` on a master without its key.
    pub signer: Option<String>,
    /// Whether a rotation has ever begun. Only then does an agent replace its node's `ca.crt` with
    /// `ca_pem`. Before, it keeps the file that the administrator has installed.
    pub is_rotated: bool,
    /// The issuers of the certificates of the master's ports.
    pub port_issuers: Vec<String>,
}

/// What a node records in its Node, so that a rotation knows how far it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCredentials {
    /// The subjects of the CAs that it trusts.
    pub trusts: Vec<String>,
    /// The issuer of its certificate.
    pub issuer: String,
    /// SHA-256 of its public key.
    pub key: String,
}

impl NodeCredentials {
    /// The annotation that holds them, as JSON.
    pub const ANNOTATION: &str = "trireme.io/credentials";

    /// The credentials of a node with these CAs and this certificate.
    pub fn new(ca_pem: &str, cert_pem: &str) -> anyhow::Result<Self> {
        Ok(Self {
            trusts: entries(ca_pem).into_iter().map(|entry| entry.subject).collect(),
            issuer: entries(cert_pem).into_iter().next().context("no certificate")?.issuer,
            key: hex(&certificates::parse(cert_pem)?.key_hash),
        })
    }

    /// The credentials that a Node's annotation records.
    pub fn of(node: &Value) -> Option<Self> {
        api_json::from_str(Node::of(node).metadata().annotations().get(Self::ANNOTATION)?).ok()
    }
}

/// A node's question whether a client's certificate is revoked. The answer is `true` if it is.
#[derive(Serialize, Deserialize)]
pub struct RevocationCheck {
    /// The client's certificate.
    pub certificate: Certificate,
    /// The answer that the node has already: the master waits for another one.
    pub known: Option<bool>,
}

/// Lowercase hexadecimal, the form in which digests are sent.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
