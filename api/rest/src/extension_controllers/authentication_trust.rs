//! Publishes how aggregated API servers recognise clients and masters: `kube-system/extension-apiserver-authentication`.

use api_json::json;
use api_kinds::core::config_map::CONFIG_MAP;
use api_kinds::path::entries;

use super::pass::{Controller, Pass, Reconciled};
use crate::loopback::Verb;
use crate::outbound::ClientCertificate;
use crate::storage::cached_forms::decoded;

const KEY: &str = "/registry/core/configmaps/kube-system/extension-apiserver-authentication";

pub(super) const CONTROLLER: Controller =
    Controller { name: "cluster-authentication-trust", prefixes: &[KEY], reconcile: |pass| Box::pin(reconcile(pass)) };

async fn reconcile(pass: Pass<'_>) -> Reconciled {
    let (config, list) = (&pass.api.config, |item: &str| json!([item]).to_string());
    let wanted = json!({
        "metadata": {"namespace": "kube-system", "name": "extension-apiserver-authentication"},
        "data": {
            "client-ca-file": config.ca_pem,
            "requestheader-client-ca-file": config.dialer.front_proxy_ca().unwrap_or_default(),
            "requestheader-allowed-names": list(ClientCertificate::FRONT_PROXY_NAME),
            "requestheader-username-headers": list("X-Remote-User"),
            "requestheader-uid-headers": list("X-Remote-Uid"),
            "requestheader-group-headers": list("X-Remote-Group"),
            "requestheader-extra-headers-prefix": list("X-Remote-Extra-"),
        },
    });
    let verb = match pass.snapshot.get(KEY.as_bytes()) {
        None => Verb::Create(wanted.clone()),
        Some(stored) if entries(&wanted, "data").all(|(key, value)| decoded(stored)["data"][key] == *value) => {
            return Ok(None);
        }
        Some(_) => Verb::Merge { subresource: "", patch: wanted.clone(), at: None },
    };
    pass.call(&CONFIG_MAP, &wanted, verb).await.map(|()| None)
}
