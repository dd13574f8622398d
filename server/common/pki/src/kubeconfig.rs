//! Kubeconfigs with a client certificate.

use api_json::{Value, json};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::CertifiedKey;
use crate::certified_key::KUBECONFIG_KEY;

/// The administrator's kubeconfig on a master of `trireme install`. Commands use it when no other
/// is named.
pub const INSTALLED: &str = "/etc/trireme/kubeconfig";

/// A kubeconfig with another certificate. The rest stays, because kubectl may have edited it.
pub(crate) fn renewed(text: &str, old: &CertifiedKey, new: &CertifiedKey) -> String {
    let text = swapped(text, &old.cert_pem, &new.cert_pem);
    let text = swapped(&text, &old.kubeconfig_key(), &new.kubeconfig_key());
    // Releases up to 0.5.0 embed the key in PKCS#8.
    swapped(&text, &old.key_pem, &new.kubeconfig_key())
}

/// A kubeconfig with one embedded PEM text in place of another.
pub(crate) fn swapped(text: &str, old: &str, new: &str) -> String {
    text.replace(&STANDARD.encode(old), &STANDARD.encode(new))
}

/// Whether a kubeconfig has this certificate in it.
pub fn contains(text: &str, pair: &CertifiedKey) -> bool {
    text.contains(&STANDARD.encode(&pair.cert_pem))
}

/// The administrator's kubeconfig.
pub fn administrator(server: &str, ca_pem: &str, admin: &CertifiedKey) -> String {
    of_user("admin", server, ca_pem, admin)
}

/// A kubeconfig with everything embedded. JSON is YAML, and every client reads it.
pub fn of_user(user: &str, server: &str, ca_pem: &str, pair: &CertifiedKey) -> String {
    let cluster = json!({"server": server, "certificate-authority-data": STANDARD.encode(ca_pem)});
    let cert = STANDARD.encode(&pair.cert_pem);
    let key = STANDARD.encode(pair.kubeconfig_key());
    text(user, &cluster, &json!({"client-certificate-data": cert, "client-key-data": key}))
}

/// The administrator's kubeconfig that names the files in a master's `--tls-dir`. It stays as it is
/// when they are renewed, so the master need not be able to write it: a kubeconfig can make its
/// reader run a program.
pub fn with_files(server: &str, tls_dir: &str) -> String {
    let cluster = json!({"server": server, "certificate-authority": format!("{tls_dir}/ca.crt")});
    let cert = format!("{tls_dir}/admin.crt");
    let key = format!("{tls_dir}/admin.{KUBECONFIG_KEY}");
    text("admin", &cluster, &json!({"client-certificate": cert, "client-key": key}))
}

fn text(user: &str, cluster: &Value, credentials: &Value) -> String {
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "trireme", "cluster": cluster.clone()}],
        "users": [{"name": user, "user": credentials.clone()}],
        "contexts": [{"name": "trireme", "context": {"cluster": "trireme", "user": user}}],
        "current-context": "trireme",
    });
    format!("{config:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CertificateAuthority, Subject};

    #[test]
    fn a_renewal_replaces_a_key_in_either_form() {
        let authority = CertificateAuthority::generate().unwrap();
        let issue = || authority.issue(&Subject::client("admin", "system:masters")).unwrap();
        let of = |pair| administrator("https://m1:6443", &authority.cert_pem, pair);
        let old = issue();
        let new = issue();

        let in_sec1 = of(&old);
        let in_pkcs8 = swapped(&in_sec1, &old.kubeconfig_key(), &old.key_pem);
        assert_ne!(in_sec1, in_pkcs8);
        for text in [in_sec1, in_pkcs8] {
            assert_eq!(renewed(&text, &old, &new), of(&new));
        }
    }
}
