//! Values against serde_json's as their model.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::Value as Model;

use crate::{Map, Value, from_slice, from_value, json, to_value};

fn models() -> impl Strategy<Value = Model> {
    let text = || "[a-c\"\\\\\n\u{1}\u{7f}é ]{0,40}";
    let scalar = prop_oneof![
        Just(Model::Null),
        any::<bool>().prop_map(Model::from),
        any::<i64>().prop_map(Model::from),
        any::<u64>().prop_map(Model::from),
        any::<i16>().prop_map(|quarters| Model::from(f64::from(quarters) / 4.0)),
        text().prop_map(Model::from),
    ];
    scalar.prop_recursive(3, 100, 8, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Model::from),
            prop::collection::vec((text(), inner), 0..40).prop_map(Model::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(100) })]

    #[test]
    fn text_is_read_and_written_as_by_the_model(model in models()) {
        let text = model.to_string();
        let value: Value = from_slice(text.as_bytes()).unwrap();
        let mut written = Vec::new();
        value.write_to(&mut written);
        prop_assert_eq!(written, text.as_bytes());
        prop_assert_eq!(value.to_string(), text);
        prop_assert_eq!(&to_value(&model).unwrap(), &value);
        prop_assert_eq!(from_value::<Model>(value).unwrap(), model);
    }

    #[test]
    fn maps_change_as_the_model_and_leave_clones_alone(steps in prop::collection::vec((0..8u8, 0..60u8), 0..150)) {
        let (mut map, mut model) = (Map::new(), serde_json::Map::new());
        for (step, (action, name)) in steps.into_iter().enumerate() {
            let (name, clone, before) = (name.to_string(), map.clone(), model.clone());
            match action {
                0 => prop_assert_eq!(map.remove(&name).is_some(), model.shift_remove(&name).is_some()),
                1 => {
                    map.retain(|known, _| *known != name);
                    model.retain(|known, _| *known != name);
                }
                2 => {
                    map.entry(&name).or_insert(step.into());
                    model.entry(&name).or_insert(step.into());
                }
                _ => prop_assert_eq!(map.insert(&name, step.into()).is_some(), model.insert(name, step.into()).is_some()),
            }
            prop_assert_eq!(crate::to_string(&map).unwrap(), crate::to_string(&model).unwrap());
            prop_assert_eq!(crate::to_string(&clone).unwrap(), crate::to_string(&before).unwrap());
            prop_assert_eq!(map == clone, model == before);
        }
    }
}

#[test]
fn a_change_copies_only_the_maps_on_its_way() {
    let old = json!({"metadata": {"name": "a"}, "spec": {"replicas": 1}});
    let mut new = old.clone();
    new["spec"]["replicas"] = 2.into();
    assert_eq!(
        (old["spec"]["replicas"].as_i64(), new["spec"]["replicas"].as_i64()),
        (Some(1), Some(2))
    );
    assert!(old["metadata"].as_object().unwrap().is_clone_of(new["metadata"].as_object().unwrap()));
}

#[test]
fn the_macro_takes_expressions_as_names_and_values() {
    let (name, none) = ("a/b", None::<i32>);
    let value = json!({name: [1 + 1, null, -3, {}], format!("{name}~"): none, "c": name.len(),});
    assert_eq!(value.to_string(), r#"{"a/b":[2,null,-3,{}],"a/b~":null,"c":3}"#);
    assert_eq!(value.pointer("/a~1b/2"), Some(&json!(-3)));
    assert_eq!(value.pointer("/a~1b~0"), Some(&Value::Null));
    assert_eq!(value.pointer("c"), None);
    assert_eq!(json!({"a": 1, "b": 2}), json!({"b": 2, "a": 1}));
}

#[test]
fn maps_with_numbers_as_keys_are_read_back() {
    let map = std::collections::BTreeMap::from([(2u64, 7u64)]);
    assert_eq!(from_value(to_value(&map).unwrap()).ok(), Some(map));
}
