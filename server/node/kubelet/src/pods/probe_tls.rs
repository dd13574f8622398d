//! TLS for probes and hooks, which reaches the servers that Go's client reaches.
//!
//! A probe authenticates nobody: a pod's address is in no certificate. So neither the certificate
//! nor its signature of the handshake is read, and any version and key will do. Go also offers four
//! CBC suites that rustls lacks; they are added here. Their padding is not checked in constant
//! time, so nothing of this may serve a connection that must keep a secret.

use std::sync::{Arc, LazyLock};

use aes::cipher::{BlockDecrypt, BlockEncrypt, KeyInit};
use aes::{Aes128, Aes256, Block};
use aws_lc_rs::hmac;
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use rustls::crypto::CipherSuiteCommon;
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload,
    Tls12AeadAlgorithm, UnsupportedOperationError, make_tls12_aad,
};
use rustls::crypto::aws_lc_rs::cipher_suite::{
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
};
use rustls::{
    CipherSuite, ConnectionTrafficSecrets, Error, SupportedCipherSuite, Tls12CipherSuite,
};

/// The sizes of an AES block and of an HMAC with SHA-1.
const BLOCK_BYTES: usize = 16;
const MAC_BYTES: usize = 20;

/// Each has the handshake of a suite with GCM, and differs in its records alone.
static CBC_SUITES: LazyLock<Vec<Tls12CipherSuite>> = LazyLock::new(|| {
    let ecdsa = TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256;
    let rsa = TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256;
    let suites: [(_, _, &'static Cbc); 4] = [
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, ecdsa, &Cbc { key_bytes: 16 }),
        (CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, rsa, &Cbc { key_bytes: 16 }),
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA, ecdsa, &Cbc { key_bytes: 32 }),
        (CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, rsa, &Cbc { key_bytes: 32 }),
    ];
    let derive = |(suite, base, cbc): (_, _, &'static Cbc)| {
        let SupportedCipherSuite::Tls12(base) = base else { return None };
        Some(Tls12CipherSuite {
            common: CipherSuiteCommon { suite, ..base.common },
            aead_alg: cbc,
            ..*base
        })
    };
    suites.into_iter().filter_map(derive).collect()
});

/// `protocols` are offered by ALPN.
pub fn config(protocols: &[&str]) -> Result<Arc<rustls::ClientConfig>, Error> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.cipher_suites.extend(CBC_SUITES.iter().map(SupportedCipherSuite::Tls12));
    let mut config = api_client::probe_tls(Arc::new(provider))?;
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(Arc::new(config))
}

/// AES in CBC mode with an HMAC (RFC 5246, 6.2.3.2). Its key block has the MAC keys and then the
/// cipher keys, where an AEAD's has keys and then IVs. So rustls passes the MAC key as the "key",
/// and the cipher key as the "IV".
struct Cbc {
    key_bytes: usize,
}

impl Tls12AeadAlgorithm for Cbc {
    fn encrypter(&self, mac_key: AeadKey, key: &[u8], _: &[u8]) -> Box<dyn MessageEncrypter> {
        Box::new(Records::new(&mac_key, key))
    }

    fn decrypter(&self, mac_key: AeadKey, key: &[u8]) -> Box<dyn MessageDecrypter> {
        Box::new(Records::new(&mac_key, key))
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape {
            enc_key_len: MAC_BYTES,
            fixed_iv_len: self.key_bytes,
            explicit_nonce_len: 0,
        }
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: &[u8],
        _: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

enum Aes {
    Short(Box<Aes128>),
    Long(Box<Aes256>),
}

/// The records of one direction: an IV, then the text, its MAC and padding, encrypted.
struct Records {
    aes: Aes,
    mac: hmac::Key,
}

impl Records {
    fn new(mac_key: &AeadKey, key: &[u8]) -> Self {
        let aes = match Aes128::new_from_slice(key) {
            Ok(aes) => Aes::Short(Box::new(aes)),
            Err(_) => Aes::Long(Box::new(Aes256::new(key.into()))),
        };
        Self { aes, mac: hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, mac_key.as_ref()) }
    }
}

/// The block that begins at `at`, and the one before it.
fn chained(record: &mut [u8], at: usize) -> (&mut Block, &[u8]) {
    let (before, block) = record[at - BLOCK_BYTES..at + BLOCK_BYTES].split_at_mut(BLOCK_BYTES);
    (block.into(), before)
}

fn xor(block: &mut Block, other: &[u8]) {
    block.iter_mut().zip(other).for_each(|(byte, other)| *byte ^= other);
}

impl MessageEncrypter for Records {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let text = message.payload.to_vec();
        let mut record = vec![0; BLOCK_BYTES];
        SystemRandom::new().fill(&mut record).map_err(|_| Error::FailedToGetRandomBytes)?;
        let header = make_tls12_aad(sequence, message.typ, message.version, text.len());
        record.extend(
            [&text, hmac::sign(&self.mac, &[&header[..], &text].concat()).as_ref()].concat(),
        );
        let length = self.encrypted_payload_len(text.len());
        record.resize(length, (length - record.len() - 1) as u8);

        for at in (BLOCK_BYTES..length).step_by(BLOCK_BYTES) {
            let (block, before) = chained(&mut record, at);
            xor(block, before);
            match &self.aes {
                Aes::Short(aes) => aes.encrypt_block(block),
                Aes::Long(aes) => aes.encrypt_block(block),
            }
        }
        Ok(OutboundOpaqueMessage::new(
            message.typ,
            message.version,
            PrefixedPayload::from(&record[..]),
        ))
    }

    fn encrypted_payload_len(&self, text_bytes: usize) -> usize {
        BLOCK_BYTES + (text_bytes + MAC_BYTES + 1).next_multiple_of(BLOCK_BYTES)
    }
}

impl MessageDecrypter for Records {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let length = message.payload.len();
        if length < self.encrypted_payload_len(0) || !length.is_multiple_of(BLOCK_BYTES) {
            return Err(Error::DecryptError);
        }

        // From the end, since each block needs the one before it still encrypted.
        for at in (BLOCK_BYTES..length).step_by(BLOCK_BYTES).rev() {
            let (block, before) = chained(&mut message.payload, at);
            match &self.aes {
                Aes::Short(aes) => aes.decrypt_block(block),
                Aes::Long(aes) => aes.decrypt_block(block),
            }
            xor(block, before);
        }

        let overhead = BLOCK_BYTES + MAC_BYTES + usize::from(message.payload[length - 1]) + 1;
        let text_bytes = length.checked_sub(overhead).ok_or(Error::DecryptError)?;
        let (text, rest) = message.payload[BLOCK_BYTES..].split_at(text_bytes);
        let header = make_tls12_aad(sequence, message.typ, message.version, text_bytes);
        hmac::verify(&self.mac, &[&header[..], text].concat(), &rest[..MAC_BYTES])
            .map_err(|_| Error::DecryptError)?;

        message.payload.copy_within(BLOCK_BYTES.., 0);
        message.payload.truncate(text_bytes);
        Ok(message.into_plain_message())
    }
}
