//! Every field of a kind, with the extreme values of its type. Validation is left out, so more is
//! tried than the API would store.

use api_json::{Value, json};
use api_kinds::Kind;
use api_schema::{Schema, Type};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// The keys of maps: those that resource lists give a meaning to.
const KEYS: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "hugepages-2Mi"];
/// The step of a path into every item of a list.
const ITEMS: &str = "[]";
/// How many fields a random object changes: sums need several extreme terms.
const FIELDS_AT_ONCE: usize = 12;

/// A field, and a value for it.
#[derive(Clone, Debug)]
pub struct Mutation {
    path: Vec<&'static str>,
    value: Value,
    is_text: bool,
}

impl Mutation {
    pub fn apply(&self, object: &mut Value) {
        set(object, &self.path, &self.value);
    }
}

fn set(object: &mut Value, path: &[&str], value: &Value) {
    match path.split_first() {
        None => *object = value.clone(),
        Some((&ITEMS, rest)) => {
            if object.as_array().is_none_or(Vec::is_empty) {
                *object = json!([null, null]);
            }
            object.as_array_mut().unwrap().iter_mut().for_each(|item| set(item, rest, value));
        }
        Some((field, rest)) => set(&mut object[*field], rest, value),
    }
}

fn extremes(ty: &Type) -> Value {
    match ty {
        Type::String => json!([
            "",
            "é$($($$.-/:%".repeat(30),
            "0.0.0.0/0",
            "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"
        ]),
        Type::Boolean => json!([true, false]),
        Type::Int32 => json!([i32::MIN, -1, 0, 65_535, 65_536, i32::MAX]),
        Type::Int64 => json!([i64::MIN, -1, 0, i64::MAX / 1_000_000, i64::MAX]),
        Type::Quantity => {
            json!(["0", "1n", "-8Ei", "8Ei", "9223372036854775807m", "1e2147483647", "-1e100"])
        }
        Type::IntOrString => json!([i32::MIN, 0, 65_535, i32::MAX, "", "9223372036854775807%"]),
        Type::Time | Type::MicroTime => {
            json!(["0000-01-01T00:00:00Z", "9999-12-30T00:00:00Z", "9999-12-31T23:59:59Z"])
        }
        Type::List(_) => json!([[]]),
        Type::Map(_) | Type::Struct(_) => json!([{}]),
        Type::Any | Type::Bytes | Type::Number | Type::Either(..) => json!([]),
    }
}

fn collect(
    schema: Schema<'static>,
    ty: &'static Type,
    path: &[&'static str],
    all: &mut Vec<Mutation>,
) {
    let mutation = |value: &Value| Mutation {
        path: path.to_vec(),
        value: value.clone(),
        is_text: *ty == Type::String,
    };
    all.extend(extremes(ty).as_array().unwrap().iter().map(mutation));
    let mut descend = |step, ty| collect(schema, ty, &[path, &[step]].concat(), all);
    match ty {
        Type::List(item) => descend(ITEMS, item),
        Type::Map(entry) if **entry == Type::Quantity => {
            KEYS.into_iter().for_each(|key| descend(key, entry))
        }
        Type::Map(entry) => descend("key", entry),
        Type::Struct(index) => schema
            .at(*index)
            .root
            .fields()
            .iter()
            .for_each(|field| descend(field.name(), &field.ty)),
        _ => {}
    }
}

/// Runs `work` on an object with each extreme value in each field, and with random sets of them.
/// `TRIREME_SEEDS` says how many.
pub fn sweep(kind: &Kind, base: &Value, work: impl Fn(&Value)) {
    let (schema, mut all) = (Schema::of(kind).unwrap(), Vec::new());
    schema
        .root
        .fields()
        .iter()
        .for_each(|field| collect(schema, &field.ty, &[field.name()], &mut all));
    let amounts: Vec<&Mutation> = all
        .iter()
        .filter(|one| !one.is_text && !one.value.is_object() && !one.value.is_array())
        .collect();
    let draw = |seed| {
        let mut random = StdRng::seed_from_u64(seed);
        (0..FIELDS_AT_ONCE).map(|_| amounts[random.random_range(0..amounts.len())]).collect()
    };
    let seeds = 0..std::env::var("TRIREME_SEEDS").map_or(300, |count| count.parse().unwrap());
    let panics = |mutations: &Vec<&Mutation>| {
        let mut object = base.clone();
        mutations.iter().for_each(|mutation| mutation.apply(&mut object));
        let before = panic_boundary::on_this_thread();
        drop(panic_boundary::contain(panic_boundary::Part::Pod, || work(&object)));
        panic_boundary::on_this_thread() > before
    };
    let failed: Vec<_> =
        all.iter().map(|one| vec![one]).chain(seeds.map(draw)).filter(panics).take(5).collect();
    assert!(all.len() > 100 && failed.is_empty(), "{} panics with {failed:?}", kind.kind);
}
