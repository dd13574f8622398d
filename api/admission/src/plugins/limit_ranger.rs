//! LimitRanger: the defaults and bounds that the LimitRanges of a namespace set for pods, containers and claims.

use api_json::Value;
use api_kinds::core::limit_range::LIMIT_RANGE;
use api_kinds::path::{count, each_mut, entries, has, items, text};
use api_kinds::pod::POD;
use api_kinds::quantity::Quantity;

use crate::resources::Resources;
use crate::review::{Plugin, Refusal, Review};

pub(super) const PLUGIN: Plugin = Plugin { mutate, validate, ..Plugin::new("LimitRanger", &["Pod", CLAIM]) };

const CLAIM: &str = "PersistentVolumeClaim";
/// The lists of containers that have resources, and how the annotation calls their members.
const LISTS: [(&str, &str); 2] = [("containers", "container"), ("initContainers", "init container")];

/// The ranges that bind a request.
fn ranges(review: &Review<'_>) -> Vec<Value> {
    let resizes = review.updates(if review.kind.is(&POD) { "resize" } else { "" });
    let is_bound = review.creates() || (resizes && !has(&review.old["metadata"], "deletionTimestamp"));
    if is_bound { review.list(&LIMIT_RANGE) } else { Vec::new() }
}

fn mutate(review: &mut Review<'_>, object: &mut Value) -> Result<(), Refusal> {
    if review.kind.is(&POD) {
        let ranges = ranges(review);
        check_size(&ranges, object)?;
        let limits = ranges.iter().flat_map(|range| items(&range["spec"], "limits"));
        limits.filter(|limit| limit["type"] == "Container").for_each(|limit| set_defaults(limit, object));
    }
    Ok(())
}

/// Refuses a pod for which each amount of the ranges, set or checked in each container, would be too much work.
fn check_size(ranges: &[Value], pod: &Value) -> Result<(), Refusal> {
    /// A hundred containers under a thousand amounts; a real pod has some tens.
    const PRODUCT_MAX: usize = 100_000;
    let limits = ranges.iter().flat_map(|range| items(&range["spec"], "limits"));
    let amounts = |limit: &Value| {
        ["default", "defaultRequest", "min", "max", "maxLimitRequestRatio"].map(|list| count(limit, list))
    };
    let amounts: usize = limits.map(|limit| 1 + amounts(limit).iter().sum::<usize>()).sum();
    let containers: usize = LISTS.iter().map(|(list, _)| count(&pod["spec"], list)).sum();
    if amounts.saturating_mul(containers) > PRODUCT_MAX {
        let why = format!("{containers} containers times {amounts} amounts of LimitRanges are more than {PRODUCT_MAX}");
        return Err(Refusal::Forbidden(why));
    }
    Ok(())
}

fn set_defaults(limit: &Value, pod: &mut Value) {
    let mut notes = Vec::new();
    for (list, noun) in LISTS {
        for container in each_mut(&mut pod["spec"], list) {
            for (defaults, field, word) in [("defaultRequest", "requests", "request"), ("default", "limits", "limit")] {
                let names = entries(limit, defaults).map(|(name, _)| name);
                let mut missing: Vec<&str> = names.filter(|name| !has(&container["resources"][field], name)).collect();
                missing.sort_unstable();
                missing.iter().for_each(|name| container["resources"][field][name] = limit[defaults][name].clone());
                if !missing.is_empty() {
                    notes.push(format!("{} {word} for {noun} {}", missing.join(", "), text(container, "name")));
                }
            }
        }
    }
    if !notes.is_empty() {
        let note = format!("LimitRanger plugin set: {}", notes.join("; "));
        pod["metadata"]["annotations"]["kubernetes.io/limit-ranger"] = note.into();
    }
}

