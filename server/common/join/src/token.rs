//! Join tokens.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result, bail};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use trireme_pki::protocol::hex;

/// Half of a SHA-256, in bytes: as long as the secret.
const HALF: usize = 16;

/// A join token: `<id>.<secret>.<hash of the authority>`, all hexadecimal.
///
/// The cluster stores a hash of the secret under the id. The joining master recognizes the cluster
/// by the hash of the authority.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// Names the token; not secret.
    pub id: String,
    secret: String,
    authority: String,
}

impl Token {
    /// A new token for the cluster of this authority.
    pub fn generate(ca_pem: &str) -> Result<Self> {
        let mut random = [0_u8; 20];
        SystemRandom::new().fill(&mut random).ok().context("cannot generate random bytes")?;
        let (id, secret) = random.split_at(4);
        Ok(Self { id: hex(id), secret: hex(secret), authority: fingerprint(ca_pem)? })
    }

    /// The hash of the secret, which the cluster stores.
    pub fn hash(&self) -> [u8; 32] {
        let hash = digest(&SHA256, self.secret.as_bytes());
        hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    /// The hash that the cluster stores once a machine has used the token: the first half of
    /// [`Token::hash`], and half a hash of the secret and these facts of the machine.
    pub fn claimed_hash(&self, machine: &[&[u8]]) -> [u8; 32] {
        let mut claim = aws_lc_rs::digest::Context::new(&SHA256);
        for part in [self.secret.as_bytes()].iter().chain(machine) {
            claim.update(&(part.len() as u64).to_be_bytes());
            claim.update(part);
        }
        let mut hash = self.hash();
        hash[HALF..].copy_from_slice(&claim.finish().as_ref()[HALF..]);
        hash
    }

    /// Whether a stored hash belongs to this token, used or not.
    pub fn is_stored_as(&self, hash: &[u8; 32]) -> bool {
        self.hash()[..HALF] == hash[..HALF]
    }

    /// The cluster's CA certificate, from the first master that answers.
    pub fn authority<'a>(&'a self, masters: &'a [String]) -> BoxFuture<'a, Result<String>> {
        Box::pin(crate::dial::authority_of_any(masters, &self.authority))
    }

    /// Whether these are the CAs of the token's cluster.
    pub fn trusts(&self, ca_pem: &str) -> bool {
        fingerprint(ca_pem).is_ok_and(|found| found == self.authority)
    }
}

/// SHA-256 of all certificates in a text: each of them will be trusted.
pub(super) fn fingerprint(pem: &str) -> Result<String> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .map(|certificate| certificate.map(|der| der.to_vec()))
        .collect();
    let certificates = certificates.ok().filter(|all| !all.is_empty());
    let bytes = certificates.context("reading the authority's certificate")?.concat();
    Ok(hex(digest(&SHA256, &bytes).as_ref()))
}

impl FromStr for Token {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let parts: Vec<&str> = text.trim().split('.').collect();
        let is_hex = |part: &str, length: usize| {
            part.len() == length && part.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        match parts[..] {
            [id, secret, authority]
                if is_hex(id, 8) && is_hex(secret, 32) && is_hex(authority, 64) =>
            {
                Ok(Self {
                    id: id.to_owned(),
                    secret: secret.to_owned(),
                    authority: authority.to_owned(),
                })
            }
            _ => {
                bail!(
                    "invalid token: expected <8 digits>.<32 digits>.<64 digits>; create one with `trireme cluster add`"
                )
            }
        }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.id, self.secret, self.authority)
    }
}

impl fmt::Debug for Token {
    /// Without the secret, for logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}…)", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trireme_pki::CertificateAuthority;

    #[test]
    fn a_used_token_is_recognised_and_bound_to_its_machine() {
        let ca_pem = CertificateAuthority::generate().unwrap().cert_pem;
        let (token, other) = (Token::generate(&ca_pem).unwrap(), Token::generate(&ca_pem).unwrap());
        let claimed = token.claimed_hash(&[b"m4", b"key"]);
        assert!(
            token.is_stored_as(&token.hash())
                && token.is_stored_as(&claimed)
                && !other.is_stored_as(&claimed)
        );
        assert_eq!(token.claimed_hash(&[b"m4", b"key"]), claimed);
        assert!(![token.hash(), token.claimed_hash(&[b"m4k", b"ey"])].contains(&claimed));
    }

    #[test]
    fn a_token_is_read_as_it_was_written_and_trusts_one_authority() {
        let (ours, theirs) =
            (CertificateAuthority::generate().unwrap(), CertificateAuthority::generate().unwrap());
        let token = Token::generate(&ours.cert_pem).unwrap();
        let read: Token = format!(" {token}\n").parse().unwrap();
        assert_eq!((read.hash(), read.trusts(&ours.cert_pem)), (token.hash(), true));
        assert!(!read.trusts(&theirs.cert_pem));
        assert!(!format!("{token:?}").contains(&token.secret));
        for bad in ["", "abc", "12345678.12345678", &token.to_string()[1..]] {
            assert!(bad.parse::<Token>().is_err(), "{bad}");
        }
    }
}
