//! What schemas do to values, and what is said about schemas.

use api_json::{Value, json};

use super::{schema_findings, with_field};
use crate::CustomSchema;

fn yaml(text: &str) -> Value {
    api_schema::parse::yaml(format!("f: {text}").as_bytes()).unwrap().value
}

fn compiled(schema: &str) -> CustomSchema {
    let schema = with_field(&yaml(schema)["f"]);
    assert_eq!(schema_findings(&schema), [""; 0], "{schema}");
    CustomSchema::compile(&schema)
}

fn findings(schema: &str, new: &str, old: Option<&str>) -> String {
    let causes = compiled(schema).validate(&yaml(new), old.map(yaml).as_ref(), &mut Vec::new());
    causes.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn values_are_refused_in_kubernetes_words() {
    for (schema, value, expected) in [
        ("{type: integer}", "a", r#"f: Invalid value: "string": f in body must be of type integer: "string""#),
        ("{type: integer, maximum: 3}", "4", "f: Invalid value: 4: f in body should be less than or equal to 3"),
        ("{type: string, pattern: ^a}", "b", r#"f: Invalid value: "b": f in body should match '^a'"#),
        ("{type: string, maxLength: 2}", "abc", "f: Too long: may not be more than 2 bytes"),
        ("{type: string, enum: [a]}", "b", r#"f: Unsupported value: "b": supported values: "a""#),
        ("{type: string, nullable: true}", "null", ""),
        ("{x-kubernetes-int-or-string: true}", "50%", ""),
        ("{type: object, required: [a]}", "{}", "f.a: Required value"),
        (
            "{type: array, items: {type: string}, x-kubernetes-list-type: set}",
            "[a, a]",
            r#"f[1]: Duplicate value: "a""#,
        ),
        (
            "{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}",
            "{kind: Pod}",
            "f.apiVersion: Required value",
        ),
        (
            "{type: integer, x-kubernetes-validations: [{rule: self > 1}]}",
            "1",
            "f: Invalid value: 1: failed rule: self > 1",
        ),
        (
            r#"{type: string, maxLength: 9, x-kubernetes-validations: [{rule: "false", messageExpression: "'not ' + self", reason: FieldValueForbidden}]}"#,
            "a",
            "f: Forbidden: not a",
        ),
    ] {
        assert_eq!(findings(schema, value, None), expected, "{schema}");
    }
}

#[test]
fn updates_are_judged_by_what_they_change() {
    let rising = "{type: integer, x-kubernetes-validations: [{rule: self > oldSelf, message: must rise}]}";
    let first =
        "{type: integer, x-kubernetes-validations: [{rule: oldSelf.hasValue() || self == 0, optionalOldSelf: true}]}";
    let small = "{type: object, additionalProperties: {type: integer, maximum: 3}}";
    let keyed = "{type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: integer, maximum: 3}}}}";
    for (schema, old, new, is_valid) in [
        (rising, None, "1", true),
        (rising, Some("1"), "2", true),
        (rising, Some("1"), "1", false),
        (first, None, "1", false),
        (first, Some("0"), "1", true),
        (small, Some("{a: 9}"), "{a: 9, b: 1}", true),
        (small, Some("{a: 9}"), "{a: 8}", false),
        (keyed, Some("[{k: 9}]"), "[{k: 1}, {k: 9}]", true),
    ] {
        assert_eq!(findings(schema, new, old).is_empty(), is_valid, "{schema}: {old:?} to {new}");
    }
}

#[test]
fn objects_are_pruned_and_then_defaulted() {
    let schema = compiled(
        "{type: object, properties: {a: {type: object, default: {}, properties: {b: {type: integer, default: 1}}}, c: {type: string}, open: {x-kubernetes-preserve-unknown-fields: true}}}",
    );
    let mut object = yaml("{a: null, c: null, stray: 1, open: {any: [1]}}");
    assert_eq!(schema.prune(&mut object).unwrap(), ["f.stray"]);
    schema.default(&mut object);
    assert_eq!(object["f"], json!({"a": {"b": 1}, "open": {"any": [1]}}));
}

#[test]
fn unsound_schemas_are_refused_with_their_path() {
    for (schema, expected) in [
        ("{}", "type: Required value: must not be empty for specified object fields"),
        ("{type: array}", "items: Required value"),
        ("{type: object, $ref: '#'}", "$ref: Forbidden: $ref is not supported"),
        ("{type: string, pattern: (}", "pattern: Invalid value"),
        ("{type: string, default: 1}", "default: Invalid value"),
        ("{type: string, anyOf: [{type: string}]}", "anyOf[0].type: Forbidden: must be empty to be structural"),
        (
            "{type: string, x-kubernetes-validations: [{rule: self > 1}]}",
            "x-kubernetes-validations[0].rule: Invalid value",
        ),
        (
            "{type: array, items: {type: string}, x-kubernetes-validations: [{rule: 'self.all(a, self.all(b, a == b))'}]}",
            "x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget",
        ),
    ] {
        let found = schema_findings(&with_field(&yaml(schema)["f"])).concat();
        assert!(
            found.starts_with(&format!("spec.validation.openAPIV3Schema.properties[f].{expected}")),
            "{schema}: {found}"
        );
    }
}
