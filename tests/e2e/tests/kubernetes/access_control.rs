//! Access control in real processes: its flags and controllers, the rotation of keys, and objects
//! over gRPC.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_client::{Error, v1};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tests_e2e::client::Credentials;
use tests_e2e::cluster::binary;
use tests_e2e::{Client, Cluster};
use tonic::Code;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const LIMIT: Duration = Duration::from_secs(30);

/// Runs a command in the cluster's directory.
fn trireme(cluster: &Cluster, line: &str) -> Result<String> {
    let output =
        Command::new(binary()).args(line.split(' ')).current_dir(cluster.dir()).output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

async fn code(cluster: &Cluster, token: &str, path: &str) -> Result<u16> {
    let client = Client::connect(cluster.api(0), &Credentials::insecure()).await?;
    Ok(client.with_bearer(token).get(path).await?.status.as_u16())
}

/// Creates an object, and waits until a controller has given it a field.
async fn completed(
    admin: &Client,
    collection: &str,
    object: &Value,
    pointer: &str,
) -> Result<Value> {
    let created = admin.post(collection, object).await?.success()?;
    let name = created["metadata"]["name"].as_str().context("a name")?;
    let mut watch = admin.watch(&format!("{collection}/{name}?watch=true")).await?;
    loop {
        let event = tokio::time::timeout(LIMIT, watch.next()).await??.context("an event")?;
        if let Some(found) = event["object"].pointer(pointer) {
            return Ok(found.clone());
        }
    }
}

async fn token_in_secret(cluster: &Cluster, name: &str) -> Result<String> {
    let metadata =
        json!({"name": name, "annotations": {"kubernetes.io/service-account.name": "default"}});
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
    let token = completed(&cluster.client(0).await?, SECRETS, &secret, "/data/token").await?;
    Ok(String::from_utf8(STANDARD.decode(token.as_str().context("a token")?)?)?)
}

async fn bind_jane(admin: &Client, role: &str) -> Result<()> {
    let binding = json!({
        "metadata": {"name": "jane"}, "roleRef": {"kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "User", "name": "jane"}],
    });
    admin.post(&format!("{RBAC}/clusterrolebindings"), &binding).await?.ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_and_an_aggregated_role_let_a_user_in_on_record() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let at = |name: &str| cluster.dir().join(name);
    fs::write(at("m1/tokens"), "open-sesame,jane,1")?;
    fs::write(
        at("m1/policy"),
        "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, users: [jane]}]}",
    )?;
    cluster.local(&["stop", "m1"])?;
    cluster.local(&[
        "up",
        "--",
        "--token-auth-file={dir}/tokens",
        "--audit-policy-file={dir}/policy",
        "--audit-log-path={dir}/audit",
    ])?;
    for path in [SECRETS, "/metrics"] {
        assert_eq!(
            [code(&cluster, "open-sesame", path).await?, code(&cluster, "wrong", path).await?],
            [403, 401]
        );
    }
    let event: Value = serde_json::from_str(
        fs::read_to_string(at("m1/audit"))?.lines().nth(1).context("two events")?,
    )?;
    assert_eq!(
        json!([event["requestURI"], event["responseStatus"]["code"], event["sourceIPs"]]),
        json!([SECRETS, 403, ["127.0.0.1"]])
    );

    let (admin, roles) = (cluster.client(0).await?, format!("{RBAC}/clusterroles"));
    let (labels, rule) =
        (json!({"part-of": "sum"}), json!({"verbs": ["get"], "nonResourceURLs": ["/metrics"]}));
    admin
        .post(&roles, &json!({"metadata": {"name": "part", "labels": labels}, "rules": [rule]}))
        .await?
        .ok()?;
    let sum = json!({"metadata": {"name": "sum"}, "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": labels}]}});
    assert_eq!(completed(&admin, &roles, &sum, "/rules/0").await?, rule);
    bind_jane(&admin, "sum").await?;
    assert_eq!(code(&cluster, "open-sesame", "/metrics").await?, 200);

    trireme(&cluster, "certs issue --authority=other --admin=stranger")?;
    let stranger =
        Credentials::read(&at("ca.crt"), &at("stranger/admin.crt"), &at("stranger/admin.key"))?;
    assert_eq!(Client::connect(cluster.api(0), &stranger).await?.get(SECRETS).await?.status, 401);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_keeps_secrets_and_ends_old_tokens() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let keys = |step: &str| {
        trireme(
            &cluster,
            &format!(
                "keys {step} --kubeconfig=kubeconfig --api={} m1/tls/secrets.key",
                cluster.api(0)
            ),
        )
    };
    let restart = || cluster.local(&["stop", "m1"]).and_then(|_| cluster.start("m1"));
    let large = async || cluster.client(0).await?.get(&format!("{SECRETS}/large")).await?.success();
    // It fills a page of the re-encryption.
    let secret = json!({"metadata": {"name": "large"}, "immutable": true, "data": {"k": "aaaa".repeat(100_000)}});
    let before = cluster.client(0).await?.post(SECRETS, &secret).await?.success()?;
    let old = token_in_secret(&cluster, "old").await?;

    keys("add")?;
    assert!(keys("promote").is_err_and(|error| error.to_string().contains("m1; restart")));
    restart()?;
    keys("promote")?;
    restart()?;
    assert!(keys("reencrypt")?.starts_with("2 objects"));
    assert_eq!(code(&cluster, &old, "/api").await?, 200);
    let new = token_in_secret(&cluster, "new").await?;
    keys("retire --yes")?;
    restart()?;

    assert_eq!(
        [code(&cluster, &old, "/api").await?, code(&cluster, &new, "/api").await?],
        [401, 200]
    );
    let after = large().await?;
    assert!(after["data"] == before["data"]);
    assert_ne!(after["metadata"]["resourceVersion"], before["metadata"]["resourceVersion"]);
    Ok(())
}

