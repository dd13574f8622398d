//! Properties over generated expressions and data.

use api_json::Value;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::{BUDGET, cases, run};
use crate::{Budget, Env, Type, Val};

/// Arithmetic, and its value unless it overflows or divides by zero.
fn arithmetic() -> impl Strategy<Value = (String, Option<i64>)> {
    let leaf =
        prop_oneof![-9_i64..9, any::<i64>()].prop_map(|number| (number.to_string(), Some(number)));
    leaf.prop_recursive(4, 16, 2, |inner| {
        (inner.clone(), 0_usize..4, inner).prop_map(|((left, a), index, (right, b))| {
            let operation =
                [i64::checked_add, i64::checked_sub, i64::checked_mul, i64::checked_div][index];
            (
                format!("({left} {} {right})", ["+", "-", "*", "/"][index]),
                a.zip(b).and_then(|(a, b)| operation(a, b)),
            )
        })
    })
}

fn json() -> impl Strategy<Value = Value> {
    let integer = prop_oneof![-2_i64..5, Just(i64::MIN), Just(i64::MAX)];
    let leaf = prop_oneof![
        Just(Value::Null),
        integer.prop_map(Value::from),
        "[aé1%.:/\\[\\\\{-]{0,5}".prop_map(Value::from)
    ];
    leaf.prop_recursive(2, 8, 3, |inner| {
        let object = prop::collection::btree_map("[a-c]", inner.clone(), 0..3)
            .prop_map(|fields| Value::Object(fields.into_iter().collect()));
        prop_oneof![prop::collection::vec(inner, 0..3).prop_map(Value::Array), object]
    })
}

fn eval(source: &str, values: &[Value; 3]) -> Option<Value> {
    let env =
        ["a", "b", "c"].into_iter().fold(Env::new(), |env, name| env.variable(name, Type::Dyn));
    let variables: Vec<_> = ["a", "b", "c"].into_iter().zip(values.iter().map(Val::json)).collect();
    let program = env.compile(source).unwrap();
    let value = program.eval(&variables, &mut Budget::new(BUDGET)).ok()?;
    assert!(["dyn", value.type_name()].contains(&program.result_type().name()), "{source}");
    value.to_json().ok()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arithmetic_agrees_with_rust((source, expected) in arithmetic()) {
        prop_assert_eq!(run(&source).ok(), expected.map(Value::from));
    }

    #[test]
    fn json_and_its_equality_are_kept(values in [json(), json(), json()]) {
        prop_assert_eq!(eval("[a, b, c]", &values), Some(Value::Array(values.to_vec())));
        prop_assert_eq!(eval("a == a && a == b", &values), Some((values[0] == values[1]).into()));
    }

    #[test]
    fn functions_give_their_type_or_an_error(values in [json(), json(), json()]) {
        let calls = "a+b a%b -a a[b] a.substring(b,c) a.charAt(b) a.indexOf(b,c) a.lastIndexOf(b,c) a.split(b,c) a.slice(b,c) \
            a.format([b,c]) a.findAll(b,c) a.sort() a.sum() a.flatten(b) url(a) cidr(a) quantity(a) semver(a,true) duration(a) \
            timestamp(a).getHours(b) lists.range(a) a.transformMapEntry(k,v,v)";
        for source in calls.split(' ') {
            eval(source, &values);
        }
    }

    #[test]
    fn damaged_source_gives_the_same_outcome_twice((source, _) in select(cases().collect::<Vec<_>>()), at: Index, letter: char) {
        let mut letters: Vec<char> = source.chars().collect();
        *at.get_mut(&mut letters) = letter;
        let damaged: String = letters.into_iter().collect();
        prop_assert_eq!(run(&damaged), run(&damaged));
    }
}
