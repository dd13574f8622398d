//! YAML and JSON: what decodes is canonical, and its kind can default, judge and print it.

use api_kinds::meta;
use api_schema::{FieldValidation, Format, Schema, decode, parse};

use crate::manifests;
use crate::target::Target;

pub(super) const TARGET: Target = Target { name: "decoding", seeds, check };

fn seeds() -> Vec<Vec<u8>> {
    manifests::all().flat_map(|(yaml, object)| [yaml.into(), object.to_string().into()]).collect()
}

fn check(input: &[u8]) -> Option<()> {
    let mut object = parse::yaml(input).ok()?.value;
    let kind = manifests::kind_of(&object)?;
    let schema = Schema::of(kind)?;
    api_schema::check(schema, &mut object, &[], FieldValidation::Warn).ok()?;
    let again =
        decode(schema, object.to_string().as_bytes(), Format::Json, FieldValidation::Strict);
    assert_eq!(again.expect("it decodes again").object, object);
    (kind.strategy.default)(&mut object);
    (kind.strategy.prepare_create)(&mut object);
    meta::validate(kind, &object);
    if (kind.strategy.validate)(&object).is_empty() {
        (kind.strategy.warnings)(&object, None);
        assert_eq!(kind.table_cells(&object, 0).len(), kind.table_columns().count());
    }
    Some(())
}
