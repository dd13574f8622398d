//! The cryptography of every TLS connection: rustls' provider on aws-lc-rs, and its key exchange
//! groups.
//!
//! The groups are chosen so that a handshake needs no HelloRetryRequest, whether or not the other
//! end has ML-KEM. That extra round trip stalls a master when thousands of nodes reconnect.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use rustls::client::{KeyShareSelection, KeyShareSelector, PostQuantumAndClassical};
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs};
use rustls::server::{ClientCertVerifierBuilder, WebPkiClientVerifier};
use rustls::{ClientConfig, ConfigBuilder, NamedGroup, RootCertStore, ServerConfig, WantsVerifier};

/// An end of a TLS connection.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    Client,
    Server,
}

/// The only source of a provider in the product.
pub fn provider(side: Side) -> CryptoProvider {
    let kx_groups = match side {
        Side::Client => vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1],
        // A server of rustls ranks P-384 above X25519 whatever this order, and would ask every
        // client without ML-KEM for another key share. TLS 1.3 obliges clients to have P-256.
        Side::Server => vec![X25519MLKEM768, X25519, SECP256R1],
    };
    CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() }
}

/// Begins the configuration of a client, for TLS 1.2 and 1.3. See also [`BothKeyShares`].
pub fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(provider(Side::Client).into())
        .with_safe_default_protocol_versions()
        .expect("the provider has suites and groups for both versions")
}

/// Begins the configuration of a server, for TLS 1.2 and 1.3.
pub fn server_builder() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    ServerConfig::builder_with_provider(provider(Side::Server).into())
        .with_safe_default_protocol_versions()
        .expect("the provider has suites and groups for both versions")
}

/// Begins a verifier of the client certificates that these CAs have issued.
pub fn client_verifier_builder(roots: RootCertStore) -> ClientCertVerifierBuilder {
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider(Side::Server).into())
}

/// The [`ClientConfig::kx_selector`] of a client of masters: it sends key shares for X25519 with
/// and without ML-KEM each time.
///
/// rustls' own selector sends only the share that the last server of the same name chose. Masters
/// share their names, and during an upgrade only some of them may have ML-KEM.
#[derive(Debug)]
pub struct BothKeyShares;

impl KeyShareSelector for BothKeyShares {
    fn select_key_shares(
        &self,
        hint: Option<usize>,
        supported: &[&'static dyn SupportedKxGroup],
    ) -> KeyShareSelection {
        let other_group = hint.filter(|&index| {
            !matches!(supported[index].name(), NamedGroup::X25519MLKEM768 | NamedGroup::X25519)
        });
        PostQuantumAndClassical.select_key_shares(other_group, supported)
    }
}
