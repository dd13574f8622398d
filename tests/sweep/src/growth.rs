//! Every list and map with thousands of items: ten times the items must cost about ten times.

use std::time::Duration;

use api_json::{Map, Value, json};
use api_schema::Type;

use crate::fields::live_on;
use crate::places::Place;
use crate::seeds::{Seed, Verb};
use crate::{Report, Sample};

/// Items of the larger input, unless they are too large for an object.
const ITEMS: usize = 20_000;
const BYTES_MAX: usize = 700_000;
/// What the larger input may cost, as a multiple of the smaller. Quadratic work is at 100; caches
/// and trees bring linear work to 25.
const RATIO_MAX: u32 = 40;
/// Below this the ratio is noise, and the cost harms nobody.
const NEGLIGIBLE: Duration = Duration::from_millis(if cfg!(debug_assertions) { 1000 } else { 150 });

#[derive(Clone, Copy, Debug)]
pub(crate) enum Items {
    /// They differ in their names and ports, as valid ones do.
    Distinct,
    /// They are all the same, so each pair of them is a finding or a warning.
    Equal,
}

fn numbered(field: &str, value: &Value, number: usize) -> Value {
    const NAMES: [&str; 12] = [
        "",
        "name",
        "key",
        "path",
        "mountPath",
        "devicePath",
        "uid",
        "type",
        "topologyKey",
        "hostname",
        "host",
        "conditionType",
    ];
    match value {
        Value::String(text) if text.starts_with("192.0.2.") => format!(
            "10.1.{}.{}{}",
            number / 256,
            number % 256,
            if text.contains('/') { "/32" } else { "" }
        )
        .into(),
        Value::String(text) if NAMES.contains(&field) => format!("{text}{number}").into(),
        Value::Number(_) if field.is_empty() || field.to_lowercase().ends_with("port") => {
            (number + 1).into()
        }
        Value::Object(fields) if field.is_empty() => Value::Object(
            fields
                .iter()
                .map(|(name, value)| (name.clone(), numbered(name, value, number)))
                .collect(),
        ),
        other => other.clone(),
    }
}

/// The item that is repeated; `None` for a place that is no list or map.
pub(crate) fn model(place: &Place, present: &Value) -> Option<Value> {
    let first = present.as_array().and_then(|items| items.first());
    let first = first.or_else(|| {
        present
            .as_object()
            .filter(|_| !matches!(place.ty, Type::Struct(_) | Type::Either(..)))?
            .values()
            .next()
    });
    first.cloned().or_else(|| match &place.ty {
        Type::List(item) | Type::Map(item) if place.has_parent => Some(match **item {
            Type::Struct(_) => json!({"name": "a", "key": "a", "type": "a"}),
            Type::Int32 | Type::Int64 | Type::Quantity => json!(1),
            _ => json!("a"),
        }),
        _ => None,
    })
}

pub(crate) fn grown(
    place: &Place,
    body: &Value,
    model: &Value,
    items: Items,
    count: usize,
) -> Value {
    let item = |number| match items {
        Items::Distinct => numbered("", model, number),
        Items::Equal => model.clone(),
    };
    let is_map = matches!(place.ty, Type::Map(_)) || place.get(body).is_object();
    let entries =
        || (0..count).map(|number| (format!("a.io/k{number}"), model.clone())).collect::<Map>();
    place.with(body, if is_map { Value::Object(entries()) } else { (0..count).map(item).collect() })
}

/// The processor time of a request, and of what follows from it; whether it was accepted; other
/// findings.
fn cost(
    seed: &Seed,
    verb: Verb,
    place: &Place,
    body: &Value,
) -> ([Duration; 2], bool, Vec<String>) {
    let mut cluster = seed.cluster(verb);
    let answer = seed.send(&mut cluster, verb, place, body, "");
    let (mut request, is_accepted) = (answer.cost, answer.code < 300);
    if is_accepted && !matches!(verb, Verb::Create | Verb::Call) {
        // Once more, with the items on both sides.
        request += seed.send(&mut cluster, verb, place, body, "").cost;
    }
    let started = cpu_time::ThreadTime::now();
    if is_accepted {
        live_on(seed, &mut cluster);
    }
    ([request, started.elapsed()], is_accepted, cluster.take_findings())
}

pub(crate) fn run(seed: &Seed, sample: &Sample, report: &mut Report) {
    for place in &seed.places {
        let Some(model) = model(place, place.get(&seed.body)) else { continue };
        let count = ITEMS.min(BYTES_MAX / (model.to_string().len() + 8));
        let is_map = matches!(place.ty, Type::Map(_));
        for items in [Items::Distinct, Items::Equal].into_iter().take(if is_map { 1 } else { 2 }) {
            let case = format!("{} {} with {count} {items:?} items", seed.name, place.pattern());
            if !sample.includes(&case) {
                continue;
            }
            let verb = sample.choose(&case, seed.verbs(place));
            let [small, large] =
                [count / 10, count].map(|count| grown(place, &seed.body, &model, items, count));
            let measure = || {
                let ((little, was_accepted, _), (much, is_accepted, mut findings)) =
                    (cost(seed, verb, place, &small), cost(seed, verb, place, &large));
                for (index, what) in ["the request", "the cluster's work"].into_iter().enumerate() {
                    if much[index] > NEGLIGIBLE.max(little[index] * RATIO_MAX)
                        && (index == 0 || was_accepted)
                    {
                        findings.push(format!("{what} grows faster than {}", last_fields(place)));
                    }
                }
                (is_accepted, findings, much)
            };
            // A time is a finding only when it comes twice.
            let (is_accepted, findings, much) = Some(measure())
                .filter(|(_, findings, _)| findings.is_empty())
                .unwrap_or_else(measure);
            report.add(&format!("{case} by {verb:?}: {much:.2?}"), is_accepted, findings);
        }
    }
}

/// The end of a place's path, which is the same in all kinds that have a pod's spec.
fn last_fields(place: &Place) -> String {
    let pattern = place.pattern();
    let names: Vec<&str> =
        pattern.split('/').filter(|step| step.parse::<usize>().is_err()).collect();
    names[names.len().saturating_sub(2)..].join(".")
}
