//! Bootstrap: the objects that every cluster has. Namespaces, priority classes, default roles and
//! FlowSchemas, the `kubernetes` Service and its endpoints.

use std::collections::{BTreeMap, BTreeSet};

use api_json::{Value, json};
use api_kinds::core::endpoints::ENDPOINTS;
use api_kinds::core::namespace::{NAMESPACE, OF_EVERY_CLUSTER};
use api_kinds::core::service::SERVICE;
use api_kinds::networking::endpoint_slice::ENDPOINT_SLICE;
use api_kinds::networking::ip_address::IP_ADDRESS;
use api_kinds::networking::service_cidr::SERVICE_CIDR;
use api_kinds::scheduling::{PRIORITY_CLASS, SYSTEM_CLASSES, system_class};
use bytes::Bytes;
use futures::future::BoxFuture;
use raft_state::store::Member;
use raft_state::{Action, Command, Expect, ObjectCommand, Snapshot};

use crate::access::defaults;
use crate::loopback::{Address, Caller, Verb};
use crate::{Api, Status, StatusReason, migrations, service_allocator};

/// Label value of the additional EndpointSlices of the `kubernetes` Service, one for each further
/// port of the members.
const MANAGED_BY: &str = "trireme";

/// Creates missing objects, corrects changed ones, and runs the migrations. The manager calls it at
/// the start of its term.
///
/// # Errors
/// When the store refuses: the term is over, or there is no quorum.
#[inline(never)] // Boxed, to be compiled in this crate alone.
pub fn ensure<'a>(
    api: &'a Api,
    caller: &'a Caller,
    members: &'a [Member],
) -> BoxFuture<'a, Result<(), Status>> {
    Box::pin(async move {
        // First, so that a new cluster never has a `kube-system` without the mark. A refusal must
        // not keep the controllers from starting: they may have to make room in the store.
        let is_new =
            api.store.snapshot().get(NAMESPACE.key("", "kube-system").as_bytes()).is_none();
        match migrations::pod_security::run(api, caller).await {
            Err(status) if status.write.is_some() || is_new => return Err(status),
            Err(status) => {
                tracing::warn!(error = status.message, "cannot turn on Pod Security yet")
            }
            Ok(()) => {}
        }
        release_claim(api, caller, &service_address(api)).await?;
        keep_objects(api, caller, members).await?;
        defaults::ensure_policy(api, caller).await?;
        migrations::run(api, caller).await;
        Ok(())
    })
}

/// Whether [`ensure`] has left work for [`keep`].
pub fn is_unfinished(api: &Api) -> bool {
    migrations::pod_security::is_due(api)
}

/// Key prefixes whose changes call for [`keep`]: the objects themselves, and the allocation of the
/// Service's address, without which the Service can be created again.
pub fn kept(api: &Api) -> Vec<String> {
    let address = service_address(api);
    let classes = SYSTEM_CLASSES.iter().map(|class| PRIORITY_CLASS.key("", class.0));
    let of_service =
        [&SERVICE, &ENDPOINTS, &ENDPOINT_SLICE].map(|kind| kind.key("default", "kubernetes"));
    classes
        .chain(of_service)
        .chain([IP_ADDRESS.key("", &address), SERVICE_CIDR.key("", "kubernetes")])
        .chain(defaults::KEPT.map(str::to_owned))
        .collect()
}

/// The address of the `kubernetes` Service: the first of the range.
fn service_address(api: &Api) -> String {
    service_allocator::api_address(api).to_string()
}

/// As [`ensure`], during a term: when one of these objects was changed, or members joined or left.
///
/// # Errors
/// When the store refuses, or the address of the `kubernetes` Service is still allocated.
#[inline(never)] // Boxed, to be compiled in this crate alone.
pub fn keep<'a>(
    api: &'a Api,
    caller: &'a Caller,
    members: &'a [Member],
) -> BoxFuture<'a, Result<(), Status>> {
    Box::pin(async move {
        let migrated = migrations::pod_security::run(api, caller).await;
        keep_objects(api, caller, members).await.and(migrated)
    })
}

fn keep_objects<'a>(
    api: &'a Api,
    caller: &'a Caller,
    members: &'a [Member],
) -> BoxFuture<'a, Result<(), Status>> {
    Box::pin(async move {
        for name in OF_EVERY_CLUSTER {
            create(api, caller, "", "namespaces", "", name, json!({"metadata": {"name": name}}))
                .await?;
        }
        defaults::keep_flow_control(api, caller).await?;
        for class in SYSTEM_CLASSES {
            let object = system_class(class);
            create(api, caller, "scheduling.k8s.io", "priorityclasses", "", class.0, object)
                .await?;
        }
        service_cidr(api, caller).await?;

        let mut service = json!({
            "metadata": {
                "name": "kubernetes",
                "namespace": "default",
                "labels": {"component": "apiserver", "provider": "kubernetes"},
            },
            "spec": {
                "type": "ClusterIP",
                "clusterIP": service_address(api),
                "sessionAffinity": "None",
                "ports": [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": 6443}],
            },
        });
        create(api, caller, "", "services", "default", "kubernetes", service.clone()).await?;
        // With a selector, pods would be taken for masters.
        service["spec"]["selector"] = Value::Null;
        let address = Address {
            group: "",
            plural: "services",
            namespace: "default".to_owned(),
            name: "kubernetes".to_owned(),
        };
        api.call(caller, &address, Verb::Merge { subresource: "", patch: service, at: None })
            .await?;

        write(api, caller, "", "endpoints", endpoints(members)).await?;
        endpoint_slices(api, caller, members).await
    })
}

