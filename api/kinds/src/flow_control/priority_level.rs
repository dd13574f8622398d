//! PriorityLevelConfiguration: a share of the server's concurrency, and what happens to requests beyond it.

use api_json::{Value, json};

use super::{BASE, STRATEGY, default_number};
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::path::{default, part, text};
use crate::validation::{Field, check};
use crate::{Causes, Cell, Kind, Strategy};

/// Kubernetes' limit.
const QUEUES_MAX: i64 = 10_000_000;
/// A hand of queues is dealt from this many bits of a flow's hash.
const HASH_BITS: f64 = 60.0;

/// PriorityLevelConfiguration.
pub static PRIORITY_LEVEL_CONFIGURATION: Kind = Kind {
    kind: "PriorityLevelConfiguration",
    plural: "prioritylevelconfigurations",
    singular: "prioritylevelconfiguration",
    schema: "io.k8s.api.flowcontrol.v1.PriorityLevelConfiguration",
    subresources: &[status("PriorityLevelConfiguration")],
    strategy: Strategy { default: set_defaults, validate, ..STRATEGY },
    columns: &[
        column("Type"),
        column("NominalConcurrencyShares"),
        column("Queues"),
        column("HandSize"),
        column("QueueLengthLimit"),
        column("Age"),
    ],
    cells,
    ..BASE
};

/// The fixed spec of the level `catch-all`.
pub fn catch_all_spec() -> Value {
    json!({"type": "Limited", "limited": {"nominalConcurrencyShares": 5, "lendablePercent": 0, "limitResponse": {"type": "Reject"}}})
}

fn set_defaults(level: &mut Value) {
    let Some(spec) = part(level, "spec") else { return };
    for (field, shares) in [("exempt", 0), ("limited", 30)] {
        let Some(limits) = part(spec, field) else { continue };
        default(limits, "nominalConcurrencyShares", || shares.into());
        default(limits, "lendablePercent", || 0.into());
        if let Some(queuing) = part(limits, "limitResponse").and_then(|response| part(response, "queuing")) {
            default_number(queuing, "queues", 64);
            default_number(queuing, "handSize", 8);
            default_number(queuing, "queueLengthLimit", 50);
        }
    }
}

fn validate(level: &Value) -> Causes {
    let name = text(&level["metadata"], "name");
    check(level, "spec", |spec, findings| {
        let (kind, exempt, limited) = (spec.get("type"), spec.get("exempt"), spec.get("limited"));
        if (name == "exempt") != (kind.text() == "Exempt") {
            kind.invalid("must be 'Exempt' if and only if `name` is 'exempt'", findings);
        }
        match kind.text() {
            "Exempt" => {
                limited.forbid("must be nil if the type is not Limited", findings);
                validate_shares(exempt, findings);
            }
            "Limited" => {
                exempt.forbid("must be nil if the type is Limited", findings);
                if limited.require("must not be empty when type is Limited", findings) {
                    validate_shares(limited, findings);
                    validate_response(limited.get("limitResponse"), findings);
                }
            }
            _ => kind.required_one_of(&["Exempt", "Limited"], findings),
        }
        if name == "catch-all" && !same(spec.value, &catch_all_spec()) {
            spec.invalid("spec of 'catch-all' must equal the fixed value", findings);
        }
    })
}

fn validate_shares(limits: Field<'_>, findings: &mut Findings) {
    limits.get("nominalConcurrencyShares").within(0.., "must be a non-negative integer", findings);
    limits.get("lendablePercent").within(0..=100, "must be between 0 and 100, inclusive", findings);
    limits.get("borrowingLimitPercent").within(0.., "if specified, must be a non-negative integer", findings);
}

fn validate_response(response: Field<'_>, findings: &mut Findings) {
    let (kind, queuing) = (response.get("type"), response.get("queuing"));
    match kind.text() {
        "Reject" => queuing.forbid("must be nil if limited.limitResponse.type is not Limited", findings),
        "Queue" if queuing.is_set() => validate_queuing(queuing, findings),
        "Queue" => findings.required(queuing.at, "must not be empty if limited.limitResponse.type is Limited"),
        _ => kind.required_one_of(&["Queue", "Reject"], findings),
    }
}

fn validate_queuing(queuing: Field<'_>, findings: &mut Findings) {
    let (queues, hand) = (queuing.get("queues"), queuing.get("handSize"));
    for field in [queuing.get("queueLengthLimit"), queues, hand] {
        field.within(1.., "must be positive", findings);
    }
    queues.within(..=QUEUES_MAX, &format!("must not be greater than {QUEUES_MAX}"), findings);
    let (deck_size, hand_size) = (queues.integer(), hand.integer());
    if hand_size > deck_size {
        hand.invalid(&format!("should not be greater than queues ({deck_size})"), findings);
    } else if (deck_size as f64).log2() * hand_size as f64 > HASH_BITS {
        let message = format!(
            "required entropy bits of deckSize {deck_size} and handSize {hand_size} should not be greater than {HASH_BITS}"
        );
        hand.invalid(&message, findings);
    }
}

fn cells(level: &Value, now_us: i64) -> Vec<Cell> {
    let limited = &level["spec"]["limited"];
    let queuing = &limited["limitResponse"]["queuing"];
    let number = |value: &Value| if value.is_null() { "<none>".into() } else { value.clone() };
    vec![
        text(&level["spec"], "type").into(),
        number(&limited["nominalConcurrencyShares"]),
        number(&queuing["queues"]),
        number(&queuing["handSize"]),
        number(&queuing["queueLengthLimit"]),
        age(level, now_us),
    ]
}
