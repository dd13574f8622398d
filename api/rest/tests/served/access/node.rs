//! The Node authorizer.

use api_json::json;

use super::{DEFAULT, server};

#[tokio::test]
async fn a_node_reads_what_its_pods_need_while_they_exist() {
    let server = server(|_| {}).await;
    server
        .post(&format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "default"}}))
        .await
        .ok();
    for name in ["n1", "n2"] {
        let pod = json!({"metadata": {"name": name}, "spec": {
            "nodeName": name, "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": name}}],
            "containers": [{"name": "c", "image": "i", "envFrom": [{"secretRef": {"name": name}}]}],
        }});
        server.post(&format!("{DEFAULT}/pods"), &pod).await.ok();
        let volume = json!({"metadata": {"name": name}, "spec": {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "claimRef": {"namespace": "default", "name": name},
            "csi": {"driver": "d", "volumeHandle": "h", "nodeStageSecretRef": {"namespace": "csi", "name": name}},
        }});
        server.post("/api/v1/persistentvolumes", &volume).await.ok();
    }
    let reached = async |name: &str| {
        let mut allowed = Vec::new();
        for path in [
            "namespaces/default/pods/",
            "namespaces/default/secrets/",
            "namespaces/default/secrets?fieldSelector=metadata.name%3D",
            "namespaces/default/persistentvolumeclaims/",
            "persistentvolumes/",
            "namespaces/csi/secrets/",
        ] {
            allowed.push(server.code("n1", &format!("/api/v1/{path}{name}")).await != 403);
        }
        allowed
    };
    assert_eq!(reached("n1").await, [true; 6]);
    assert_eq!(reached("n2").await, [false; 6]);
    for (path, expected) in
        [("secrets", 403), ("pods", 403), ("pods?fieldSelector=spec.nodeName%3Dn1", 200)]
    {
        assert_eq!(server.code("n1", &format!("{DEFAULT}/{path}")).await, expected, "{path}");
    }
    server.delete(&format!("{DEFAULT}/pods/n1"), &json!({"gracePeriodSeconds": 0})).await.ok();
    assert_eq!(reached("n1").await, [false; 6]);
}
