//! flowcontrol.apiserver.k8s.io/v1: the configuration of priority and fairness.

pub mod flow_schema;
pub mod priority_level;

use api_types::flowcontrol::{FlowSchema, FlowSchemaCondition, FlowSchemaStatus};

use crate::validation::findings_at;
use crate::{Kind, Scope, Strategy, strategy};

const BASE: Kind =
    Kind { group: "flowcontrol.apiserver.k8s.io", scope: Scope::Cluster, ..Kind::BASE };

const STRATEGY: Strategy = Strategy {
    prepare_status: strategy::take_status_alone,
    validate_status: |new, _| {
        // A priority level has the status of a flow schema.
        findings_at(new, FlowSchema::STATUS, |status, findings| {
            let conditions = status.field(FlowSchemaStatus::CONDITIONS);
            conditions.unique_field(FlowSchemaCondition::TYPE, findings);
            for condition in conditions.items() {
                condition.field(FlowSchemaCondition::TYPE).require("", findings);
            }
        })
    },
    ..Strategy::SPEC_AND_STATUS
};
