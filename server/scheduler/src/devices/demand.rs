//! The requests of a ResourceClaim, with their device classes and compiled selectors.

use api_json::Value;
use api_kinds::path::{is_true, items, text};

use crate::cache::{Objects, Resource};
use crate::model::{Toleration, strings};

/// An unallocated claim.
#[derive(Clone)]
pub struct Demand {
    pub claim: Value,
    /// For each request its alternatives, the preferred first (KEP-4816).
    pub requests: Vec<Vec<Alternative>>,
}

/// One way to satisfy a request.
#[derive(Clone)]
pub struct Alternative {
    /// `request` or `request/subrequest`
    pub name: String,
    /// 0 for the preferred one.
    pub rank: usize,
    pub json: Value,
    pub class: Value,
    pub selectors: Vec<api_cel::DeviceSelector>,
    pub tolerations: Vec<Toleration>,
}

impl Demand {
    pub fn of(claim: &Value, objects: &Objects) -> Result<Self, String> {
        let alternatives = |request: &Value| {
            let name = text(request, "name");
            let exact = request.get("exactly").map(|json| (name.to_owned(), json));
            let listed =
                items(request, "firstAvailable").iter().map(|json| (format!("{name}/{}", text(json, "name")), json));
            listed
                .chain(exact)
                .enumerate()
                .map(|(rank, (name, json))| Alternative::new(name, rank, json, objects))
                .collect()
        };
        let requests =
            items(&claim["spec"]["devices"], "requests").iter().map(alternatives).collect::<Result<_, _>>()?;
        Ok(Self { claim: claim.clone(), requests })
    }
}

impl Alternative {
    fn new(name: String, rank: usize, json: &Value, objects: &Objects) -> Result<Self, String> {
        let class_name = text(json, "deviceClassName");
        let Some(class) = objects.get(Resource::DeviceClass, class_name) else {
            return Err(format!("request {name}: device class {class_name} does not exist"));
        };
        let selectors = items(&class["spec"], "selectors").iter().chain(items(json, "selectors"));
        let selectors =
            selectors.map(|selector| api_cel::DeviceSelector::compile(text(&selector["cel"], "expression")));
        let selectors = selectors.collect::<Result<_, _>>().map_err(|error| format!("request {name}: {error}"))?;
        let tolerations = items(json, "tolerations").iter().map(Toleration::of).collect();
        Ok(Self { name, rank, json: json.clone(), class: class.clone(), selectors, tolerations })
    }

    /// Whether a constraint or a configuration of its claim applies to it.
    pub fn is_named_by(&self, entry: &Value) -> bool {
        let parent = self.name.split('/').next();
        items(entry, "requests").is_empty()
            || strings(entry, "requests").any(|name| name == self.name || Some(name) == parent)
    }

    pub fn is_administrative(&self) -> bool {
        is_true(&self.json, "adminAccess")
    }
}
