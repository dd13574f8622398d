//! APIService (apiregistration.k8s.io/v1): which server answers for a version of a group.

use api_json::{Value, json};

use crate::findings::Findings;
use crate::kind::{age, column, set_status, status};
use crate::path::{Path, default, has, is_true, part, text};
use crate::validation::{Field, check, conditions, service_reference};
use crate::{Causes, Cell, Kind, Scope, Strategy, names, strategy};

/// APIService.
pub static API_SERVICE: Kind = Kind {
    group: "apiregistration.k8s.io",
    kind: "APIService",
    plural: "apiservices",
    singular: "apiservice",
    categories: &["api-extensions"],
    scope: Scope::Cluster,
    schema: "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService",
    subresources: &[status("APIService")],
    strategy: Strategy {
        default: |object| {
            if let Some(service) = part(object, "spec").and_then(|spec| part(spec, "service")) {
                default(service, "port", || 443.into());
            }
        },
        prepare_create,
        validate,
        validate_status: |new, _| {
            check(new, "status.conditions", |list, findings| {
                list.items().for_each(|item| item.get("status").required_one_of(conditions::STATUSES, findings));
            })
        },
        unconditional_update: false,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("Service"), column("Available"), column("Age")],
    cells,
    name_rule: names::path_segment,
    ..Kind::BASE
};

fn prepare_create(object: &mut Value) {
    let local = json!({"conditions": [{
        "type": "Available", "status": "True", "lastTransitionTime": object["metadata"]["creationTimestamp"].clone(),
        "reason": "Local", "message": "Local APIServices are always available",
    }]});
    set_status(object, if has(&object["spec"], "service") { json!({}) } else { local });
}

fn validate(object: &Value) -> Causes {
    check(object, "spec", |spec, findings| {
        let (group, version) = (spec.get("group"), spec.get("version"));
        let (name, wanted) = (text(&object["metadata"], "name"), format!("{}.{}", version.text(), group.text()));
        if name != wanted {
            let message = format!("must be `spec.version+\".\"+spec.group`: {wanted:?}");
            findings.invalid(Path::root("metadata.name"), name, &message);
        }
        if version.text() != "v1" {
            group.require("only v1 may have an empty group and it better be legacy kube", findings);
        }
        group.optional_name(names::dns1123_subdomain, findings);
        version.name(names::dns1035_label, findings);
        for (priority, max) in [(spec.get("groupPriorityMinimum"), 20_000), (spec.get("versionPriority"), 1000)] {
            if !(1..=max).contains(&priority.integer()) {
                findings.invalid(priority.at, priority.integer(), &format!("must be positive and less than {max}"));
            }
        }
        validate_backend(spec, findings);
    })
}

fn validate_backend(spec: Field<'_>, findings: &mut Findings) {
    let (bundle, insecure) = (spec.get("caBundle"), spec.get("insecureSkipTLSVerify"));
    let is_insecure = is_true(spec.value, "insecureSkipTLSVerify");
    if let Some(service) = spec.find("service") {
        service_reference(service, findings);
        if is_insecure && !bundle.is_empty() {
            insecure.invalid("may not be true if caBundle is present", findings);
        }
        return;
    }
    if !bundle.is_empty() {
        let size = format!("{} bytes", bundle.text().trim_end_matches('=').len() * 3 / 4);
        findings.invalid(bundle.at, size.as_str(), "local APIServices may not have a caBundle");
    }
    if is_insecure {
        insecure.invalid("local APIServices may not have insecureSkipTLSVerify", findings);
    }
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let service = match &object["spec"]["service"] {
        service if service.is_null() => "Local".to_owned(),
        service => format!("{}/{}", text(service, "namespace"), text(service, "name")),
    };
    let available = match conditions::find(object, "Available").map(|c| (text(c, "status"), text(c, "reason"))) {
        None => "Unknown".to_owned(),
        Some((status @ "True", _) | (status, "")) => status.to_owned(),
        Some((status, reason)) => format!("{status} ({reason})"),
    };
    vec![service.into(), available.into(), age(object, now_us)]
}
