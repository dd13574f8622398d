//! The fields of an X.509 certificate that the cluster uses.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

/// The organization in the certificate of every master, and of nobody else.
pub const MASTERS_GROUP: &str = "trireme:masters";

/// The organization in the certificate of every read replica. Replicas use the peer port as masters
/// do, and never vote.
pub const REPLICAS_GROUP: &str = "trireme:replicas";

/// The DNS name in the certificate of every master, by which they verify each other whatever their
/// address.
pub const PEER_NAME: &str = "trireme-peer";

/// The beginning of serial numbers that hold the time of issue.
const DATED: &[u8] = b"TRM1";

/// A parsed certificate. TLS has to verify its signature.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Certificate {
    /// The common name. Of several it is the last, as for Kubernetes and etcd: `CN=Users, CN=alice`
    /// is alice.
    pub user: String,
    /// The subject's organizations.
    pub groups: Vec<String>,
    /// Lower-case hexadecimal, without leading zeros.
    pub serial: String,
    /// SHA-256 of the public key.
    pub key_hash: [u8; 32],
    /// When it was issued, in microseconds since 1970. If the serial number holds no time, this is
    /// the start of its validity.
    pub issued_us: i64,
    /// The last second of its validity, since 1970.
    pub not_after_s: i64,
}

impl Certificate {
    /// Reads a certificate in DER.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let subject = parsed.subject();
        let validity = parsed.validity();
        let serial = parsed.raw_serial();

        let issued_us = match serial.strip_prefix(DATED).and_then(<[u8]>::first_chunk) {
            Some(time) => i64::from_be_bytes(*time),
            None => validity.not_before.timestamp().saturating_mul(1_000_000),
        };
        let hex: String = serial.iter().map(|byte| format!("{byte:02x}")).collect();
        let user = subject.iter_common_name().last().and_then(attribute_text);
        let key_hash = digest(&SHA256, &parsed.public_key().subject_public_key.data);

        Some(Self {
            user: user.unwrap_or_default(),
            groups: subject.iter_organization().filter_map(attribute_text).collect(),
            serial: Self::normalize_serial(&hex)?,
            key_hash: key_hash.as_ref().try_into().ok()?,
            issued_us,
            not_after_s: validity.not_after.timestamp(),
        })
    }

    /// A serial number for a new certificate. It holds the time of issue, because the revocation of
    /// a user applies only to earlier certificates. The validity does not show that time: it is
    /// backdated, since clocks differ.
    pub fn new_serial() -> Vec<u8> {
        [DATED, &now_us().to_be_bytes(), &rand::random::<[u8; 8]>()].concat()
    }

    /// Converts a serial number as `openssl x509` prints it to the form of [`Certificate::serial`].
    /// Returns `None` if the text is not a hexadecimal number.
    pub fn normalize_serial(text: &str) -> Option<String> {
        let digits = text.strip_prefix("0x").unwrap_or(text).replace(':', "").to_ascii_lowercase();
        let is_number = !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        if !is_number {
            return None;
        }
        match digits.trim_start_matches('0') {
            "" => Some("0".to_owned()),
            significant => Some(significant.to_owned()),
        }
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }

    /// Whether it is a master's or a read replica's.
    pub fn is_member(&self) -> bool {
        self.is_in(MASTERS_GROUP) || self.is_in(REPLICAS_GROUP)
    }

    /// Whether a member of this kind may use it. A read replica may also use a master's.
    pub fn is_for_kind(&self, is_replica: bool) -> bool {
        if is_replica { self.is_member() } else { self.is_in(MASTERS_GROUP) }
    }
}

/// The text of a part of a name, in the string types that Go reads. Windows' CAs write names beyond
/// ASCII as `BMPString`.
fn attribute_text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag() {
        Tag::T61String => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            let units = units.strip_suffix(&[[0, 0]]).unwrap_or(units);
            units.iter().map(|unit| char::from_u32(u16::from_be_bytes(*unit).into())).collect()
        }
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// The wall clock, by which certificates are dated: microseconds since 1970.
pub(crate) fn now_us() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn issued(organization: &str, serial: Vec<u8>) -> Certificate {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::OrganizationName, organization);
        (params.serial_number, params.not_before) =
            (Some(serial.into()), rcgen::date_time_ymd(1970, 1, 2));
        let certificate = params
            .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"))
            .expect("a certificate");
        Certificate::parse(certificate.der()).expect("it is read")
    }

    #[test]
    fn the_organization_says_which_kind_of_member_it_is_for() {
        let kinds = |organization| {
            [false, true].map(|replica| issued(organization, vec![1]).is_for_kind(replica))
        };
        assert_eq!(kinds(MASTERS_GROUP), [true, true]);
        assert_eq!(kinds(REPLICAS_GROUP), [false, true]);
        assert_eq!(kinds("system:masters"), [false, false]);
        assert_eq!(Certificate::parse(b"no certificate"), None);
    }

    #[test]
    fn the_time_of_issue_is_in_the_serial_or_else_the_validity() {
        let (before, dated, after) = (now_us(), issued("a", Certificate::new_serial()), now_us());
        assert!((before..=after).contains(&dated.issued_us), "{dated:?}");
        let other = issued("a", vec![0x80, 0x0a]);
        assert_eq!((other.issued_us, other.serial.as_str()), (86_400_000_000, "800a"));
    }

    #[test]
    fn serials_are_read_as_tools_print_them() {
        for (text, expected) in [
            ("0A:1b", Some("a1b")),
            ("0x00FF", Some("ff")),
            ("00", Some("0")),
            ("", None),
            ("m1", None),
        ] {
            assert_eq!(Certificate::normalize_serial(text).as_deref(), expected, "{text}");
        }
    }
}
