//! Type-checks each generation of a ValidatingAdmissionPolicy, and puts the warnings into its status.

use api_json::json;
use api_kinds::admission_registration::validating_policy::VALIDATING_ADMISSION_POLICY;
use api_kinds::path::integer;
use panic_boundary::{Part, contain};

use super::pass::{Controller, Pass, Reconciled};
use crate::admission::expression_warnings;

pub(super) const CONTROLLER: Controller = Controller {
    name: "validatingadmissionpolicy-status",
    prefixes: &["/registry/admissionregistration.k8s.io/validatingadmissionpolicies/"],
    reconcile: |pass| Box::pin(reconcile(pass)),
};

async fn reconcile(pass: Pass<'_>) -> Reconciled {
    let mut result = Ok(());
    for policy in pass.all(&VALIDATING_ADMISSION_POLICY) {
        let generation = integer(&policy["metadata"], "generation");
        if integer(&policy["status"], "observedGeneration") < generation {
            // The status records the generation, so a policy that panics is not checked again until it changes.
            let warnings = contain(Part::Controller, || json!(expression_warnings(&pass.snapshot, &policy)))
                .unwrap_or_else(|panic| json!([{"fieldRef": "spec", "warning": format!("not checked: {panic}")}]));
            let status = json!({"observedGeneration": generation, "typeChecking": {"expressionWarnings": warnings}});
            result = result.and(pass.set_status(&VALIDATING_ADMISSION_POLICY, &policy, status).await);
        }
    }
    result.map(|()| None)
}
