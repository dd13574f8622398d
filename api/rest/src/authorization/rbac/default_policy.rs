//! The default roles and bindings, and how stored ones are reconciled with them.
//!
//! In the tables an object is a line `<kind> [<namespace>/]<name> [<option>…]`. `aggregated` gathers the roles that have
//! `into=<its name>`; `role=<name>` names the role of a binding, where that is not the binding's own name. Indented lines
//! follow: subjects, `<kind> [<namespace>/]<name>`, or rules, `<verbs> <paths>` or `<verbs> <groups> <resources> [<names>]`.

use api_json::{Value, json};
use api_kinds::path::{entries, items, text};
use api_kinds::rbac::ROLE;
use api_kinds::selector::aggregated_rules;

use super::policy::DEFAULT_LABEL;
use super::rule::{Rule, uncovered};

const TABLES: [&str; 2] = [include_str!("default_policy.txt"), include_str!("controller_policy.txt")];
/// An object with `false` in this annotation is left as it is.
const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

/// All default objects. Aggregated roles have their rules already, so that a new cluster does not wait for the controller.
pub(crate) fn objects() -> Vec<Value> {
    let mut objects = Vec::new();
    let mut lines = TABLES.into_iter().flat_map(str::lines).filter(|line| !line.starts_with('#')).peekable();
    while let Some(head) = lines.next() {
        let body = std::iter::from_fn(|| lines.next_if(|line| line.starts_with(' '))).map(str::trim);
        objects.push(object(head, body));
    }
    // Backwards, for view is a part of edit, and edit of admin.
    for index in (0..objects.len()).rev() {
        if let Some(rules) = aggregated_rules(&objects[index], objects.iter()) {
            objects[index]["rules"] = rules.into();
        }
    }
    objects
}

/// The rules of one role.
pub(crate) fn rules_of(cluster_role: &str) -> Vec<Rule> {
    let head = format!("ClusterRole {cluster_role}");
    let after = TABLES.into_iter().flat_map(str::lines).skip_while(|line| *line != head).skip(1);
    Rule::all_of(&object(&head, after.take_while(|line| line.starts_with(' ')).map(str::trim)))
}

fn object<'a>(head: &str, body: impl Iterator<Item = &'a str>) -> Value {
    let mut words = head.split(' ');
    let (kind, mut metadata) = (words.next().unwrap_or_default(), named(words.next().unwrap_or_default()));
    let name = text(&metadata, "name").to_owned();
    metadata["labels"] = json!({DEFAULT_LABEL: "rbac-defaults"});
    metadata["annotations"] = json!({AUTOUPDATE: "true"});
    let mut object = json!({"kind": kind, "metadata": metadata});
    match kind.strip_suffix("Binding") {
        Some(role_kind) => {
            object["roleRef"] = json!({"apiGroup": ROLE.group, "kind": role_kind, "name": name.as_str()});
            object["subjects"] = body.map(subject).collect();
        }
        None => object["rules"] = body.map(rule).collect(),
    }
    let label = |role: &str| format!("{}/aggregate-to-{role}", ROLE.group);
    for option in words {
        match option.split_once('=') {
            Some(("into", role)) => object["metadata"]["labels"][label(role)] = "true".into(),
            Some((_, role)) => object["roleRef"]["name"] = role.into(),
            None => {
                object["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {label(&name): "true"}}]})
            }
        }
    }
    object
}

fn named(word: &str) -> Value {
    word.split_once('/').map_or_else(|| json!({"name": word}), |(home, name)| json!({"name": name, "namespace": home}))
}

fn subject(line: &str) -> Value {
    let (kind, name) = line.split_once(' ').unwrap_or_default();
    let mut subject = named(name);
    subject["kind"] = kind.into();
    if kind != "ServiceAccount" {
        subject["apiGroup"] = ROLE.group.into();
    }
    subject
}

fn rule(line: &str) -> Value {
    let fields: &[&str] = match line.split(' ').count() {
        2 => &["verbs", "nonResourceURLs"],
        _ => &["verbs", "apiGroups", "resources", "resourceNames"],
    };
    let mut rule = json!({});
    for (field, list) in fields.iter().zip(line.split(' ')) {
        rule[*field] = list.split(',').map(|item| Value::from(if item == "core" { "" } else { item })).collect();
    }
    rule
}

/// A stored object with the rules, subjects and labels that it lacks of its default; `None` when it stays as it is.
pub(crate) fn reconciled(stored: &Value, default: &Value) -> Option<Value> {
    if stored["metadata"]["annotations"][AUTOUPDATE] == "false" || stored["roleRef"] != default["roleRef"] {
        return None;
    }
    let mut object = stored.clone();
    for field in ["labels", "annotations"] {
        for (key, value) in
            entries(&default["metadata"], field).filter(|(key, _)| stored["metadata"][field][*key].is_null())
        {
            object["metadata"][field][key] = value.clone();
        }
    }
    add(&mut object, "subjects", items(default, "subjects"));
    if let Some(rule) = default.get("aggregationRule") {
        add(&mut object["aggregationRule"], "clusterRoleSelectors", items(rule, "clusterRoleSelectors"));
    } else {
        let missing = uncovered(&Rule::all_of(stored), &Rule::all_of(default));
        add(&mut object, "rules", &missing.iter().map(Rule::to_json).collect::<Vec<_>>());
    }
    (object != *stored).then_some(object)
}

/// Appends the items that a list lacks.
fn add(object: &mut Value, field: &str, wanted: &[Value]) {
    let present = items(object, field);
    let missing: Vec<&Value> = wanted.iter().filter(|item| !present.contains(item)).collect();
    if !missing.is_empty() {
        object[field] = present.iter().chain(missing).cloned().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_covers_what_it_allows_whole() {
        let rules = |line| Rule::all_of(&json!({"rules": [rule(line)]}));
        for (held, wanted, is_covered) in [
            ("* * *", "get,list apps deployments/scale web", true),
            ("* * *", "get /metrics", false),
            ("get,list core pods", "get core pods p", true),
            ("get,list core pods", "* core pods", false),
            ("get core pods", "get * pods", false),
            ("get core pods", "get core pods/log", false),
            ("get core */log", "get core pods/log", true),
            ("get core pods/log", "get core */log", false),
            ("get core pods/*", "get core pods/log", false),
            ("get core pods p,", "get core pods", false),
            ("get /logs/*", "get /logs/a/*", true),
            ("get /logs/a", "get /logs/*", false),
        ] {
            assert_eq!(uncovered(&rules(held), &rules(wanted)).is_empty(), is_covered, "{held} | {wanted}");
        }
    }

    #[test]
    fn reconciling_adds_and_never_removes() {
        let default = object("ClusterRole r", ["get,list core pods"].into_iter());
        let mut stored = object("ClusterRole r", ["get core pods,nodes"].into_iter());
        let mended = reconciled(&stored, &default).unwrap();
        assert_eq!(mended["rules"], json!([rule("get core pods,nodes"), rule("list core pods")]));
        assert_eq!(reconciled(&mended, &default), None);
        stored["metadata"]["annotations"][AUTOUPDATE] = "false".into();
        assert_eq!(reconciled(&stored, &default), None);
    }
}
