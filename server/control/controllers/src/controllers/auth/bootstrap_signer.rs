//! The bootstrap signer: signs the kubeconfig in `kube-public/cluster-info` with each bootstrap
//! token, so that a joining node can trust it.

use api_kinds::core::config_map::CONFIG_MAP;
use api_types::core::ConfigMap;
use api_types::{MapOf, typed};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;

use super::bootstrap_token::{BootstrapToken, PREFIX};
use crate::intent::difference;
use crate::view::id_of;
use crate::{Change, Controller, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller = Controller {
    at_start: |_| vec![cluster_info()],
    ..Controller::new("bootstrap-signer", wakes, reconcile).of(&CONFIG_MAP)
};

const NAME: &str = "cluster-info";
/// The token's id follows it in the key of a signature.
const SIGNATURE: &str = "jws-kubeconfig-";

fn cluster_info() -> Key {
    Key::new("kube-public", NAME)
}

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    let matters = BootstrapToken::is_changed_by(change)
        || (change.is(&CONFIG_MAP) && change.key.name == NAME);
    if matters { vec![cluster_info()] } else { Vec::new() }
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    Plan::of(intent(view, key, now))
}

fn intent(view: &View, key: &Key, now: &Now) -> Option<Intent> {
    let map = view.read::<ConfigMap>(key)?;
    let kubeconfig = map.data().get("kubeconfig")?;
    let sign = |key: &Key| {
        let token = BootstrapToken::read(view, key)?;
        let id = token.value("token-id")?;
        let secret = token.value("token-secret")?;
        let signs = key.name.strip_prefix(PREFIX)? == id
            && token.value("usage-bootstrap-signing")? == "true"
            && token.expires_at_us().is_none_or(|at_us| at_us > now.wall_us);
        signs.then(|| (format!("{SIGNATURE}{id}"), detached_signature(&id, &secret, kubeconfig)))
    };

    let wanted: MapOf<String> = BootstrapToken::keys(view).iter().filter_map(sign).collect();
    let held: MapOf<String> =
        map.data().iter().filter(|(name, _)| name.starts_with(SIGNATURE)).collect();
    let data = difference(&held, &wanted)?;
    let meta = view.look_up(id_of(&CONFIG_MAP), key)?;
    Some(Intent::merge(&meta, typed!(ConfigMap { data })))
}

/// The header of a JSON Web Signature.
#[derive(Serialize)]
struct Header<'a> {
    alg: &'static str,
    kid: &'a str,
}

/// A JSON Web Signature without its payload (RFC 7515, appendix F).
fn detached_signature(id: &str, secret: &str, payload: &str) -> String {
    let header = URL_SAFE_NO_PAD
        .encode(api_json::to_vec(&Header { alg: "HS256", kid: id }).unwrap_or_default());
    let message = format!("{header}.{}", URL_SAFE_NO_PAD.encode(payload));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), message.as_bytes());
    format!("{header}..{}", URL_SAFE_NO_PAD.encode(tag))
}
