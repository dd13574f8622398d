//! The administrator's kubeconfig.

use api_json::json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::CertifiedKey;

/// Whether a kubeconfig has this certificate in it.
pub fn contains(text: &str, pair: &CertifiedKey) -> bool {
    text.contains(&STANDARD.encode(&pair.cert_pem))
}

/// A kubeconfig with everything embedded. JSON is YAML, and every client reads it.
pub fn administrator(server: &str, ca_pem: &str, admin: &CertifiedKey) -> String {
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{
            "name": "trireme",
            "cluster": {"server": server, "certificate-authority-data": STANDARD.encode(ca_pem)},
        }],
        "users": [{
            "name": "admin",
            "user": {
                "client-certificate-data": STANDARD.encode(&admin.cert_pem),
                "client-key-data": STANDARD.encode(&admin.key_pem),
            },
        }],
        "contexts": [{"name": "trireme", "context": {"cluster": "trireme", "user": "admin"}}],
        "current-context": "trireme",
    });
    format!("{config:#}\n")
}
