//! The protocol of `trireme upgrade`, and the files by which a master or a node hands an upgrade to
//! root.
//!
//! An [`Order`] is a signed instruction to one machine to install a binary. The API only carries
//! the order and the binary. A systemd unit that runs as root installs the binary if the order is
//! signed by a key in [`TRUSTED_KEYS`], names the binary's digest, and has the machine's challenge,
//! which root changes with each order. So an order is good for one binary, on one machine, once,
//! and does not depend on a clock.
//!
//! An order for a master may carry a change of its settings or keys in place of a binary.
//!
//! A node of any release is upgraded in one step by this protocol, so it is frozen: add fields with
//! defaults, and remove none. So are the commands that the installed binary runs: `upgrade
//! --apply`, `install --timeout`, and `version --output=json` with its `featureLevel`.

mod inbox;

use std::io::Read;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::digest::SHA256;
use serde::{Deserialize, Serialize};
use trireme_pki::protocol::hex;
use trireme_pki::upgrade_key::is_signed;

pub use self::inbox::{serve, with_inbox};

/// The upgrade endpoint. A node serves it on its own port.
///
/// - `GET` answers with a [`MachineStatus`].
/// - `POST binary/OFFSET` takes bytes of the binary.
/// - `POST order` takes a [`SignedOrder`].
/// - `POST confirmation` takes the order's challenge.
pub const PATH: &str = "/trireme/upgrade";
/// A master answers any client with the text of its [`TRUSTED_KEYS`].
pub const KEYS_PATH: &str = "/trireme/upgrade-keys";

/// The public keys that admit binaries to this machine, PEM. Only root writes it.
pub const TRUSTED_KEYS: &str = "/etc/trireme/upgrade.pub";
/// Root's directory.
pub const DIRECTORY: &str = "/var/lib/trireme-upgrade";
/// The [`MachineState`]. Only root writes it.
pub const STATE: &str = "/var/lib/trireme-upgrade/state.json";
/// Belongs to the master's user, or on a node to root. Root trusts nothing in it.
pub const INBOX: &str = "/var/lib/trireme-upgrade/inbox";
/// The new binary.
pub const BINARY: &str = "/var/lib/trireme-upgrade/inbox/binary";
/// The [`SignedOrder`]. systemd starts root's unit when it exists.
pub const ORDER: &str = "/var/lib/trireme-upgrade/inbox/order";
/// The challenge of the order whose result the command has checked.
pub const CONFIRMATION: &str = "/var/lib/trireme-upgrade/inbox/confirmation";

/// The most bytes in a request's body: little memory, and few round trips.
pub const CHUNK_BYTES: usize = 1 << 20;
/// Several times the size of an unoptimized binary.
pub const BINARY_BYTES_MAX: u64 = 1 << 30;

/// What a machine is to install.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// The machine's name.
    pub machine: String,
    /// The challenge in the machine's [`MachineState`].
    pub challenge: String,
    /// The binary's [`digest`].
    pub digest: String,
    /// The feature level that the binary must have.
    pub level: u32,
    /// How long the machine waits for each restarted unit to serve, and then for the confirmation.
    pub timeout_s: u64,
    /// What `trireme config set` or `trireme keys` changes; only root interprets it. The digest is
    /// then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<api_json::Value>,
}

/// An [`Order`] and its signature.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SignedOrder {
    /// The order as JSON.
    pub order: String,
    /// The upgrade key's signature of `order`.
    pub signature: String,
}

impl SignedOrder {
    /// The order, if it is good for the machine with this state and these public keys.
    pub fn verify(&self, state: &MachineState, trusted_keys: &str) -> Result<Order> {
        ensure!(
            is_signed(trusted_keys, &self.order, &self.signature),
            "no key in {TRUSTED_KEYS} has signed the order"
        );
        let order: Order = api_json::from_str(&self.order)?;
        ensure!(
            order.machine == state.name,
            "the order is for {}, and this is {}",
            order.machine,
            state.name
        );
        ensure!(
            order.challenge == state.challenge,
            "the order is outdated: another upgrade may be in progress"
        );
        Ok(order)
    }
}

