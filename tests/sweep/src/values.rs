//! The values that are tried: the extremes of each type, and values of other types.

use api_json::{Value, json};
use api_schema::Type;

/// Texts that some field reads as a number, a time, an address, a path or an expression.
pub(crate) const TEXTS: [&str; 22] = [
    "",
    "a",
    "-1",
    "0",
    "2147483647",
    "9223372036854775807",
    "-9223372036854775808",
    "18446744073709551615",
    "99999999999999999999999999999999999999999",
    "0-2147483647",
    "2562047h2562047h",
    "10000000000000000000s10000000000000000000s",
    "@every 2562047h",
    "9999-12-31T23:59:59Z",
    "255.255.255.255/0",
    "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/128",
    "../..",
    "/",
    "$(A)$(A",
    "é😀\u{0}\n\"\\%zz",
    "*",
    "[{\"a\":1}]",
];

const INTEGERS: [i64; 8] = [0, 1, -1, 65_536, i32::MAX as i64, i32::MIN as i64, i64::MAX, i64::MIN];
const AMOUNTS: [&str; 9] = [
    "0",
    "-1",
    "1n",
    "9223372036854775807",
    "8Ei",
    "1e30",
    "1e2147483647",
    "1e-2147483648",
    "-9223372036854775808",
];
const TIMES: [&str; 4] =
    ["0000-01-01T00:00:00", "1969-12-31T23:59:59", "2262-04-12T00:00:00", "9999-12-31T23:59:59"];

/// The values for a field of a type.
pub(crate) fn of(ty: &Type) -> Vec<Value> {
    let texts = |texts: &[&str]| texts.iter().map(|text| Value::from(*text)).collect::<Vec<_>>();
    let long = || {
        ["é".repeat(127), "x".repeat(70_000), "(".repeat(70_000), "!".repeat(70_000)]
            .map(Value::from)
            .to_vec()
    };
    let integers = |count: usize| {
        INTEGERS[..count].iter().map(|number| Value::from(*number)).collect::<Vec<_>>()
    };
    let times = |end: &str| TIMES.map(|time| Value::from(format!("{time}{end}"))).to_vec();
    let nested = |levels: usize| (0..levels).fold(json!(1), |inner, _| json!({"a": inner}));
    let extremes = match ty {
        Type::String => [texts(&TEXTS), long()].concat(),
        Type::Bytes => texts(&["", "AA==", "/w==", "MIIBAA==", "="]),
        Type::Boolean => vec![true.into(), false.into()],
        Type::Int32 => integers(6),
        Type::Int64 => integers(8),
        Type::Number => vec![json!(0), json!(1e308), json!(-1e308), json!(5e-324)],
        Type::IntOrString => {
            [integers(6), texts(&["", "0%", "100%", "-1%", "2147483647%", "9223372036854775807%"])]
                .concat()
        }
        Type::Quantity => texts(&AMOUNTS),
        Type::Time => [times("Z"), times("-23:59")].concat(),
        Type::MicroTime => times(".999999Z"),
        Type::List(_) => vec![json!([null]), json!([{}, {}]), json!(["", ""])],
        Type::Map(_) => vec![json!({"": ""}), json!({"a": null}), json!({"$patch": "delete"})],
        Type::Struct(_) | Type::Either(..) => {
            vec![json!({"$patch": "replace"}), json!({"$retainKeys": [1]})]
        }
        Type::Any => {
            [integers(8), texts(&TEXTS), vec![json!(1e308), nested(100), nested(120), nested(124)]]
                .concat()
        }
    };
    let mut values =
        [extremes, vec![Value::Null, json!(1.5), json!("a"), json!([]), json!({})]].concat();
    values.dedup();
    values
}
