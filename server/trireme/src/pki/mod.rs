//! Certificates and keys: the certificate authority, TLS of every port, the keys of Secrets and of ServiceAccount tokens.

mod authority;
pub mod certificates;
mod certified_key;
pub mod client_authentication;
pub mod connection_identity;
pub mod credentials;
mod key_formats;
pub mod keyring;
pub mod reload;
pub mod request_signer;
pub mod tls;
pub mod token_keys;

pub use authority::{CertificateAuthority, RenewalPolicy, Subject, VALID_DAYS};
pub use certified_key::{CertifiedKey, write_private};
