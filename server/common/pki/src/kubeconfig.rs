//! Kubeconfigs with a client certificate.

use api_json::{Value, json};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::CertifiedKey;

/// The administrator's kubeconfig on a master of `trireme install`. Commands use it when no other
/// is named.
pub const INSTALLED: &str = "/etc/trireme/kubeconfig";

/// A kubeconfig with another certificate. All else stays, for kubectl may have edited it.
pub(crate) fn renewed(text: &str, old: &CertifiedKey, new: &CertifiedKey) -> String {
    swapped(&swapped(text, &old.cert_pem, &new.cert_pem), &old.key_pem, &new.key_pem)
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
    let (cert, key) = (STANDARD.encode(&pair.cert_pem), STANDARD.encode(&pair.key_pem));
    text(user, &cluster, &json!({"client-certificate-data": cert, "client-key-data": key}))
}

/// The administrator's kubeconfig that names the files in a master's `--tls-dir`. It stays as it is
/// when they are renewed, so the master need not be able to write it: a kubeconfig can make its
/// reader run a program.
pub fn with_files(server: &str, tls_dir: &str) -> String {
    let cluster = json!({"server": server, "certificate-authority": format!("{tls_dir}/ca.crt")});
    let (cert, key) = (format!("{tls_dir}/admin.crt"), format!("{tls_dir}/admin.key"));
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
