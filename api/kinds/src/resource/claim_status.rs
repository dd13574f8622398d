//! The status of a ResourceClaim: its allocation, its consumers, and what drivers report about its devices.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api_json::Value;

use super::fields::{self, ITEMS_MAX};
use crate::findings::Findings;
use crate::path::{each_mut, has, items, part, text};
use crate::validation::{Field, check, conditions, driver_name};
use crate::{Causes, names, selector};

const CONSUMERS_MAX: usize = 256;
const CONDITIONS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 16;
const INTERFACE_NAME_BYTES_MAX: usize = 256;
const HARDWARE_ADDRESS_BYTES_MAX: usize = 128;

pub(super) fn set_defaults(claim: &mut Value) {
    if let Some(devices) = ["status", "allocation", "devices"].into_iter().try_fold(claim, part) {
        each_mut(devices, "results").for_each(fields::default_tolerations);
    }
}

pub(super) fn validate(new: &Value, old: &Value) -> Causes {
    check(new, "status", |status, findings| {
        validate_consumers(status.get("reservedFor"), new, old, findings);
        validate_reports(status.get("devices"), &status.value["allocation"], findings);
        match (status.find("allocation"), &old["status"]["allocation"]) {
            (None, _) => {}
            (Some(allocation), Value::Null) => validate_allocation(allocation, &new["spec"]["devices"], findings),
            (Some(allocation), before) => findings.immutable(allocation.at, allocation.value, before),
        }
    })
}

fn validate_consumers(consumers: Field<'_>, new: &Value, old: &Value, findings: &mut Findings) {
    consumers.each(CONSUMERS_MAX, findings, &|consumer, findings| {
        for name in ["resource", "name", "uid"] {
            consumer.get(name).require("", findings);
        }
    });
    consumers.unique_by("uid", findings);
    let is_new = |consumer: Field<'_>| !items(&old["status"], "reservedFor").contains(consumer.value);
    if !consumers.is_empty() && !has(&new["status"], "allocation") {
        consumers.forbid("may not be specified when `allocated` is not set", findings);
    } else if has(&new["metadata"], "deletionTimestamp") && consumers.items().any(is_new) {
        let message = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set";
        consumers.forbid(message, findings);
    }
}

fn validate_allocation(allocation: Field<'_>, requested: &Value, findings: &mut Findings) {
    allocation.get("devices.results").each(ITEMS_MAX, findings, &|result, findings| {
        fields::request_reference(result.get("request"), requested, findings);
        driver_name(result.get("driver"), findings);
        fields::pool_name(result.get("pool"), findings);
        result.get("device").name(names::dns1123_label, findings);
        fields::binding_conditions(result, findings);
        fields::tolerations(result.get("tolerations"), findings);
        result.get("shareID").optional_name(uuid, findings);
    });
    // Those of the class, and those of the claim.
    allocation.get("devices.config").each(2 * ITEMS_MAX, findings, &|config, findings| {
        config.get("source").required_one_of(&["FromClaim", "FromClass"], findings);
        fields::request_references(config.get("requests"), requested, findings);
        fields::configuration(config, findings);
    });
    if let Some(nodes) = allocation.find("nodeSelector") {
        selector::validate_node_selector(nodes.value, nodes.at, findings);
    }
}

fn device_id(device: &Value) -> String {
    let parts = ["driver", "pool", "device", "shareID"].map(|name| text(device, name));
    parts.join("/").trim_end_matches('/').to_owned()
}

fn validate_reports(reports: Field<'_>, allocation: &Value, findings: &mut Findings) {
    let allocated: BTreeSet<String> = items(&allocation["devices"], "results").iter().map(device_id).collect();
    let mut seen = BTreeSet::new();
    for report in reports.items() {
        let id = device_id(report.value);
        if !allocated.contains(&id) {
            findings.invalid(report.at, id.as_str(), "must be an allocated device in the claim");
        } else if let Some(id) = seen.replace(id) {
            findings.duplicate(report.at, id.as_str());
        }
        report.get("conditions").each(CONDITIONS_MAX, findings, &conditions::validate_one);
        report.get("conditions").unique_field("type", findings);
        fields::driver_data(report.get("data"), findings);
        let network = report.get("networkData");
        network.get("interfaceName").max_bytes(INTERFACE_NAME_BYTES_MAX, findings);
        network.get("hardwareAddress").max_bytes(HARDWARE_ADDRESS_BYTES_MAX, findings);
        network
            .get("ips")
            .each(ADDRESSES_MAX, findings, &|address, findings| address.name(interface_address, findings));
        network.get("ips").unique(findings);
    }
}

fn uuid(text: &str) -> Vec<String> {
    let is_valid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f' | '-'));
    let message = "uid must be in RFC 4122 normalized form, `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase hexadecimal characters";
    if is_valid { Vec::new() } else { vec![message.to_owned()] }
}

fn interface_address(text: &str) -> Vec<String> {
    match text.split_once('/').map(|(address, bits)| (address.parse(), bits.parse::<u8>())) {
        Some((Ok(IpAddr::V4(_)), Ok(..=32)) | (Ok(IpAddr::V6(_)), Ok(..=128))) => Vec::new(),
        _ => vec!["must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)".to_owned()],
    }
}
