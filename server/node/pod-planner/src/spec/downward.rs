//! The downward API: fields and resources of a pod, as its containers read them.

use api_json::Value;
use api_kinds::path::{entries, text};
use api_kinds::quantity::Quantity;

use super::containers;

/// What the downward API shows.
#[derive(Clone, Copy, Debug)]
pub struct Downward<'a> {
    /// The pod.
    pub pod: &'a Value,
    /// Its addresses.
    pub pod_ips: &'a [String],
    /// The node's address.
    pub host_ip: &'a str,
    /// The node's allocatable resources, which stand for limits that are not set.
    pub allocatable: &'a Value,
}

impl Downward<'_> {
    /// The value of the `fieldRef` or `resourceFieldRef` in `source`. `container` is the one that asks.
    pub fn value(&self, source: &Value, container: &str) -> String {
        match source["fieldRef"]["fieldPath"].as_str() {
            Some(path) => self.field(path),
            None => self.resource(&source["resourceFieldRef"], container).unwrap_or(0).to_string(),
        }
    }

    fn field(&self, path: &str) -> String {
        let (part, field) = path.split_once('.').unwrap_or_default();
        if let Some((map, key)) = field.strip_suffix("']").and_then(|field| field.split_once("['")) {
            return text(&self.pod[part][map], key).to_owned();
        }
        match field {
            "hostIP" | "hostIPs" => self.host_ip.to_owned(),
            "podIP" => self.pod_ips.first().cloned().unwrap_or_default(),
            "podIPs" => self.pod_ips.join(","),
            "labels" | "annotations" => {
                let mut pairs: Vec<_> = entries(&self.pod[part], field).collect();
                pairs.sort_by_key(|(key, _)| *key);
                pairs.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join("\n")
            }
            _ => text(&self.pod[part], field).to_owned(),
        }
    }

    fn resource(&self, selector: &Value, asking: &str) -> Option<u64> {
        let name = selector["containerName"].as_str().filter(|name| !name.is_empty()).unwrap_or(asking);
        let (list, resource) = text(selector, "resource").split_once('.')?;
        let amount = |value: &Value| {
            let quantity = Quantity::of_json(value)?;
            u64::try_from(if resource == "cpu" { quantity.milli() } else { quantity.value() }).ok().filter(|n| *n > 0)
        };
        let mut found = amount(&containers::named(self.pod, name)?.spec["resources"][list][resource]);
        if list == "limits" {
            let of_pod = amount(&self.pod["spec"]["resources"][list][resource]);
            found = found.or(of_pod).or(amount(&self.allocatable[resource]));
        }
        Some(found?.div_ceil(amount(&selector["divisor"]).or(amount(&"1".into()))?))
    }
}
