//! Lists of resources, and those of a whole pod.

use std::collections::BTreeMap;

use api_json::{Text, Value};
use api_kinds::path::items;
use api_kinds::quantity::Quantity;

/// Amounts by the name of their resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources(BTreeMap<Text, Quantity>);

impl Resources {
    /// Reads a `ResourceList`.
    pub fn of(list: &Value) -> Self {
        let amounts = list.as_object().into_iter().flatten();
        amounts.filter_map(|(name, amount)| Some((name.clone(), Quantity::of_json(amount)?))).collect()
    }

    /// Writes a `ResourceList`.
    pub fn to_json(&self) -> Value {
        self.iter().map(|(name, amount)| (name, amount.to_string())).collect()
    }

    /// The amount of a resource.
    pub fn get(&self, name: &str) -> Option<Quantity> {
        self.0.get(name).copied()
    }

    /// All amounts, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Quantity)> {
        self.0.iter().map(|(name, amount)| (name.as_str(), *amount))
    }

    /// Whether it names no resource.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets the amount of a resource.
    pub fn set(&mut self, name: impl Into<Text>, amount: Quantity) {
        self.0.insert(name.into(), amount);
    }

    /// Adds the amounts of another list.
    pub fn add(&mut self, other: &Self) {
        self.combine(other, Quantity::plus);
    }

    /// Takes the amounts of another list where they are larger.
    pub(crate) fn raise_to(&mut self, other: &Self) {
        self.combine(other, Quantity::max);
    }

    fn combine(&mut self, other: &Self, combined: fn(Quantity, Quantity) -> Quantity) {
        for (name, amount) in &other.0 {
            self.0.entry(name.clone()).and_modify(|own| *own = combined(*own, *amount)).or_insert(*amount);
        }
    }

    /// The `requests` or the `limits` that the spec of a pod asks for, without its overhead.
    pub(crate) fn of_pod(pod: &Value, list: &str) -> Self {
        Self::peak_of_pod(pod, list, |container| Self::of(&container["resources"][list]))
    }

    /// The most that the containers of a pod need at one time: an init container runs beside the sidecars before it, the
    /// others beside all sidecars. Amounts for the whole pod take precedence.
    pub(crate) fn peak_of_pod(pod: &Value, list: &str, of_container: impl Fn(&Value) -> Self) -> Self {
        let (mut running, mut peak) = (Self::default(), Self::default());
        for container in items(&pod["spec"], "initContainers") {
            let mut needed = of_container(container);
            needed.add(&running);
            peak.raise_to(&needed);
            if container["restartPolicy"] == "Always" {
                running = needed;
            }
        }
        items(&pod["spec"], "containers").iter().for_each(|container| running.add(&of_container(container)));
        peak.raise_to(&running);
        peak.0.extend(Self::of(&pod["spec"]["resources"][list]).0);
        peak
    }
}

impl<N: Into<Text>> FromIterator<(N, Quantity)> for Resources {
    fn from_iter<I: IntoIterator<Item = (N, Quantity)>>(amounts: I) -> Self {
        Self(amounts.into_iter().map(|(name, amount)| (name.into(), amount)).collect())
    }
}

/// The StorageClass of a PersistentVolumeClaim. An empty name asks for none; `None` leaves the choice to the cluster.
pub(crate) fn storage_class(claim: &Value) -> Option<&str> {
    let legacy = &claim["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"];
    legacy.as_str().or_else(|| claim["spec"]["storageClassName"].as_str())
}
