//! The clients of a round: their connections, their calls in flight, and what the responses showed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use api_json::{Value, json};
use http::Method;
use tests_e2e::Client;
use tests_e2e::client::Credentials;

use super::api::Api;
use super::call::{Call, Outcome, Response};
use super::masters::Masters;
use super::wait::until;
use crate::seeds::collection_of;

pub(super) const TENANT_GROUP: &str = "tenants";
/// Clients take turns at being the administrator and these users, so that no limit for one tenant
/// protects the master.
const TENANTS: [&str; 3] = ["ann", "bob", "eve"];
/// A client that is always the administrator.
pub(super) const ADMIN: usize = 0;

/// The identity of a connection.
#[derive(Clone, Copy)]
pub(super) enum User {
    Admin,
    /// The first of the tenants.
    Tenant,
    /// A tenant that only bystanders use.
    Bystander,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ConnectionKey {
    client: usize,
    user: usize,
    address: SocketAddr,
}

pub(super) struct Clients<'a> {
    masters: &'a Masters,
    users: Vec<Credentials>,
    bystander: Credentials,
    connections: RefCell<BTreeMap<ConnectionKey, Client>>,
    /// Counts by verb and master. A cancelled call stays, for the report of a kill.
    in_flight: RefCell<BTreeMap<String, usize>>,
    pub(super) outcomes: RefCell<BTreeMap<Outcome, usize>>,
    /// The first unacceptable response to each verb.
    findings: RefCell<BTreeMap<String, anyhow::Error>>,
}

impl<'a> Clients<'a> {
    pub(super) async fn new(masters: &'a Masters) -> Result<Self> {
        let mut users = vec![masters.cluster.credentials().clone()];
        for tenant in TENANTS {
            users.push(masters.issue_credentials(tenant, TENANT_GROUP).await?);
        }
        Ok(Self {
            masters,
            users,
            bystander: masters.issue_credentials("bystander", TENANT_GROUP).await?,
            connections: RefCell::default(),
            in_flight: RefCell::default(),
            outcomes: RefCell::default(),
            findings: RefCell::default(),
        })
    }

    /// Sends a call once. It fails only if a master is lost.
    pub(super) async fn send(&self, client: usize, master: usize, call: &Call) -> Result<Response> {
        let name = format!("{} at m{}", call.verb, master + 1);
        *self.in_flight.borrow_mut().entry(name.clone()).or_default() += 1;
        let result = match self.connect(client, master, call).await {
            Ok(connection) => Box::pin(call.send(connection)).await,
            Err(_) => Ok(Response::empty(Outcome::Unavailable)),
        };
        if !result.as_ref().is_ok_and(|response| response.outcome != Outcome::Unavailable) {
            self.masters.sample()?;
        }
        self.in_flight.borrow_mut().entry(name).and_modify(|count| *count -= 1);

        let response = result.unwrap_or_else(|finding| {
            self.findings.borrow_mut().entry(call.verb.clone()).or_insert(finding);
            Response::empty(Outcome::Rejected)
        });
        *self.outcomes.borrow_mut().entry(response.outcome).or_default() += 1;
        Ok(response)
    }

    /// Sends a call until its outcome is final.
    pub(super) async fn retry(
        &self,
        client: usize,
        master: usize,
        call: &Call,
    ) -> Result<Response> {
        until(&format!("{} gets through", call.verb), async || {
            let response = self.send(client, master, call).await?;
            Ok((!matches!(response.outcome, Outcome::Throttled | Outcome::Unavailable))
                .then_some(response))
        })
        .await
    }

    /// An administrator's call that must succeed. A conflict means that an earlier attempt did.
    pub(super) async fn require(&self, call: &Call) -> Result<Response> {
        let response = self.retry(ADMIN, 0, call).await?;
        ensure!(
            matches!(response.outcome, Outcome::Served | Outcome::Conflict),
            "{}: {:.300}",
            call.path,
            response.text()
        );
        Ok(response)
    }

    pub(super) async fn create(&self, object: &Value) -> Result<()> {
        self.require(&Call::rest("create", Method::POST, collection_of(object), object.to_string()))
            .await
            .map(drop)
    }

    pub(super) async fn create_namespace(&self, name: &str) -> Result<()> {
        self.create(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}))
            .await
    }

    pub(super) async fn read(&self, path: &str) -> Result<Value> {
        Ok(api_json::from_slice(&self.require(&Call::get("get", path)).await?.body)?)
    }

    pub(super) fn describe_in_flight(&self) -> String {
        let in_flight = self.in_flight.borrow();
        let calls = in_flight
            .iter()
            .filter(|(_, count)| **count > 0)
            .map(|(name, count)| format!("{count} × {name}"));
        calls.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "no call".to_owned())
    }

    pub(super) fn take_findings(&self) -> Vec<String> {
        self.findings.take().iter().map(|(verb, finding)| format!("{verb}: {finding:#}")).collect()
    }

    pub(super) fn credentials(&self, user: User) -> &Credentials {
        match user {
            User::Admin => &self.users[ADMIN],
            User::Tenant => &self.users[ADMIN + 1],
            User::Bystander => &self.bystander,
        }
    }

    /// Opens a connection that no other client shares.
    pub(super) async fn dial(&self, user: User, master: usize, api: Api) -> Result<Client> {
        Box::pin(Client::connect(self.masters.address(master, api), self.credentials(user))).await
    }

    /// The connection on which a numbered client sends a call.
    pub(super) async fn connect(
        &self,
        client: usize,
        master: usize,
        call: &Call,
    ) -> Result<Client> {
        let cluster = &self.masters.cluster;
        let address = if call.is_for_etcd() { cluster.etcd(master) } else { cluster.api(master) };
        let user = if call.is_for_tenants() { client % self.users.len() } else { ADMIN };
        let key = ConnectionKey { client, user, address };
        if let Some(open) =
            self.connections.borrow().get(&key).filter(|connection| !connection.is_closed())
        {
            return Ok(open.clone());
        }
        let connection = Client::connect(address, &self.users[user]).await?;
        self.connections.borrow_mut().insert(key, connection.clone());
        Ok(connection)
    }
}
