//! Role aggregation, while roles, labels and selectors change.

use api_json::json;

use crate::cluster::Cluster;

#[test]
fn an_aggregated_role_follows_labels_and_selectors() {
    let mut cluster = Cluster::new();
    let add = |cluster: &Cluster, name: &str, team: &str| {
        let rule = json!({"apiGroups": [""], "resources": [name], "verbs": ["get"]});
        cluster.create(
            &format!("clusterroles/{name}"),
            json!({"metadata": {"labels": {"team": team}}, "rules": [rule]}),
        );
    };
    let selecting = |team: &str| json!({"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"team": team}}]}});
    let aggregated = |cluster: &Cluster| -> Vec<String> {
        let role = cluster.get("clusterroles/sum");
        role["rules"]
            .as_array()
            .unwrap()
            .iter()
            .map(|rule| rule["resources"][0].as_str().unwrap().to_owned())
            .collect()
    };

    add(&cluster, "apples", "red");
    add(&cluster, "berries", "blue");
    cluster.create("clusterroles/sum", selecting("red"));
    add(&cluster, "cherries", "red");
    assert_eq!(aggregated(&cluster), ["apples", "cherries"]);

    cluster.patch("clusterroles/sum", selecting("blue"));
    assert_eq!(aggregated(&cluster), ["berries"]);

    cluster.fail_over();
    cluster.patch("clusterroles/apples", json!({"metadata": {"labels": {"team": "blue"}}}));
    cluster.delete("clusterroles/berries");
    assert_eq!(aggregated(&cluster), ["apples"]);
}