/// Creates the ServiceCIDR `kubernetes`, and adds to it what the flags say.
async fn service_cidr(api: &Api, caller: &Caller) -> Result<(), Status> {
    let group = SERVICE_CIDR.group;
    let plural = SERVICE_CIDR.plural;
    let patch = service_allocator::default_service_cidr(api);
    create(api, caller, group, plural, "", "kubernetes", patch.clone()).await?;
    if !(api.config.service_ranges.is_empty() && api.config.pod_ranges.is_empty()) {
        let address =
            Address { group, plural, namespace: String::new(), name: "kubernetes".to_owned() };
        api.call(caller, &address, Verb::Merge { subresource: "", patch, at: None }).await?;
    }
    Ok(())
}

/// Releases the Service's address when an earlier manager ended between allocating it and creating
/// the Service: otherwise no manager could create the Service. Writes of the earlier manager that
/// are still under way are void by their epoch.
async fn release_claim(api: &Api, caller: &Caller, address: &str) -> Result<(), Status> {
    let snapshot = api.store.snapshot();
    let key = IP_ADDRESS.key("", address);
    let Some(claim) = snapshot.get(key.as_bytes()) else { return Ok(()) };
    if snapshot.get(SERVICE.key("default", "kubernetes").as_bytes()).is_some() {
        return Ok(());
    }

    let claimed: Value = api_json::from_slice(&claim.value()).unwrap_or_default();
    let parent = &claimed["spec"]["parentRef"];
    if parent["namespace"] != "default" || parent["name"] != "kubernetes" {
        return Ok(());
    }

    let command = ObjectCommand {
        key: Bytes::from(key),
        epoch: caller.epoch,
        expect: Expect::At(claim.mod_revision),
        action: Action::Delete,
    };
    let outcomes = api.store.propose(vec![Command::Object(command)], caller.deadline).await;
    // When the command is refused, creating the Service fails with the reason.
    outcomes.map(drop).map_err(|error| Status::from_propose_error(&error))
}

/// Writes the EndpointSlices of the `kubernetes` Service: one with its name, and one for each
/// further port of the members.
async fn endpoint_slices(api: &Api, caller: &Caller, members: &[Member]) -> Result<(), Status> {
    let wanted = slices(members);
    let named = |slice: &Value| slice["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let names: Vec<String> = wanted.iter().map(named).collect();
    for slice in wanted {
        write(api, caller, "discovery.k8s.io", "endpointslices", slice).await?;
    }

    // Delete the slices of ports that no member has.
    let snapshot = api.store.snapshot();
    let prefix = format!("{}default/kubernetes-", ENDPOINT_SLICE.key_prefix());
    let obsolete = snapshot.range(prefix.as_bytes(), None).filter_map(|entry| {
        let slice: Value = api_json::from_slice(&entry.value()).ok()?;
        let is_ours =
            slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"] == MANAGED_BY;
        let name = named(&slice);
        (is_ours && !names.contains(&name)).then_some(name)
    });
    for name in obsolete {
        let address = Address {
            group: "discovery.k8s.io",
            plural: "endpointslices",
            namespace: "default".to_owned(),
            name,
        };
        let delete = Verb::Delete { uid: None, at: None, grace_period_s: None, propagation: None };
        match api.call(caller, &address, delete).await {
            Err(status) if status.reason != StatusReason::NotFound => return Err(status),
            _ => {}
        }
    }
    Ok(())
}

/// Creates an object, unless it exists.
async fn create(
    api: &Api,
    caller: &Caller,
    group: &'static str,
    plural: &'static str,
    namespace: &str,
    name: &str,
    object: Value,
) -> Result<(), Status> {
    let address = Address { group, plural, namespace: namespace.to_owned(), name: name.to_owned() };
    let kind = api_kinds::registry::by_plural(group, plural).ok_or_else(Status::no_such_path)?;
    if api.store.snapshot().get(kind.key(namespace, name).as_bytes()).is_some() {
        return Ok(());
    }
    match api.call(caller, &address, Verb::Create(object)).await {
        Err(status) if status.reason == StatusReason::AlreadyExists => Ok(()),
        other => other.map(drop),
    }
}

/// Replaces or creates an object in the namespace `default`.
async fn write(
    api: &Api,
    caller: &Caller,
    group: &'static str,
    plural: &'static str,
    object: Value,
) -> Result<(), Status> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let address = Address { group, plural, namespace: "default".to_owned(), name: name.clone() };
    match api.call(caller, &address, Verb::Update(object.clone())).await {
        Err(status) if status.reason == StatusReason::NotFound => {
            create(api, caller, group, plural, "default", &name, object).await
        }
        other => other.map(drop),
    }
}

