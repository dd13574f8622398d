//! The ledger's accounts: how they are stored, opened, read and written.

use std::collections::BTreeMap;

use api_client::condition::{self, Condition};
use api_client::{Client, Error, Freshness, Transaction, v1, write};
use serde_json::{Value, json};
use tonic::Code;

/// The number of accounts. The first half are objects, and the others keys.
pub const ACCOUNTS: usize = 6;
/// The opening balance of an account. Balances may become negative.
pub const BALANCE: i64 = 100;
/// The prefix of the accounts that are keys.
pub(super) const KEYS: &str = "/ledger/accounts/";
/// The prefix of the accounts that are objects, for reads at an exact revision.
const STORED_OBJECTS: &str = "/registry/ledger.example.com/accounts/";
const GROUP: &str = "ledger.example.com";

/// The accounts that are objects.
pub(super) fn collection() -> v1::ObjectRef {
    v1::ObjectRef {
        api_version: format!("{GROUP}/v1"),
        resource: "accounts".to_owned(),
        ..Default::default()
    }
}

fn is_object(account: usize) -> bool {
    account < ACCOUNTS / 2
}

fn target(account: usize) -> v1::ObjectRef {
    v1::ObjectRef { name: format!("account-{account}"), ..collection() }
}

fn key(account: usize) -> String {
    format!("{KEYS}{account}")
}

fn spec(account: usize, balance: i64) -> Value {
    json!({"spec": {"number": account, "balance": balance}})
}

/// Objects and the values of keys have the same fields. Returns the number and the balance.
fn parse(json: &[u8]) -> Option<(usize, i64)> {
    let spec = &serde_json::from_slice::<Value>(json).ok()?["spec"];
    Some((spec["number"].as_u64()?.try_into().ok()?, spec["balance"].as_i64()?))
}

/// Defines the kind, and creates all accounts in one transaction, unless they exist.
pub(super) async fn open(client: &Client) -> Result<(), Error> {
    let integer = json!({"type": "integer"});
    let fields = json!({"type": "object", "properties": {"number": integer, "balance": integer}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": fields}}});
    let definition = json!({"metadata": {"name": format!("accounts.{GROUP}")}, "spec": {
        "group": GROUP, "scope": "Cluster", "names": {"kind": "Account", "plural": "accounts"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    }});
    let definitions = v1::ObjectRef {
        api_version: "apiextensions.k8s.io/v1".to_owned(),
        resource: "customresourcedefinitions".to_owned(),
        ..Default::default()
    };
    let json = definition.to_string().into();
    let request = v1::WriteObjectRequest { target: Some(definitions), json, options: None };
    match client.create_object(request).await {
        Err(error) if error.code() != Some(Code::AlreadyExists) => return Err(error),
        _ => {}
    }

    let create = |account| {
        if !is_object(account) {
            return set(account, BALANCE);
        }
        let mut object = spec(account, BALANCE);
        object["apiVersion"] = collection().api_version.into();
        object["kind"] = "Account".into();
        object["metadata"] = json!({"name": target(account).name});
        write::create_object(collection(), object.to_string())
    };
    let writes: Vec<_> = (0..ACCOUNTS).map(create).collect();
    client.transact([condition::object_absent(target(0))], writes).await.map(drop)
}

/// The write of a new balance.
pub(super) fn set(account: usize, balance: i64) -> v1::Write {
    let json = spec(account, balance).to_string();
    if is_object(account) {
        write::patch_object(target(account), json)
    } else {
        write::put(key(account), json)
    }
}

/// A missing account has nothing, which the sum then shows.
pub(super) async fn read_in(transaction: &Transaction, account: usize) -> Result<i64, Error> {
    let json = if is_object(account) {
        transaction.get_object(target(account)).await?.map(|object| object.json)
    } else {
        transaction.get(key(account)).await?.map(|entry| entry.value)
    };
    Ok(json.and_then(|json| parse(&json)).map_or(0, |(_, balance)| balance))
}

/// The accounts at one revision.
pub(super) struct Balances {
    pub(super) revision: u64,
    accounts: BTreeMap<usize, Account>,
}

struct Account {
    balance: i64,
    /// The condition that it is as it was read.
    is_unchanged: Condition,
}

impl Balances {
    /// These objects, and the keys as of their revision.
    pub(super) async fn of_objects(
        client: &Client,
        objects: &[v1::Object],
        revision: u64,
    ) -> Result<Self, Error> {
        let mut balances = Self { revision, accounts: BTreeMap::new() };
        for object in objects {
            let Some((number, balance)) = parse(&object.json) else { continue };
            let is_unchanged = condition::object_version(target(number), &object.resource_version);
            balances.accounts.insert(number, Account { balance, is_unchanged });
        }
        balances.add(&client.list(KEYS, Freshness::Exact(revision)).collect().await?.0);
        Ok(balances)
    }

    /// These keys, and the objects as of their revision.
    pub(super) async fn of_keys(
        client: &Client,
        entries: &[v1::Entry],
        revision: u64,
    ) -> Result<Self, Error> {
        let mut balances = Self { revision, accounts: BTreeMap::new() };
        balances.add(entries);
        balances.add(&client.list(STORED_OBJECTS, Freshness::Exact(revision)).collect().await?.0);
        Ok(balances)
    }

    fn add(&mut self, entries: &[v1::Entry]) {
        for entry in entries {
            let Some((number, balance)) = parse(&entry.value) else { continue };
            let is_unchanged = condition::key_revision(entry.key.clone(), entry.mod_revision);
            self.accounts.insert(number, Account { balance, is_unchanged });
        }
    }

    pub(super) fn get(&self, account: usize) -> Option<(i64, Condition)> {
        self.accounts.get(&account).map(|found| (found.balance, found.is_unchanged.clone()))
    }

    pub(super) fn to_json(&self) -> Value {
        let balances: Vec<i64> = self.accounts.values().map(|account| account.balance).collect();
        json!({"revision": self.revision, "balances": balances})
    }
}

/// All accounts at the version of a list of the objects.
pub(super) async fn read_listed(client: &Client) -> Result<Balances, Error> {
    let request = v1::ListObjectsRequest { target: Some(collection()), ..Default::default() };
    let list = client.list_objects(request).await?;
    Balances::of_objects(client, &list.items, list.resource_version.parse().unwrap_or(0)).await
}

/// All accounts at the revision of a list of the keys.
pub(super) async fn read_stored(client: &Client) -> Result<Balances, Error> {
    let (entries, revision) = client.list(KEYS, Freshness::Linearizable).collect().await?;
    Balances::of_keys(client, &entries, revision).await
}
