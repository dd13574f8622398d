//! CEL: an expression that compiles ends within its budget, and with the same outcome each time.

use api_cel::{Budget, CALL_COST_MAX, Env, Type, Val};
use api_json::json;

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "cel", seeds: || lines(SEEDS), check };

const SEEDS: &str = r#"
self.list.all(x, x > 0) && has(self.map.a) ? self.text.substring(1, 3) : 'n\u00e9'
self.list.map(x, x * 2 % 3 - 1).filter(x, x in [0, 1]).sum() / int(1.5e0) + size(b'\xff')
self.text.split('.').join('-').replace('a', 'b', 1).indexOf('b', 0) >= self.text.findAll('[a-z]+', 2).size()
quantity('1.5Gi').add(quantity('100m')).isGreaterThan(quantity('1e3')) || semver('1.2.3-a').major() == 1
cidr('10.0.0.0/8').containsIP(ip('10.1.2.3')) && url('https://a.example:1/b?c=d').getHost() != ''
(timestamp('2026-01-01T00:00:00Z') + duration('1h2m')).getHours('+01:00')
'%s %d %.2f'.format([self.?none.orValue('x'), 1u, 2.0]) + {'k': 'v'}['k'].charAt(0)
"#;

fn check(input: &[u8]) -> Option<()> {
    let program =
        Env::new().variable("self", Type::Dyn).compile(str::from_utf8(input).ok()?).ok()?;
    let object = json!({"list": [1, 2, 3], "map": {"a": null}, "text": "aä.b.c"});
    let variables = vec![("self", Val::json(&object))];
    let outcome = || program.eval(&variables, &mut Budget::new(CALL_COST_MAX)).ok()?.to_json().ok();
    let first = outcome();
    assert_eq!(outcome(), first);
    first.map(drop)
}
