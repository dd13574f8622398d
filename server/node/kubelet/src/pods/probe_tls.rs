//! TLS for probes and hooks, which reaches the servers that Go's client reaches.
//!
//! A probe authenticates nobody: a pod's address is in no certificate. So neither the certificate
//! nor its signature of the handshake is read, and any version and key will do. Go also offers four
//! CBC suites that rustls lacks; they are added here. Their padding is not checked in constant
//! time, so nothing of this may serve a connection that must keep a secret.

use std::sync::{Arc, LazyLock};

use aws_lc_rs::cipher::{
    AES_128, AES_256, DecryptingKey, DecryptionContext, EncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hmac;
use rustls::crypto::CipherSuiteCommon;
use rustls::crypto::aws_lc_rs::cipher_suite::{
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload,
    Tls12AeadAlgorithm, UnsupportedOperationError, make_tls12_aad,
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
    let mut provider = tls_provider::provider(tls_provider::Side::Client);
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
        Box::new(Records::new(EncryptingKey::cbc, &mac_key, key))
    }

    fn decrypter(&self, mac_key: AeadKey, key: &[u8]) -> Box<dyn MessageDecrypter> {
        Box::new(Records::new(DecryptingKey::cbc, &mac_key, key))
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

/// The records of one direction: an IV, then the text, its MAC and padding, encrypted.
struct Records<K> {
    aes: K,
    mac: hmac::Key,
}

impl<K> Records<K> {
    fn new(
        cbc: fn(UnboundCipherKey) -> Result<K, Unspecified>,
        mac_key: &AeadKey,
        key: &[u8],
    ) -> Self {
        let algorithm = if key.len() == 16 { &AES_128 } else { &AES_256 };
        let aes = UnboundCipherKey::new(algorithm, key).and_then(cbc);
        Self {
            aes: aes.expect("the key block has keys of 16 or 32 bytes"),
            mac: hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, mac_key.as_ref()),
        }
    }
}

/// The length of the record for a text. Padding takes at least one byte.
fn record_bytes(text_bytes: usize) -> usize {
    BLOCK_BYTES + (text_bytes + MAC_BYTES + 1).next_multiple_of(BLOCK_BYTES)
}

impl MessageEncrypter for Records<EncryptingKey> {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let text = message.payload.to_vec();
        let mut record = vec![0; BLOCK_BYTES];
        let header = make_tls12_aad(sequence, message.typ, message.version, text.len());
        record.extend(
            [&text, hmac::sign(&self.mac, &[&header[..], &text].concat()).as_ref()].concat(),
        );
        let length = record_bytes(text.len());
        record.resize(length, (length - record.len() - 1) as u8);

        let (iv, blocks) = record.split_at_mut(BLOCK_BYTES);
        let context = self.aes.encrypt(blocks).map_err(|_| Error::EncryptError)?;
        iv.copy_from_slice((&context).try_into().map_err(|_| Error::EncryptError)?);
        Ok(OutboundOpaqueMessage::new(
            message.typ,
            message.version,
            PrefixedPayload::from(&record[..]),
        ))
    }

    fn encrypted_payload_len(&self, text_bytes: usize) -> usize {
        record_bytes(text_bytes)
    }
}

impl MessageDecrypter for Records<DecryptingKey> {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let length = message.payload.len();
        if length < record_bytes(0) {
            return Err(Error::DecryptError);
        }

        let (iv, blocks) = message.payload.split_at_mut(BLOCK_BYTES);
        let iv = iv[..].try_into().map_err(|_| Error::DecryptError)?;
        self.aes.decrypt(blocks, DecryptionContext::Iv128(iv)).map_err(|_| Error::DecryptError)?;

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

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use rustls::ContentType::ApplicationData;
    use rustls::ProtocolVersion::TLSv1_2;

    use super::*;

    const TEXT: &[u8] = b"GET / HTTP/1.1";
    const SEQUENCE: u64 = 5;
    /// [`TEXT`] as `openssl enc` encrypts its record, by the length of the key. The MAC key is all
    /// ones, and the cipher's all twos.
    const RECORDS: [(usize, &str); 2] = [
        (
            16,
            "AwMDAwMDAwMDAwMDAwMDA/wO9eWUc5bRY0/r2vaVQqg9QwOV/1fA01+OaVdhgnoo89z4+/rx3dgALZUBbaBakQ==",
        ),
        (
            32,
            "AwMDAwMDAwMDAwMDAwMDA85MHvMjt/upLWE8EG3yGmVuNNQzFf7FyCF336gjyYuC3EdeGwlVCD0fC3iT1Kd8zw==",
        ),
    ];

    fn decrypt(key_bytes: usize, record: &[u8]) -> Result<Vec<u8>, Error> {
        let mut record = record.to_vec();
        let message = InboundOpaqueMessage::new(ApplicationData, TLSv1_2, &mut record);
        let mut decrypter = Cbc { key_bytes }.decrypter([1; 32].into(), &vec![2; key_bytes]);
        Ok(decrypter.decrypt(message, SEQUENCE)?.payload.to_vec())
    }

    #[test]
    fn a_record_of_openssl_is_read_unless_it_is_damaged() {
        for (key_bytes, record) in RECORDS {
            let mut record = STANDARD.decode(record).unwrap();
            assert_eq!(decrypt(key_bytes, &record).unwrap(), TEXT);
            for length in 0..record.len() {
                assert_eq!(decrypt(key_bytes, &record[..length]), Err(Error::DecryptError));
            }
            record[0] ^= 1;
            assert_eq!(decrypt(key_bytes, &record), Err(Error::DecryptError));
        }
    }

    #[test]
    fn a_written_record_is_read_back() {
        for (key_bytes, _) in RECORDS {
            let key = vec![2; key_bytes];
            let mut encrypter = Cbc { key_bytes }.encrypter([1; 32].into(), &key, &[]);
            let message = OutboundPlainMessage {
                typ: ApplicationData,
                version: TLSv1_2,
                payload: TEXT.into(),
            };
            let record = encrypter.encrypt(message, SEQUENCE).unwrap().payload;
            assert_eq!(decrypt(key_bytes, record.as_ref()).unwrap(), TEXT);
        }
    }
}
