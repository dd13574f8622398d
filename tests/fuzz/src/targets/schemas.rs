//! Schemas of custom resources, each with a value: an accepted schema leaves nothing to prune
//! twice, and can judge the rest.

use api_crd::{CustomSchema, validate_schemas};
use api_json::json;
use api_schema::parse;

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "schemas", seeds: || lines(SEEDS), check };

const SEEDS: &str = r#"
[{"type":"object","required":["a"],"properties":{"a":{"type":"integer","minimum":1,"multipleOf":2,"default":2}}},{"a":4,"b":1}]
[{"type":"array","maxItems":9,"x-kubernetes-list-type":"set","items":{"type":"string","pattern":"^a+$","enum":["a"]}},["a","a"]]
[{"type":"object","additionalProperties":{"type":"string","format":"date-time","nullable":true}},{"a":"2026-01-01T00:00:00Z"}]
[{"type":"string","format":"duration","x-kubernetes-validations":[{"rule":"self >= oldSelf","message":"m"}]},"1h"]
[{"type":"object","x-kubernetes-embedded-resource":true,"x-kubernetes-preserve-unknown-fields":true},{"kind":"A","metadata":{}}]
[{"x-kubernetes-int-or-string":true,"anyOf":[{"type":"integer"},{"type":"string"}],"not":{"maxLength":1}},"1%"]
"#;

fn check(input: &[u8]) -> Option<()> {
    let pair = parse::json(input).ok()?.value;
    let source = json!({"type": "object", "properties": {"spec": pair[0]}});
    let definition =
        json!({"spec": {"versions": [{"name": "v1", "schema": {"openAPIV3Schema": source}}]}});
    validate_schemas(&definition, None).is_empty().then_some(())?;
    let (schema, mut object) = (CustomSchema::compile(&source), json!({"spec": pair[1]}));
    schema.prune(&mut object).ok()?;
    assert_eq!(schema.prune(&mut object), Ok(Vec::new()));
    schema.default(&mut object);
    for old in [None, Some(&object)] {
        schema.validate(&object, old, &mut Vec::new());
    }
    Some(())
}
