//! Patches of all four types on a pod: each gives an object or an error, and a second merge changes
//! nothing.

use api_json::json;
use api_schema::apply::{Writer, apply, typed};
use api_schema::patch::{json as json_patch, merge, strategic};
use api_schema::{Schema, parse};

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "patches", seeds: || lines(SEEDS), check };

const SEEDS: &str = r#"
[{"op":"add","path":"/spec/containers/-","value":{}},{"op":"move","from":"/spec/containers/0","path":"/a~1b"}]
[{"op":"copy","from":"/spec","path":"/spec/x"},{"op":"test","path":"/kind","value":"Pod"},{"op":"remove","path":"/spec/x"}]
{"metadata":{"labels":{"a":null,"b":"2"},"$deleteFromPrimitiveList/finalizers":["a/b"]}}
{"spec":{"$setElementOrder/containers":[{"name":"b"},{"name":"a"}],"containers":[{"name":"b","$patch":"delete"}]}}
{"spec":{"volumes":[{"$retainKeys":["name","secret"],"name":"v","secret":{}}],"containers":[{"$patch":"replace"}]}}
{"apiVersion":"v1","kind":"Pod","spec":{"containers":[{"name":"a","ports":[{"containerPort":80,"protocol":"UDP"}]}]}}
"#;

fn check(input: &[u8]) -> Option<()> {
    let (patch, schema) =
        (parse::json(input).ok()?.value, Schema::named("io.k8s.api.core.v1.Pod")?);
    let containers =
        json!([{"name": "a", "ports": [{"containerPort": 80}]}, {"name": "b", "args": ["x"]}]);
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "labels": {"a": "1"}, "finalizers": ["a/b"]},
        "spec": {"containers": containers, "volumes": [{"name": "v", "emptyDir": {}}]},
    });
    drop(json_patch::apply(&mut pod.clone(), &patch));
    drop(strategic::apply(schema, &mut pod.clone(), &patch));
    if let Ok(config) = typed(schema, &patch) {
        let writer =
            Writer { manager: "m", api_version: "v1", subresource: "", now_us: 0, reset: &[] };
        let forced =
            apply(schema, Some(&pod), &config, &writer, true).expect("force meets no conflict");
        apply(schema, Some(&forced), &json!({}), &writer, false).expect("nor does giving up");
    }
    if merge::apply(&mut pod, &patch).is_ok() {
        let once = pod.clone();
        merge::apply(&mut pod, &patch).expect("it applies again");
        assert_eq!(pod, once);
    }
    Some(())
}
