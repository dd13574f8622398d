//! The invariants of the crate over random schemas and objects, from a fixed seed.

use api_json::{Value, json};
use api_schema::apply::{Writer, apply, typed};
use api_schema::{FieldValidation, Schema, check, protobuf};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::{schema_findings, with_field};
use crate::CustomSchema;

const NAMES: &[&str] = &["a", "b", "c"];

const KEYWORDS: &[&str] = &[
    "type",
    "properties",
    "items",
    "additionalProperties",
    "default",
    "enum",
    "required",
    "oneOf",
    "not",
    "nullable",
    "pattern",
    "multipleOf",
    "maxItems",
    "metadata",
    "rule",
    "x-kubernetes-validations",
    "x-kubernetes-list-type",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-embedded-resource",
];

/// Any JSON with fields of these names.
fn any_value(names: &'static [&'static str]) -> BoxedStrategy<Value> {
    let scalars = json!([null, true, 0, -1, 2.5, "", "a", "object", "array", "map", "self"]);
    let nested = move |inner: BoxedStrategy<Value>| prop_oneof![1 => vec(inner.clone(), 0..3).prop_map(Value::from), 3 => btree_map(select(names), inner, 0..4).prop_map(|map| json!(map))];
    select(scalars.as_array().unwrap().clone()).prop_recursive(4, 64, 3, nested).boxed()
}

/// A structural schema, and a value that meets it.
fn schema_and_value() -> BoxedStrategy<(Value, Value)> {
    let leaves = select(vec![
        (json!({"type": "string", "default": "a", "pattern": "^a"}), json!("ab")),
        (json!({"type": "integer", "x-kubernetes-validations": [{"rule": "self > 0"}]}), json!(1)),
        (json!({"type": "boolean", "nullable": true}), json!(null)),
        (json!({"x-kubernetes-int-or-string": true}), json!("1%")),
        (json!({"x-kubernetes-preserve-unknown-fields": true}), json!({"a": {"b": [1]}})),
    ]);
    let nested = |inner: BoxedStrategy<(Value, Value)>| {
        prop_oneof![
            inner.clone().prop_map(|(schema, value)| (
                json!({"type": "array", "maxItems": 2, "items": schema}),
                json!([value])
            )),
            inner.clone().prop_map(|(schema, value)| (
                json!({"type": "object", "additionalProperties": schema}),
                json!({"a": value})
            )),
            btree_map(select(NAMES), inner, 1..3).prop_map(|fields| {
                let properties: Value =
                    fields.iter().map(|(name, (schema, _))| (*name, schema.clone())).collect();
                (
                    json!({"type": "object", "properties": properties}),
                    fields.into_iter().map(|(name, (_, value))| (name, value)).collect(),
                )
            }),
        ]
    };
    leaves
        .prop_recursive(4, 32, 2, nested)
        .prop_map(|(schema, value)| {
            (with_field(&schema), json!({"metadata": {"name": "a"}, "f": value}))
        })
        .boxed()
}

fn coerced(schema: &CustomSchema, mut object: Value) -> Value {
    let _ = schema.prune(&mut object);
    schema.default(&mut object);
    object
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_valid_object_passes_unchanged((source, object) in schema_and_value()) {
        prop_assert_eq!(schema_findings(&source), [""; 0]);
        let schema = CustomSchema::compile(&source);
        prop_assert_eq!(schema.validate(&object, None, &mut Vec::new()), []);
        prop_assert_eq!(coerced(&schema, object.clone()), object);
    }

    #[test]
    fn coercing_twice_is_coercing_once((source, _) in schema_and_value(), value in any_value(NAMES)) {
        let schema = CustomSchema::compile(&source);
        let once = coerced(&schema, json!({"f": value}));
        prop_assert_eq!(coerced(&schema, once.clone()), once);
    }

    #[test]
    fn an_apply_removes_what_it_names_no_more((source, object) in schema_and_value()) {
        let schema = CustomSchema::compile(&source);
        let writer = Writer { manager: "m", api_version: "example.com/v1", subresource: "", now_us: 0, reset: &[] };
        let applied = |live, config| apply(schema.types(), live, &typed(schema.types(), config).unwrap(), &writer, false);
        let (once, bare) = (applied(None, &object).unwrap(), json!({"metadata": {"name": "a"}}));
        prop_assert_eq!(&applied(Some(&once), &object).unwrap(), &once);
        prop_assert_eq!(&applied(Some(&once), &bare).unwrap(), &bare);
    }

    #[test]
    fn a_schema_comes_back_from_protobuf((source, _) in schema_and_value()) {
        let kind = &api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION;
        let spec = json!({"versions": [{"schema": {"openAPIV3Schema": source}}]});
        let crd = json!({"apiVersion": kind.api_version(), "kind": kind.kind, "spec": spec});
        let mut back = protobuf::read(&protobuf::encode(&crd).unwrap(), None).unwrap();
        check(Schema::of(kind).unwrap(), &mut back, &[], FieldValidation::Strict).unwrap();
        prop_assert_eq!(&back["spec"]["versions"][0]["schema"]["openAPIV3Schema"], &source);
    }

    #[test]
    fn any_json_is_judged_as_a_schema(source in any_value(KEYWORDS), value in any_value(KEYWORDS)) {
        let source = with_field(&source);
        prop_assert!(schema_findings(&source).iter().all(|finding| finding.starts_with("spec.validation")));
        let schema = CustomSchema::compile(&source);
        let causes = schema.validate(&coerced(&schema, json!({"f": value})), None, &mut Vec::new());
        prop_assert!(causes.iter().all(|cause| !cause.field.is_empty()));
    }
}
