//! flowcontrol.apiserver.k8s.io/v1: the configuration of priority and fairness.

pub mod flow_schema;
pub mod priority_level;

use api_json::Value;

use crate::path::{integer, set};
use crate::validation::check;
use crate::{Kind, Scope, Strategy, strategy};

const BASE: Kind = Kind { group: "flowcontrol.apiserver.k8s.io", scope: Scope::Cluster, ..Kind::BASE };

const STRATEGY: Strategy = Strategy {
    prepare_status: strategy::take_status_alone,
    validate_status: |new, _| {
        check(new, "status.conditions", |conditions, findings| {
            conditions.unique_field("type", findings);
            for condition in conditions.items() {
                condition.get("type").require("", findings);
            }
        })
    },
    ..Strategy::SPEC_AND_STATUS
};

/// Sets a number that is absent or 0.
fn default_number(value: &mut Value, name: &str, number: i64) {
    if integer(value, name) == 0 {
        set(value, name, number.into());
    }
}
