//! MutatingWebhookConfiguration and ValidatingWebhookConfiguration.

use std::collections::BTreeSet;

use api_json::Value;

use super::{BASE, FAILURE_POLICIES, REINVOCATION_POLICIES, STRATEGY, client_config, matching};
use crate::findings::Findings;
use crate::kind::{age, column, integer};
use crate::path::{count, default, each_mut, part};
use crate::strategy::bump_generation_by;
use crate::validation::{Field, check};
use crate::{Kind, Strategy, names};

const CONFIGURATION: Kind = Kind {
    strategy: Strategy {
        default: set_defaults,
        prepare_update: |new, old| bump_generation_by("webhooks", new, old),
        validate: |configuration| check(configuration, "webhooks", validate),
        ..STRATEGY
    },
    columns: &[integer("Webhooks"), column("Age")],
    cells: |configuration, now_us| vec![count(configuration, "webhooks").into(), age(configuration, now_us)],
    ..BASE
};

/// MutatingWebhookConfiguration.
pub static MUTATING_WEBHOOK_CONFIGURATION: Kind = Kind {
    kind: "MutatingWebhookConfiguration",
    plural: "mutatingwebhookconfigurations",
    singular: "mutatingwebhookconfiguration",
    schema: "io.k8s.api.admissionregistration.v1.MutatingWebhookConfiguration",
    strategy: Strategy {
        default: |configuration| {
            set_defaults(configuration);
            each_mut(configuration, "webhooks").for_each(|hook| default(hook, "reinvocationPolicy", || "Never".into()));
        },
        ..CONFIGURATION.strategy
    },
    ..CONFIGURATION
};

/// ValidatingWebhookConfiguration.
pub static VALIDATING_WEBHOOK_CONFIGURATION: Kind = Kind {
    kind: "ValidatingWebhookConfiguration",
    plural: "validatingwebhookconfigurations",
    singular: "validatingwebhookconfiguration",
    schema: "io.k8s.api.admissionregistration.v1.ValidatingWebhookConfiguration",
    ..CONFIGURATION
};

fn set_defaults(configuration: &mut Value) {
    for hook in each_mut(configuration, "webhooks") {
        default(hook, "failurePolicy", || "Fail".into());
        matching::default(hook);
        default(hook, "timeoutSeconds", || 10.into());
        part(hook, "clientConfig").into_iter().for_each(client_config::default);
    }
}

fn validate(hooks: Field<'_>, findings: &mut Findings) {
    for hook in hooks.items() {
        hook.get("name").required_name(fully_qualified, findings);
        matching::validate(hook, findings);
        hook.get("failurePolicy").one_of(FAILURE_POLICIES, findings);
        hook.get("sideEffects").require("must specify one of None, NoneOnDryRun", findings);
        hook.get("sideEffects").one_of(&["None", "NoneOnDryRun"], findings);
        hook.get("timeoutSeconds").within(1..=30, "the timeout value must be between 1 and 30 seconds", findings);
        hook.get("reinvocationPolicy").one_of(REINVOCATION_POLICIES, findings);
        client_config::validate(&hook.value["clientConfig"], hook.at.field("clientConfig"), findings);
        matching::validate_conditions(hook.get("matchConditions"), findings);
        validate_review_versions(hook.get("admissionReviewVersions"), findings);
    }
    hooks.unique_field("name", findings);
}

fn fully_qualified(name: &str) -> Vec<String> {
    let mut messages = names::dns1123_subdomain(name);
    if messages.is_empty() && name.split('.').count() < 3 {
        messages.push("should be a domain with at least three segments separated by dots".to_owned());
    }
    messages
}

fn validate_review_versions(versions: Field<'_>, findings: &mut Findings) {
    if !versions.require("must specify one of v1, v1beta1", findings) {
        return;
    }
    let mut seen = BTreeSet::new();
    for version in versions.items() {
        if seen.insert(version.text()) {
            version.name(names::dns1035_label, findings);
        } else {
            version.invalid("duplicate version", findings);
        }
    }
    if !versions.contains("v1") && !versions.contains("v1beta1") {
        versions.invalid("must include at least one of v1, v1beta1", findings);
    }
}
