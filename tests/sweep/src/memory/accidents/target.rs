//! The target of an accident: one master, and its bystanders.

use anyhow::Result;
use tests_e2e::Client;

use super::webhook_server::WebhookServer;
use crate::memory::api::Api;
use crate::memory::bystanders::{self, Bystanders};
use crate::memory::clients::{Clients, User};
use crate::memory::masters::Masters;
use crate::memory::options::Options;

/// The namespace of the fixtures, where no bystander works.
pub(super) const NAMESPACE: &str = "test";
/// These take two seconds, in which a master measures its memory at least twice.
const OBSERVED_TURNS: usize = 4;

pub(super) struct Target<'a> {
    pub(super) options: &'a Options,
    pub(super) masters: &'a Masters,
    pub(super) clients: &'a Clients<'a>,
    pub(super) master: usize,
    pub(super) bystanders: Bystanders,
    pub(super) audit_sink: &'a WebhookServer,
}

impl Target<'_> {
    pub(super) fn memory_bytes(&self) -> usize {
        (self.options.memory_mib << 20) as usize
    }

    pub(super) async fn dial(&self, user: User, api: Api) -> Result<Client> {
        self.clients.dial(user, self.master, api).await
    }

    /// Lets the bystanders and a newcomer work. An accident calls this while it holds most.
    pub(super) async fn observe(&self) -> Result<()> {
        self.bystanders.wait_for_turns(OBSERVED_TURNS).await;
        Box::pin(bystanders::check_newcomer(self.clients, self.master)).await
    }
}
