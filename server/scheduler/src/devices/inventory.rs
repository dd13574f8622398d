//! The devices that a node can reach, and how far claims have taken them.

use std::collections::{BTreeMap, BTreeSet};

use api_json::{Text, Value};
use api_kinds::path::{entries, has, integer, is_true, items, text};
use api_kinds::quantity::Quantity;

use crate::cache::{Index, Objects, Resource};
use crate::model::{Node, NodeSelector, Taint};

/// A device of a pool.
pub struct Device<'a> {
    pub driver: &'a str,
    pub pool: &'a str,
    pub json: &'a Value,
    /// The device or its slice's spec: whichever says which nodes reach it.
    pub access: &'a Value,
    pub is_reachable: bool,
    /// Its entries in the allocations of claims, but for administrative access.
    pub allocations: Vec<&'a Value>,
    pub taints: Vec<Taint>,
}

impl Device<'_> {
    pub fn is_shareable(&self) -> bool {
        is_true(self.json, "allowMultipleAllocations")
    }

    /// An attribute by its name with domain. The driver's own may be published without.
    pub fn attribute(&self, name: &str) -> Option<&Value> {
        let attributes = &self.json["attributes"];
        attributes.get(name).or_else(|| attributes.get(name.strip_prefix(self.driver)?.strip_prefix('/')?))
    }

    /// What it takes of the counters that it shares with other partitions (KEP-4815).
    pub fn consumption(&self) -> impl Iterator<Item = (Counter<'_>, Quantity)> {
        items(self.json, "consumesCounters").iter().flat_map(|set| counters(self.driver, self.pool, set, "counterSet"))
    }
}

/// Driver, pool, counter set and name.
pub type Counter<'a> = [&'a str; 4];

fn counters<'a>(
    driver: &'a str,
    pool: &'a str,
    set: &'a Value,
    name_field: &'a str,
) -> impl Iterator<Item = (Counter<'a>, Quantity)> {
    entries(set, "counters").map(move |(name, counter)| {
        ([driver, pool, text(set, name_field), name], Quantity::of_json(&counter["value"]).unwrap_or_default())
    })
}

/// All devices of the pools that a node has a part of.
#[derive(Default)]
pub struct Inventory<'a> {
    pub devices: Vec<Device<'a>>,
    pub counters: BTreeMap<Counter<'a>, Quantity>,
    /// Whether a driver is still publishing a pool, which is left out until then.
    pub is_incomplete: bool,
}

impl<'a> Inventory<'a> {
    pub fn of(node: &Node, objects: &'a Objects) -> Self {
        let slices =
            [node.name.clone(), Text::default()].map(|name| objects.by(Resource::ResourceSlice, Index::Node(name)));
        let specs = slices.into_iter().flatten().map(|slice| &slice["spec"]).filter(|spec| reaches(spec, node));
        let pools: BTreeSet<_> = specs.map(|spec| (text(spec, "driver"), text(&spec["pool"], "name"))).collect();
        let mut inventory = Self::default();
        pools.into_iter().for_each(|(driver, pool)| inventory.add_pool(driver, pool, node, objects));
        // Devices that are ready at once go first.
        inventory.devices.sort_by_key(|device| !items(device.json, "bindingConditions").is_empty());
        inventory
    }

    fn add_pool(&mut self, driver: &'a str, pool: &'a str, node: &Node, objects: &'a Objects) {
        let of_pool = |resource| objects.by(resource, Index::Pool(driver.into(), pool.into()));
        let mut specs: Vec<_> = of_pool(Resource::ResourceSlice).map(|slice| &slice["spec"]).collect();
        let newest = specs.iter().map(|spec| integer(&spec["pool"], "generation")).max();
        specs.retain(|spec| Some(integer(&spec["pool"], "generation")) == newest);
        if specs.iter().any(|spec| integer(&spec["pool"], "resourceSliceCount") != specs.len() as i64) {
            self.is_incomplete = true;
            return;
        }
        let mut taken = BTreeMap::<&str, Vec<_>>::new();
        for result in of_pool(Resource::ResourceClaim).flat_map(super::allocation::results) {
            if result["driver"] == driver && result["pool"] == pool && !is_true(result, "adminAccess") {
                taken.entry(text(result, "device")).or_default().push(result);
            }
        }
        for spec in specs {
            self.counters
                .extend(items(spec, "sharedCounters").iter().flat_map(|set| counters(driver, pool, set, "name")));
            self.devices.extend(items(spec, "devices").iter().map(|json| {
                let access = if is_true(spec, "perDeviceNodeSelection") { json } else { spec };
                let allocations = taken.get(text(json, "name")).cloned().unwrap_or_default();
                let taints = taints(driver, pool, json, objects);
                Device { driver, pool, json, access, is_reachable: reaches(access, node), allocations, taints }
            }));
        }
    }
}

fn reaches(access: &Value, node: &Node) -> bool {
    let name = text(access, "nodeName");
    (name.is_empty() || name == node.name) && NodeSelector::of(&access["nodeSelector"]).matches(node)
}

/// The driver's taints and those of DeviceTaintRules (KEP-5055), as far as they bar an allocation.
fn taints(driver: &str, pool: &str, device: &Value, objects: &Objects) -> Vec<Taint> {
    let identity = [("driver", driver), ("pool", pool), ("device", text(device, "name"))];
    let rules = objects.all(Resource::DeviceTaintRule).map(|rule| &rule["spec"]).filter(|rule| {
        let selector = &rule["deviceSelector"];
        selector.is_object() && identity.into_iter().all(|(field, own)| !has(selector, field) || selector[field] == own)
    });
    items(device, "taints")
        .iter()
        .chain(rules.map(|rule| &rule["taint"]))
        .map(Taint::of)
        .filter(Taint::is_hard)
        .collect()
}