fn validate(review: &mut Review<'_>, object: &Value) -> Result<(), Refusal> {
    for range in ranges(review) {
        let mut faults = Vec::new();
        for limit in items(&range["spec"], "limits") {
            for consumer in consumers(review.kind.kind, object, text(limit, "type")) {
                consumer.check(limit, &mut faults);
            }
        }
        match &faults[..] {
            [] => {}
            [fault] => return Err(Refusal::Forbidden(fault.clone())),
            _ => return Err(Refusal::Forbidden(format!("[{}]", faults.join(", ")))),
        }
    }
    Ok(())
}

/// Faults that a refusal names: more than anybody reads.
const FAULTS_MAX: usize = 100;

/// A pod, a container or a claim.
struct Consumer<'a> {
    /// The `type` of the limits for it.
    noun: &'a str,
    requests: Resources,
    limits: Resources,
}

fn consumers<'a>(kind: &str, object: &Value, noun: &'a str) -> Vec<Consumer<'a>> {
    let consumer =
        |list: &dyn Fn(&str) -> Resources| Consumer { noun, requests: list("requests"), limits: list("limits") };
    let of = |holder: &Value| consumer(&|list| Resources::of(&holder["resources"][list]));
    match (kind, noun) {
        ("Pod", "Pod") => vec![consumer(&|list| Resources::of_pod(object, list))],
        ("Pod", "Container") => LISTS.iter().flat_map(|(list, _)| items(&object["spec"], list)).map(of).collect(),
        (CLAIM, CLAIM) => vec![Consumer { limits: Resources::default(), ..of(&object["spec"]) }],
        _ => Vec::new(),
    }
}

impl Consumer<'_> {
    fn check(&self, limit: &Value, faults: &mut Vec<String>) {
        let [min, max, ratios] = ["min", "max", "maxLimitRequestRatio"].map(|list| Resources::of(&limit[list]));
        let found = min.iter().filter_map(|(name, min)| self.below(name, min));
        let found = found.chain(max.iter().filter_map(|(name, max)| self.above(name, max)));
        for fault in found.chain(ratios.iter().filter_map(|(name, max)| self.beyond_ratio(name, max))) {
            if faults.len() < FAULTS_MAX && !faults.contains(&fault) {
                faults.push(fault);
            }
        }
    }

    fn below(&self, name: &str, min: Quantity) -> Option<String> {
        let fault = match (self.requests.get(name), self.limits.get(name)) {
            (None, _) => ".  No request is specified".to_owned(),
            (Some(request), _) if request < min => format!(", but request is {request}"),
            (_, Some(limit)) if limit < min => format!(", but limit is {limit}"),
            _ => return None,
        };
        Some(format!("minimum {name} usage per {} is {min}{fault}", self.noun))
    }

    fn above(&self, name: &str, max: Quantity) -> Option<String> {
        let fault = match (self.requests.get(name), self.limits.get(name)) {
            (_, None) if self.noun != CLAIM => ".  No limit is specified".to_owned(),
            (None, None) => ".  No request is specified".to_owned(),
            (_, Some(limit)) if limit > max => format!(", but limit is {limit}"),
            (Some(request), _) if request > max => format!(", but request is {request}"),
            _ => return None,
        };
        Some(format!("maximum {name} usage per {} is {max}{fault}", self.noun))
    }

    fn beyond_ratio(&self, name: &str, max: Quantity) -> Option<String> {
        let milli = |list: &Resources| i128::from(list.get(name).unwrap_or_default().milli());
        let fault = match (milli(&self.requests), milli(&self.limits)) {
            _ if self.noun == CLAIM => return None,
            (0, _) => "no request is specified or request is 0".to_owned(),
            (_, 0) => "no limit is specified or limit is 0".to_owned(),
            (request, limit) if limit * 1000 <= request * i128::from(max.milli()) => return None,
            (request, limit) => format!("provided ratio is {:.6}", limit as f64 / request as f64),
        };
        Some(format!("{name} max limit to request ratio per {} is {max}, but {fault}", self.noun))
    }
}
