//! Rotation of the cluster's CA, in three stages: a new CA is trusted, it signs, and the old one is
//! no longer trusted.
//!
//! All state is in two files, which a master that joins gets too. `ca.crt` has the CAs that are
//! trusted. `ca.key` has the key that signs; then the key that will sign next, if any; then, for
//! each earlier CA, its certificate and the cross certificate that it has signed for its successor.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use trireme_process::clock::now_us;

use crate::authority::ca_certificate;
use crate::certificates::{self, BundleEntry, blocks, entries};
use crate::{CertificateAuthority, key_formats, kubeconfig, renewal, write_private, write_public};

/// Earlier CAs that are remembered. Each adds a certificate to every handshake, and verifiers limit
/// the length of a chain.
const PREDECESSORS_MAX: usize = 3;

/// The CA with which a master runs.
#[derive(Clone)]
pub struct ActiveCa {
    /// The CAs that are trusted, PEM.
    pub ca_pem: String,
    /// The one that signs, where this master has its key.
    pub authority: Option<Arc<CertificateAuthority>>,
    /// The issuers of the certificates of this master's ports.
    pub port_issuers: Vec<String>,
}

/// The CA with which a master runs, and its changes.
pub type CaWatch = watch::Receiver<ActiveCa>;

/// The texts of `ca.crt` and `ca.key`.
#[derive(Clone, Serialize, Deserialize)]
pub struct CaFiles {
    certificates: String,
    keys: String,
}

impl CertificateAuthority {
    /// The CAs that have signed before this one, the latest first.
    pub fn predecessors(&self) -> Vec<BundleEntry> {
        let mut found = entries(self.key_pem());
        // An administrator's `ca.key` may have the CA's own certificate, and those above it. Only a
        // root CA is rotated.
        let is_root = |ca: &BundleEntry| ca.issuer == ca.subject;
        found.retain(|entry| {
            is_root(&self.own) && is_root(entry) && entry.public_key != self.own.public_key
        });
        found
    }

    /// Whether another CA has signed before this one.
    pub fn has_predecessor(&self) -> bool {
        !self.predecessors().is_empty()
    }

    /// Whether a further CA is trusted that has yet to sign.
    pub fn has_successor(&self) -> bool {
        blocks(self.key_pem(), "PRIVATE KEY").len() > 1
    }

    /// Whether an earlier CA is still trusted.
    pub fn trusts_predecessor(&self) -> bool {
        self.predecessors().iter().any(|earlier| earlier.is_in(&self.cert_pem))
    }

    /// The first stage: a new CA is trusted beside this one.
    pub fn with_successor(&self) -> Result<Self> {
        ensure!(
            self.own.issuer == self.own.subject,
            "the cluster's CA is an intermediate one, which is not rotated"
        );

        // A verifier finds an issuer by its name, which must therefore differ from the name of
        // every earlier CA.
        let key = crate::generate_key()?;
        let name = format!("trireme-ca@{}", now_us());
        let successor = ca_certificate(&name).self_signed(&key)?.pem();
        let certificates = format!("{}\n{successor}", self.cert_pem.trim_end());

        let own_key = blocks(self.key_pem(), "PRIVATE KEY")
            .into_iter()
            .next()
            .context("ca.key has no key")?;
        let lineage = blocks(self.key_pem(), "CERTIFICATE").concat();
        Self::from_pem(certificates, own_key + &key.serialize_pem() + &lineage)
    }

    /// The second stage: the new CA signs.
    pub fn promoted(&self) -> Result<Self> {
        let key_pem = blocks(self.key_pem(), "PRIVATE KEY")
            .into_iter()
            .nth(1)
            .context("there is no new CA")?;
        let key = key_formats::key_pair(&key_pem)?;

        let mut trusted = entries(&self.cert_pem);
        // The new CA goes first, for programs that read only one certificate of a file.
        trusted.sort_by_key(|entry| entry.public_key != key.public_key_raw());
        ensure!(trusted[0].public_key == key.public_key_raw(), "ca.crt lacks the new CA");

        let cross = ca_certificate(&certificates::parse(&trusted[0].pem)?.user)
            .signed_by(&key, &self.issuer)?;
        let mut lineage =
            [vec![cross.pem(), self.own.pem.clone()], blocks(self.key_pem(), "CERTIFICATE")]
                .concat();
        // Each earlier CA has two certificates: the cross certificate, and its own.
        lineage.truncate(2 * PREDECESSORS_MAX);
        Self::from_pem(
            trusted.into_iter().map(|entry| entry.pem).collect(),
            key_pem + &lineage.concat(),
        )
    }

    /// The third stage: no other CA is trusted.
    pub fn alone(&self) -> Result<Self> {
        ensure!(!self.has_successor(), "a rotation has begun, and its CA does not sign yet");
        Self::from_pem(self.own.pem.clone(), self.key_pem().to_owned())
    }

