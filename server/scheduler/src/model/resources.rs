//! Resource quantities: the requests of a pod, and the allocatable resources of a node.

use std::collections::BTreeMap;

use api_json::{Text, Value};
use api_kinds::path::items;
use api_kinds::quantity::Quantity;

/// Quantities by resource: thousandths of a core, else whole units.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    pub cpu_milli: i64,
    pub memory: i64,
    pub ephemeral: i64,
    pub pods: i64,
    /// Extended resources and huge pages.
    pub extended: BTreeMap<Text, i64>,
}

impl Resources {
    /// What scores assume for a container without requests, as in kube-scheduler: such pods must not pile up on one node.
    pub const NOMINAL: Self =
        Self { cpu_milli: 100, memory: 200 << 20, ephemeral: 0, pods: 0, extended: BTreeMap::new() };

    /// Reads a `ResourceList`.
    pub fn of(list: &Value) -> Self {
        Self::default().overridden_by(list)
    }

    /// The request of a pod: the larger of its containers with sidecars and of the peak during initialisation, or what the
    /// pod states as a whole; plus the overhead (KEP-753, KEP-2837, KEP-688). `unset` stands in where a container asks nothing.
    pub fn requested_by(pod: &Value, unset: &Self) -> Self {
        let spec = &pod["spec"];
        let (mut running, mut peak) = (Self::default(), Self::default());
        for container in items(spec, "initContainers") {
            let mut during = Self::of_container(container, &pod["status"], unset);
            during.add(&running);
            peak.raise(&during);
            if container["restartPolicy"] == "Always" {
                running = during;
            }
        }
        for container in items(spec, "containers") {
            running.add(&Self::of_container(container, &pod["status"], unset));
        }
        running.raise(&peak);
        let mut total = running.overridden_by(&spec["resources"]["requests"]);
        total.add(&Self::of(&spec["overhead"]));
        Self { pods: 1, ..total }
    }

    /// During a resize a container holds the larger of what it asks for and what it has, unless the node has refused (KEP-1287).
    fn of_container(container: &Value, status: &Value, unset: &Self) -> Self {
        let asked = unset.clone().overridden_by(&container["resources"]["requests"]);
        let mut statuses = items(status, "containerStatuses").iter().chain(items(status, "initContainerStatuses"));
        let Some(own) = statuses.find(|own| own["name"] == container["name"]) else { return asked };
        let mut held = Self::of(&own["resources"]["requests"]);
        held.raise(&Self::of(&own["allocatedResources"]));
        if !items(status, "conditions").iter().any(|condition| condition["reason"] == "Infeasible") {
            held.raise(&asked);
        }
        held
    }

    fn overridden_by(mut self, list: &Value) -> Self {
        for (name, amount) in list.as_object().into_iter().flatten() {
            let amount = Quantity::of_json(amount).unwrap_or_default();
            match name.as_str() {
                "cpu" => self.cpu_milli = amount.milli(),
                "memory" => self.memory = amount.value(),
                "ephemeral-storage" => self.ephemeral = amount.value(),
                "pods" => self.pods = amount.value(),
                _ => *self.extended.entry(name.clone()).or_default() = amount.value(),
            }
        }
        self
    }

    pub fn get(&self, name: &str) -> i64 {
        match name {
            "cpu" => self.cpu_milli,
            "memory" => self.memory,
            "ephemeral-storage" => self.ephemeral,
            "pods" => self.pods,
            _ => self.extended.get(name).copied().unwrap_or(0),
        }
    }

    /// The quantities above zero.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i64)> {
        let names = ["pods", "cpu", "memory", "ephemeral-storage"].into_iter();
        let names = names.chain(self.extended.keys().map(Text::as_str));
        names.map(|name| (name, self.get(name))).filter(|(_, amount)| *amount > 0)
    }

    pub fn add(&mut self, other: &Self) {
        self.combine(other, i64::saturating_add);
    }

    fn raise(&mut self, other: &Self) {
        self.combine(other, i64::max);
    }

    fn combine(&mut self, other: &Self, with: impl Fn(i64, i64) -> i64) {
        self.cpu_milli = with(self.cpu_milli, other.cpu_milli);
        self.memory = with(self.memory, other.memory);
        self.ephemeral = with(self.ephemeral, other.ephemeral);
        self.pods = with(self.pods, other.pods);
        for (name, amount) in &other.extended {
            let own = self.extended.entry(name.clone()).or_default();
            *own = with(*own, *amount);
        }
    }
}
