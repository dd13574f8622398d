//! Protobuf: an object that was read and is well formed can be written, and read again.

use api_json::Value;
use api_schema::{FieldValidation, Schema, protobuf};

use crate::manifests;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "protobuf",
    seeds: || manifests::all().filter_map(|(_, object)| written(object)).collect(),
    check,
};

fn written(mut object: Value) -> Option<Vec<u8>> {
    api_schema::check(
        Schema::of(manifests::kind_of(&object)?)?,
        &mut object,
        &[],
        FieldValidation::Ignore,
    )
    .ok()?;
    protobuf::encode(&object)
}

fn check(input: &[u8]) -> Option<()> {
    let object = protobuf::read(input, None).ok()?;
    let again = protobuf::read(&written(object.clone())?, None).expect("what we write can be read");
    assert_eq!(again["kind"], object["kind"]);
    Some(())
}
