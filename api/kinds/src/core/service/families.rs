//! The IP families of a Service. They are no defaults: as its addresses, they depend on the cluster, and no field manager owns them.

use api_json::{Value, json};

use super::exposure::{is_headless, kind};
use super::validate::SPEC;
use crate::Causes;
use crate::findings::Findings;
use crate::networking::cidr::{Family, parse_all};
use crate::path::{default, entries, items, part, set, text};

/// The lists with an item for each family, and what errors call an item.
const LISTS: [(&str, &str, &str); 2] =
    [("clusterIPs", "cluster IP", "cluster IPs"), ("ipFamilies", "IP family", "IP families")];

/// Whether somebody else chooses the endpoints of a headless Service: then it may have any family.
fn is_unrestricted(service: &Value) -> bool {
    is_headless(service) && entries(&service["spec"], "selector").next().is_none()
}

/// Fills in what follows from the Service itself, and from its old form.
pub(super) fn prepare(service: &mut Value, old: Option<&Value>) {
    if kind(service) == "ExternalName" {
        return;
    }
    let old = &old.unwrap_or_default()["spec"];
    let policy = if is_unrestricted(service) { "RequireDualStack" } else { "SingleStack" };
    let Some(spec) = part(service, "spec") else { return };
    default(spec, "ipFamilyPolicy", || old["ipFamilyPolicy"].as_str().unwrap_or(policy).into());
    if !text(spec, "clusterIP").is_empty() && items(spec, "clusterIPs").is_empty() {
        let is_kept = old["clusterIPs"][0] == spec["clusterIP"];
        let addresses = if is_kept { old["clusterIPs"].clone() } else { json!([spec["clusterIP"]]) };
        set(spec, "clusterIPs", addresses);
    }
    if items(spec, "ipFamilies").is_empty() && old["ipFamilies"].is_array() {
        set(spec, "ipFamilies", old["ipFamilies"].clone());
    }
    for (list, ..) in LISTS {
        if spec["ipFamilyPolicy"] == "SingleStack" && items(spec, list).len() > 1 && spec[list] == old[list] {
            set(spec, list, json!([old[list][0]]));
        }
    }
}

/// Completes `ipFamilies` of a valid Service from the cluster's families, the primary one first. Returns why that cannot be done.
pub fn assign_families(service: &mut Value, old: Option<&Value>, configured: &[Family]) -> Causes {
    if kind(service) == "ExternalName" {
        return Causes::new();
    }
    let mut available: Vec<_> = configured.iter().map(|family| family.name()).collect();
    if is_unrestricted(service) && available.len() == 1 {
        available.push(if available[0] == "IPv4" { "IPv6" } else { "IPv4" });
    }
    let (spec, old, mut findings) = (&service["spec"], &old.unwrap_or_default()["spec"], Findings::default());
    check_policy(spec, old, available.len(), &mut findings);
    let mut families = requested(spec, &available, &mut findings);
    let is_unchanged = ["ipFamilyPolicy", "ipFamilies", "clusterIPs"].iter().all(|field| spec[*field] == old[*field]);
    if is_unchanged {
        // A Service gets no second address merely because the cluster has got a second family.
        return Causes::new();
    }
    let count = if spec["ipFamilyPolicy"] == "SingleStack" { 1 } else { available.len() };
    available.retain(|family| !families.contains(family));
    families.extend(available);
    families.truncate(count);
    service["spec"]["ipFamilies"] = json!(families);
    findings.done()
}

fn check_policy(spec: &Value, old: &Value, available: usize, findings: &mut Findings) {
    let (policy, at) = (text(spec, "ipFamilyPolicy"), SPEC.field("ipFamilyPolicy"));
    for (list, one, several) in LISTS {
        let message = match (policy == "SingleStack", items(old, list).len(), items(spec, list).len()) {
            (true, _, 2) => {
                format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {several} are specified")
            }
            (false, 2, 1) => format!("must be 'SingleStack' to release the secondary {one}"),
            _ => continue,
        };
        findings.invalid(at, policy, &message);
    }
    if policy == "RequireDualStack" && available < 2 {
        findings.invalid(at, policy, "this cluster is not configured for dual-stack services");
    }
}

/// The families that a Service names, and those of the addresses that it names.
fn requested<'a>(spec: &'a Value, available: &[&str], findings: &mut Findings) -> Vec<&'a str> {
    let mut families: Vec<_> = items(spec, "ipFamilies").iter().filter_map(Value::as_str).collect();
    for (index, family) in families.iter().enumerate().filter(|(_, family)| !available.contains(family)) {
        findings.invalid(SPEC.field("ipFamilies").index(index), *family, "not configured on this cluster");
    }
    let (at, addresses) = (SPEC.field("clusterIPs"), &spec["clusterIPs"]);
    for (index, address) in parse_all(spec, "clusterIPs").into_iter().enumerate().skip(families.len()) {
        let family = Family::of(address).name();
        if !available.contains(&family) {
            findings.invalid(at.index(index), addresses, &format!("{family} is not configured on this cluster"));
        } else if families.contains(&family) {
            findings.invalid(at, addresses, "may specify no more than one IP for each IP family");
        }
        families.push(family);
    }
    families
}
