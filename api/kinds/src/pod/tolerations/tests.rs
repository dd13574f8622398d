//! A table of tolerations against one taint.

use api_json::json;

use super::*;

#[test]
fn a_toleration_matches_by_key_effect_and_operator() {
    let taint = json!({"key": "k", "value": "5", "effect": "NoSchedule"});
    for (toleration, expected) in [
        (json!({"operator": "Exists"}), true),
        (json!({"operator": "Exists", "key": "k", "effect": "NoSchedule"}), true),
        (json!({"operator": "Exists", "key": "other"}), false),
        (json!({"operator": "Exists", "effect": "NoExecute"}), false),
        (json!({"key": "k", "value": "5"}), true),
        (json!({"key": "k"}), false),
        (json!({"operator": "Equal", "key": "k", "value": "5"}), true),
        (json!({"operator": "Equal", "key": "k", "value": "6"}), false),
        (json!({"operator": "Gt", "key": "k", "value": "4"}), true),
        (json!({"operator": "Gt", "key": "k", "value": "5"}), false),
        (json!({"operator": "Lt", "key": "k", "value": "10"}), true),
        (json!({"operator": "Lt", "key": "k", "value": "many"}), false),
        (json!({"operator": "Unknown", "key": "k", "value": "5"}), false),
    ] {
        assert_eq!(
            core::Toleration::of(&toleration).tolerates(core::Taint::of(&taint)),
            expected,
            "{toleration}"
        );
        let of_device = resource::DeviceToleration::of(&toleration);
        assert_eq!(
            of_device.tolerates(resource::DeviceTaint::of(&taint)),
            expected,
            "{toleration}"
        );
    }
}