    /// The texts of its files.
    pub fn files(&self) -> CaFiles {
        CaFiles { certificates: self.cert_pem.clone(), keys: self.key_pem().to_owned() }
    }
}

impl CaFiles {
    /// Writes them into a master's `--tls-dir`, and issues its certificates again where their CA no
    /// longer signs. It refuses files that skip a stage. After a crash between two writes the
    /// master starts and is trusted, and the call can be repeated.
    pub fn install(self, tls_dir: &Path) -> Result<()> {
        let _writing = renewal::WRITING.lock();
        let cert = tls_dir.join("ca.crt");
        let key = tls_dir.join("ca.key");
        let old = CertificateAuthority::open(&cert, &key)?
            .context("this master has no ca.key in its --tls-dir")?;
        let new = CertificateAuthority::from_pem(self.certificates, self.keys)?;

        ensure!(
            new.own.public_key == new.issuer.key().public_key_raw(),
            "no certificate matches the key"
        );
        ensure!(new.own.is_in(&old.cert_pem), "this master does not trust {} yet", new.own.subject);
        ensure!(old.own.is_in(&new.cert_pem), "{} still signs on this master", old.own.subject);

        let path = tls_dir.join("kubeconfig");
        if let Ok(text) = fs::read_to_string(&path) {
            let text = kubeconfig::swapped(&text, &old.cert_pem, &new.cert_pem);
            write_private(&path, text.as_bytes())?;
        }
        write_public(&cert, new.cert_pem.as_bytes())?;
        write_private(&key, new.key_pem().as_bytes())?;
        renewal::renew_at(tls_dir, now_us() / 1_000_000)?;
        Ok(fs::File::open(tls_dir)?.sync_all()?)
    }
}

#[cfg(test)]
mod tests {
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

    use super::*;
    use crate::{CertifiedKey, Subject, tls};

    fn accepts(ca_pem: &str, server: &CertifiedKey) -> bool {
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(server.cert_pem.as_bytes()).flatten().collect();
        let roots = Arc::new(tls::roots(ca_pem).unwrap());
        let provider = Arc::new(tls_provider::provider(tls_provider::Side::Client));
        let verifier =
            WebPkiServerVerifier::builder_with_provider(roots, provider).build().unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn a_ca_whose_certificate_is_in_its_key_file_is_not_rotated() {
        let ca = CertificateAuthority::generate().unwrap();
        let both = CertificateAuthority::from_pem(
            ca.cert_pem.clone(),
            [ca.key_pem(), ca.cert_pem.as_str()].concat(),
        );
        assert!(!both.unwrap().has_predecessor());
    }

    #[test]
    fn a_master_is_trusted_by_clients_of_the_last_cas() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let open = || CertificateAuthority::open_or_generate(&at("ca.crt"), &at("ca.key")).unwrap();
        let read = |name| CertifiedKey::read(&at(name)).unwrap();
        open().read_or_issue(&at("apiserver"), &Subject::api_server(&[])).unwrap();
        open().read_or_issue(&at("peer"), &Subject::master("m1")).unwrap();
        let admin = open()
            .read_or_issue(&at("admin"), &Subject::client("admin", "system:masters"))
            .unwrap();
        fs::write(
            at("kubeconfig"),
            kubeconfig::administrator("https://m1", &open().cert_pem, &admin),
        )
        .unwrap();
        let mut bundles = vec![open().cert_pem];
        for _ in 0..=PREDECESSORS_MAX {
            let trusted = open().with_successor().unwrap();
            let promoted = trusted.promoted().unwrap();
            assert!(
                promoted.files().install(directory.path()).is_err(),
                "the first stage is skipped"
            );
            trusted.files().install(directory.path()).unwrap();
            assert!(
                promoted.alone().unwrap().files().install(directory.path()).is_err(),
                "the second stage is skipped"
            );
            assert!(open().has_successor() && accepts(bundles.last().unwrap(), &read("peer")));
            let old_keys = ["apiserver", "peer", "admin"].map(|name| (name, read(name).key_pem));
            promoted.files().install(directory.path()).unwrap();
            assert!(old_keys.into_iter().all(|(name, old)| read(name).key_pem != old));
            assert!(open().trusts_predecessor() && !open().has_successor());
            open().alone().unwrap().files().install(directory.path()).unwrap();
            assert!(!open().trusts_predecessor() && accepts(&open().cert_pem, &read("peer")));
            bundles.push(open().cert_pem);
        }
        let accepted: Vec<bool> =
            bundles.iter().map(|bundle| accepts(bundle, &read("apiserver"))).collect();
        assert_eq!(accepted, [false, true, true, true, true]);
        assert_eq!(entries(&read("admin").cert_pem)[0].issuer, open().own.subject);
        let expected = kubeconfig::administrator("https://m1", &open().cert_pem, &read("admin"));
        assert_eq!(fs::read_to_string(at("kubeconfig")).unwrap(), expected);
    }
}