/// The progress of an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    /// The units restart.
    Installing,
    /// The new binary runs. Without a confirmation the machine rolls back to the previous one.
    AwaitingConfirmation,
    /// The new binary stays.
    Done,
    /// The order has failed. The message says why, and what the machine runs afterwards.
    Failed(String),
}

/// Root's record of a machine's upgrades.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MachineState {
    /// The machine's name.
    pub name: String,
    /// Random. The next order must have it.
    pub challenge: String,
    /// The challenge and the phase of the latest order.
    pub latest: Option<(String, Phase)>,
}

impl MachineState {
    /// Reads this machine's record.
    pub fn read() -> Result<Self> {
        api_json::from_slice(&std::fs::read(STATE).context(STATE)?).context(STATE)
    }

    /// The phase of the order with this challenge, if that is the latest.
    pub fn phase_of(&self, challenge: &str) -> Option<&Phase> {
        self.latest.as_ref().filter(|(known, _)| known == challenge).map(|(_, phase)| phase)
    }
}

/// What a master or a node says of itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MachineStatus {
    /// Root's record.
    pub state: MachineState,
    /// As [`std::env::consts::ARCH`].
    pub architecture: String,
    /// The [`digest`] of the binary that answers.
    pub running: String,
    /// The text of [`TRUSTED_KEYS`].
    pub trusted_keys: String,
    /// Always true. Without it, `trireme config set` of 0.6.0 skips this master's check.
    #[serde(default)]
    pub takes_checks: bool,
}

/// SHA-256, as `sha256sum` prints it.
pub fn digest(mut content: impl Read) -> std::io::Result<String> {
    let mut sum = aws_lc_rs::digest::Context::new(&SHA256);
    let mut buffer = vec![0; 64 << 10];
    loop {
        match content.read(&mut buffer)? {
            0 => return Ok(hex(sum.finish().as_ref())),
            length => sum.update(&buffer[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use trireme_pki::upgrade_key::UpgradeKey;

    use super::*;

    #[test]
    fn an_order_is_good_for_one_binary_on_one_machine_once() {
        let [own, second, foreign] = [(); 3].map(|()| UpgradeKey::generate().unwrap());
        let state =
            MachineState { name: "m1".to_owned(), challenge: "now".to_owned(), latest: None };
        let signed = |key: &UpgradeKey, machine: &str, challenge: &str| {
            let (machine, challenge) = (machine.to_owned(), challenge.to_owned());
            let order = Order {
                machine,
                challenge,
                digest: "given".to_owned(),
                level: 1,
                timeout_s: 1,
                change: None,
            };
            let order = api_json::to_string(&order).unwrap();
            SignedOrder { signature: key.sign(&order).unwrap(), order }
        };
        let (good, keys) = (signed(&own, "m1", "now"), own.public_pem() + &second.public_pem());
        assert_eq!(good.verify(&state, &keys).unwrap().digest, "given");
        assert!(signed(&second, "m1", "now").verify(&state, &keys).is_ok());
        for (order, keys, expected) in [
            (signed(&foreign, "m1", "now"), keys.as_str(), "no key"),
            (good.clone(), "", "no key"),
            (
                SignedOrder { order: good.order.replace("given", "other"), ..good.clone() },
                &keys,
                "no key",
            ),
            (SignedOrder { signature: "?".to_owned(), ..good.clone() }, &keys, "no key"),
            (signed(&own, "m2", "now"), &keys, "is for m2"),
            (signed(&own, "m1", "earlier"), &keys, "outdated"),
        ] {
            let said = order.verify(&state, keys).unwrap_err().to_string();
            assert!(said.contains(expected), "{said}");
        }
    }
}
