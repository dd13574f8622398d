//! Verification of the client certificates that Go accepts and webpki refuses, and that openssl
//! makes by default.
//!
//! `openssl req -x509` writes `CA:TRUE`, and before OpenSSL 3.2 `openssl x509 -req` writes
//! version 1. Such a certificate must be in the CA file, or be signed by a CA in it that has no
//! name constraints.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version, parse_x509_certificate};

#[derive(Debug)]
pub(super) struct LenientVerifier {
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl LenientVerifier {
    /// Whether a certificate is a CA's or of version 1, and is trusted for a client. Its names are
    /// not checked.
    pub(super) fn accepts(&self, der: &CertificateDer<'_>, now: UnixTime) -> bool {
        let is_usable = |certificate: &X509Certificate<'_>| {
            (certificate.is_ca() || certificate.version() == X509Version::V1)
                && is_valid_for(certificate, now)
        };
        let Some(leaf) = parse(der).filter(is_usable) else { return false };

        let has_issued = |ca: X509Certificate<'_>| {
            let may_sign = ca
                .key_usage()
                .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
            let signed = leaf.tbs_certificate.as_ref();
            ca.subject().as_raw() == leaf.issuer().as_raw()
                && may_sign
                && has_signed(&ca, self.algorithms.all, signed, &leaf.signature_value.data)
        };
        self.trusted.iter().any(|trusted| {
            trusted == der || parse(trusted).filter(is_usable).is_some_and(has_issued)
        })
    }
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Whether a certificate is valid at this time, and its extensions allow authenticating a client.
fn is_valid_for(certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    let validity = certificate.validity();
    let period = validity.not_before.timestamp()..=validity.not_after.timestamp();
    period.contains(&now.as_secs().cast_signed())
        && certificate.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::ExtendedKeyUsage(usage) => usage.any || usage.client_auth,
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => true,
            ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => false,
            _ => !extension.critical,
        })
}

fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa,
        date_time_ymd,
    };

    use super::*;

    #[test]
    fn a_certificate_with_the_ca_flag_needs_a_trusted_issuer() {
        let params = |change: fn(&mut CertificateParams)| {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            change(&mut params);
            params
        };
        let plain = params(|_| ());
        let expired = params(|params| params.not_after = date_time_ymd(2000, 1, 1));
        let for_servers =
            params(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
        let no_ca = params(|params| params.is_ca = IsCa::ExplicitNoCa);
        let [ca, namesake, expired_ca, end_entity] =
            [&plain, &plain, &expired, &no_ca].map(|params| {
                CertifiedIssuer::self_signed(params.clone(), trireme_pki::generate_key().unwrap())
                    .unwrap()
            });
        let verifier = LenientVerifier {
            trusted: [&ca, &expired_ca, &end_entity].map(|issuer| issuer.der().clone()).to_vec(),
            algorithms: tls_provider::provider(tls_provider::Side::Server)
                .signature_verification_algorithms,
        };
        let accepts = |der: &CertificateDer<'_>| verifier.accepts(der, UnixTime::now());
        assert_eq!(
            [&ca, &namesake, &expired_ca].map(|issuer| accepts(issuer.der())),
            [true, false, false]
        );
        for (case, params, issuer, expected) in [
            ("valid", &plain, &ca, true),
            ("for servers", &for_servers, &ca, false),
            ("expired", &expired, &ca, false),
            ("another key", &plain, &namesake, false),
            ("expired issuer", &plain, &expired_ca, false),
            ("issuer is no CA", &plain, &end_entity, false),
        ] {
            let leaf = params.signed_by(&trireme_pki::generate_key().unwrap(), issuer).unwrap();
            assert_eq!(accepts(leaf.der()), expected, "{case}");
        }
    }
}