fn grpc_client(cluster: &Cluster, pair: &Path) -> Result<api_client::Client> {
    let read = |path: &Path| fs::read_to_string(cluster.dir().join(path));
    let (cert_pem, key_pem) =
        (read(&pair.with_extension("crt"))?, read(&pair.with_extension("key"))?);
    let tls = Some(api_client::Tls { ca_pem: read("ca.crt".as_ref())?, cert_pem, key_pem });
    let masters = (0..cluster.masters()).map(|index| cluster.api(index).to_string()).collect();
    Ok(api_client::Client::new(&api_client::Options { masters, tls, deadline: LIMIT })?)
}

fn widget(name: &str) -> Option<v1::ObjectRef> {
    let [api_version, resource, name] = ["example.com/v1", "widgets", name].map(str::to_owned);
    Some(v1::ObjectRef { api_version, resource, name, ..Default::default() })
}

async fn define_widgets(admin: &Client) -> Result<()> {
    let schema = json!({"type": "object", "properties": {"size": {"type": "integer"}}});
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {
        "group": "example.com", "scope": "Cluster", "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
    }});
    completed(
        admin,
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        &definition,
        "/status/conditions/1",
    )
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_serves_custom_objects_by_rbac_while_leaders_die() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    trireme(&cluster, "certs client --authority=pki --user=jane --out=jane")?;
    let (admin, jane) = (cluster.client(0).await?, grpc_client(&cluster, "jane/jane".as_ref())?);
    define_widgets(&admin).await?;
    let write = |json| v1::WriteObjectRequest { target: widget("w"), json, options: None };
    let new = write(
        r#"{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "x": 1}"#
            .into(),
    );
    assert_eq!(
        jane.create_object(new.clone()).await.unwrap_err().code(),
        Some(Code::PermissionDenied)
    );
    bind_jane(&admin, "cluster-admin").await?;
    let created = jane.create_object(new.clone()).await?;
    assert_eq!(created.warnings, ["unknown field \"x\""]);
    assert_eq!(jane.create_object(new).await.unwrap_err().code(), Some(Code::AlreadyExists));

    let list = jane
        .list_objects(v1::ListObjectsRequest { target: widget(""), ..Default::default() })
        .await?;
    assert_eq!(list.items[0].json, created.json);
    let mut watch = jane.watch_objects(v1::WatchObjectsRequest {
        target: widget(""),
        resource_version: list.resource_version,
        ..Default::default()
    })?;
    for size in 1..=3 {
        let leader = format!("m{}", cluster.leader().await? + 1);
        cluster.kill(&leader)?;
        let patch = v1::PatchObjectRequest {
            target: widget("w"),
            patch: json!({"size": size}).to_string().into(),
            ..Default::default()
        };
        let patched = loop {
            match jane.patch_object(patch.clone()).await {
                Err(Error::OutcomeUnknown(_)) => {}
                known => break known?,
            }
        };
        assert_eq!(tokio::time::timeout(LIMIT, watch.next()).await??.object, Some(patched));
        cluster.start(&leader)?;
    }

    // A read leaves a dead connection behind, which a write may not.
    let get = v1::GetObjectRequest { target: widget("w"), ..Default::default() };
    jane.get_object(get.clone()).await?;
    assert_eq!(
        jane.update_object(write(created.json)).await.unwrap_err().code(),
        Some(Code::Aborted)
    );
    let delete = |name| {
        jane.delete_object(v1::DeleteObjectRequest { target: widget(name), ..Default::default() })
    };
    assert_eq!(delete("").await.unwrap_err().code(), Some(Code::InvalidArgument));
    delete("w").await?;
    assert_eq!(
        tokio::time::timeout(LIMIT, watch.next()).await??.r#type(),
        v1::object_event::Type::Deleted
    );
    assert_eq!(jane.get_object(get).await.unwrap_err().code(), Some(Code::NotFound));
    Ok(())
}

/// Requests for objects bypass the router, which has this guard for all other paths.
#[test]
fn another_site_writes_by_no_path() -> Result<()> {
    if tests_skip::lacks(&["curl"]) {
        return Ok(());
    }
    let cluster = Cluster::up(1, 0)?;
    for (method, path, site, expected) in [
        ("DELETE", "/api/v1/namespaces/none", "same-origin", "404"),
        ("DELETE", "/api/v1/namespaces/none", "cross-site", "403"),
        ("DELETE", "/apis/rbac.authorization.k8s.io/v1/clusterroles/none", "cross-site", "403"),
        ("POST", "/trireme/reencrypt", "cross-site", "403"),
        ("GET", "/api/v1/namespaces", "cross-site", "200"),
    ] {
        let output = Command::new("curl")
            .args(
                "-s -o /dev/null -w %{http_code} --cacert ca.crt --cert admin.crt --key admin.key"
                    .split(' '),
            )
            .args([
                "-X",
                method,
                "-H",
                &format!("sec-fetch-site: {site}"),
                &format!("https://{}{path}", cluster.api(0)),
            ])
            .current_dir(cluster.dir())
            .output()?;
        assert_eq!(String::from_utf8(output.stdout)?, expected, "{method} {path}, {site}");
    }
    Ok(())
}
