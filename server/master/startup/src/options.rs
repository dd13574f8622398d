//! The options of a master: its parsed flags and files, and its bound ports.

use std::sync::Arc;

use api_rest::token::Issuer;
use raft_node::{NodeConfig, PeerTls};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use trireme_etcd_port::EtcdPort;
use trireme_manager::selection::Selection;
use trireme_operations::settings::GivenSetting;
use trireme_pki::credentials::{CredentialFiles, MasterCredentials};
use trireme_pki::keyring::Keyring;
use trireme_pki::public_keys::PublicKeys;
use trireme_pki::{CertificateAuthority, CertifiedKey};

use crate::access::Access;
use crate::{Admission, Features, Isolated, NetworkArgs, machine_duties};

/// What a master is started with, by `trireme server` or `trireme dev`.
pub struct Options {
    /// The settings of its Raft member.
    pub node: NodeConfig,
    /// Whether all masters run on this machine, and divide its memory.
    pub shares_machine: bool,
    pub keys: Keys,
    /// Bound already, so that a taken port is known before the store opens.
    pub ports: Ports,
    /// What the API port serves.
    pub mode: Mode,
    /// Authentication, authorization, audit and flow control.
    pub access: Access,
    /// Unused with [`Mode::StoreOnly`].
    pub kubernetes: KubernetesOptions,
    /// The virtual address, and the directory of manifests.
    pub duties: machine_duties::Args,
    /// Scheduled backups, and their target as people write it.
    pub backups: Option<(trireme_backup::BackupPlan, String)>,
    /// The cluster's settings as text, for the comparison and for masters that join.
    pub given_settings: Vec<GivenSetting>,
    /// Set for the master of a copy: its API dials nothing, and skips admission webhooks.
    pub is_isolated: bool,
    /// Where the master of a copy sends a handle, before its controllers start.
    pub isolated: Option<oneshot::Sender<Isolated>>,
}

/// What a master serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Kubernetes: API, controllers, scheduler.
    Kubernetes,
    /// The store, without Kubernetes (`--store-only`).
    StoreOnly,
}

/// The keys and certificates of a master.
pub struct Keys {
    /// Encrypts and decrypts Secrets.
    pub keyring: Arc<Keyring>,
    /// The cluster's authority, when this master may sign certificates of others that join.
    pub authority: Option<CertificateAuthority>,
    /// Certificates and keys of the ports.
    pub credentials: MasterCredentials,
    /// The files of the credentials, which are reloaded.
    pub files: CredentialFiles,
    /// Takes new certificates of the peer port.
    pub peer_tls: watch::Sender<PeerTls>,
}

/// The ports for clients.
pub struct Ports {
    /// The Kubernetes API, gRPC, monitoring and the web page.
    pub api: TcpListener,
    /// A second API port with a certificate of its own, for clients that cannot verify the
    /// first port's.
    pub second_api: Option<(TcpListener, CertifiedKey)>,
    /// The port of etcd's API, when that is served.
    pub etcd: Option<EtcdPort>,
    /// Chooses which of their requests are traced.
    pub tracing: Option<trireme_traces::TraceSampler>,
}

/// The settings of the Kubernetes API, the controllers and the scheduler.
#[derive(Default)]
pub struct KubernetesOptions {
    /// Address ranges, and the cloud provider.
    pub network: NetworkArgs,
    /// The issuer of ServiceAccount tokens.
    pub issuer: Issuer,
    /// The keys of other signers of ServiceAccount tokens.
    pub external_token_keys: PublicKeys,
    /// Whether new ServiceAccount tokens name their key as Kubernetes does.
    pub kubernetes_key_ids: bool,
    /// The admission plugins that are enabled, and their settings.
    pub admission: Admission,
    /// Feature gates, and the kinds that are served.
    pub features: Features,
    /// The settings of the history of objects.
    pub history: api_rest::HistoryOptions,
    /// As [`api_rest::Config::applies_need_declared_fields`].
    pub applies_need_declared_fields: bool,
    /// The controllers that run.
    pub controllers: Selection,
    /// The flags about nodes that fail.
    pub nodes: trireme_manager::NodeSettings,
    pub scheduler: trireme_manager::SchedulerOptions,
}