/// API addresses of the members: host and port.
fn addresses(members: &[Member]) -> Vec<(String, u16)> {
    let mut all: Vec<(String, u16)> = members
        .iter()
        .filter_map(|member| {
            let (host, port) = member.api_address.rsplit_once(':')?;
            Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
        })
        .collect();
    all.sort();
    all
}

fn endpoints(members: &[Member]) -> Value {
    // Members on one machine share an address and differ in port: a subset for each port.
    let mut subsets: Vec<Value> = Vec::new();
    for (host, port) in addresses(members) {
        let ports = json!([{"name": "https", "port": port, "protocol": "TCP"}]);
        match subsets.iter_mut().find(|subset| subset["ports"] == ports) {
            Some(subset) => {
                if let Some(list) = subset["addresses"].as_array_mut() {
                    list.push(json!({"ip": host}));
                }
            }
            None => subsets.push(json!({"addresses": [{"ip": host}], "ports": ports})),
        }
    }
    json!({
        "metadata": {
            "name": "kubernetes",
            "namespace": "default",
            "labels": {"endpointslice.kubernetes.io/skip-mirror": "true"},
        },
        "subsets": subsets,
    })
}

fn slices(members: &[Member]) -> Vec<Value> {
    let mut by_port: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for (host, port) in addresses(members) {
        by_port.entry(port).or_default().push(host);
    }

    let slice = |(index, (port, hosts)): (usize, (u16, Vec<String>))| {
        let endpoints: Vec<Value> = hosts
            .iter()
            .map(|host| json!({"addresses": [host], "conditions": {"ready": true}}))
            .collect();
        let mut labels = json!({"kubernetes.io/service-name": "kubernetes"});
        let mut name = "kubernetes".to_owned();
        if index > 0 {
            name = format!("kubernetes-{port}");
            labels["endpointslice.kubernetes.io/managed-by"] = MANAGED_BY.into();
        }
        json!({
            "metadata": {"name": name, "namespace": "default", "labels": labels},
            "addressType": "IPv4",
            "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
            "endpoints": endpoints,
        })
    };
    by_port.into_iter().enumerate().map(slice).collect()
}

/// Keys of addresses and ports that are allocated to no existing Service: the Service was never
/// written, or releasing them failed.
pub fn orphaned_allocations(snapshot: &Snapshot) -> Vec<String> {
    let services = SERVICE.key_prefix();
    let used: BTreeSet<String> = snapshot
        .range(services.as_bytes(), None)
        .filter_map(|entry| api_json::from_slice::<Value>(&entry.value()).ok())
        .flat_map(|service| service_allocator::keys_of(&service))
        .collect();

    let addresses = IP_ADDRESS.key_prefix();
    [addresses.as_str(), service_allocator::NODE_PORTS]
        .iter()
        .flat_map(|prefix| snapshot.range(prefix.as_bytes(), None))
        .filter(|entry| {
            !entry.key.starts_with(addresses.as_bytes())
                || service_allocator::is_cluster_ip(&entry.value())
        })
        .map(|entry| String::from_utf8_lossy(&entry.key).into_owned())
        .filter(|key| !used.contains(key))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_is_in_a_slice_that_names_its_port() {
        let check = |addresses: &[&str], expected: &[(&str, u16, usize)]| {
            let member = |address: &&str| Member {
                id: 1,
                api_address: (*address).to_owned(),
                voter: true,
                ..Member::default()
            };
            let members: Vec<Member> = addresses.iter().map(member).collect();
            let slices = slices(&members);
            let found: Vec<(&str, u64, usize)> = slices
                .iter()
                .map(|slice| {
                    let port = slice["ports"][0]["port"].as_u64().unwrap();
                    (
                        slice["metadata"]["name"].as_str().unwrap(),
                        port,
                        slice["endpoints"].as_array().unwrap().len(),
                    )
                })
                .collect();
            let expected: Vec<(&str, u64, usize)> =
                expected.iter().map(|(a, b, c)| (*a, u64::from(*b), *c)).collect();
            assert_eq!(found, expected, "{addresses:?}");
        };
        check(&["10.0.0.1:6443", "10.0.0.2:6443", "10.0.0.3:6443"], &[("kubernetes", 6443, 3)]);
        check(
            &["127.0.0.1:6443", "127.0.0.1:6444", "127.0.0.1:6445"],
            &[("kubernetes", 6443, 1), ("kubernetes-6444", 6444, 1), ("kubernetes-6445", 6445, 1)],
        );
        check(&[], &[]);
    }
}
