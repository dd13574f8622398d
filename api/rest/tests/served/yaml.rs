//! Requests and responses in YAML. `api/schema/tests/yaml.rs` checks how YAML is read.

use api_json::json;
use http::Method;

use crate::server::Server;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const MAP: &str =
    "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: one\ndata:\n  a: \"1\"\n  0644: b\n";

fn utf16(text: &str) -> Vec<u8> {
    [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

#[tokio::test]
async fn the_first_document_of_a_body_counts_in_every_verb() {
    let server = Server::new().await;
    let (one, applied) = (format!("{MAPS}/one"), format!("{MAPS}/one?fieldManager=m&force=true"));
    let yaml = [("content-type", "application/yaml")];
    let apply = [("content-type", "application/apply-patch+yaml")];
    let bodies = [
        MAP.as_bytes().to_vec(),
        format!("{MAP}---\n").into_bytes(),
        format!("---\n{MAP}...\n").into_bytes(),
        format!("{MAP}---\nkind: Secret\nmetadata: [\n").into_bytes(),
        format!("\u{feff}{MAP}").into_bytes(),
        utf16(MAP),
        utf16(&MAP.replace('\n', "\r\n")),
    ];
    for body in bodies {
        let shown = String::from_utf8_lossy(&body).into_owned();
        let expected = json!({"a": "1", "420": "b"});
        for (method, path, headers) in [
            (Method::POST, MAPS, &yaml),
            (Method::PUT, one.as_str(), &yaml),
            (Method::PATCH, applied.as_str(), &apply),
        ] {
            let object = server.send(method.clone(), path, headers, body.clone()).await.ok();
            assert_eq!(object["data"], expected, "{method} {shown}");
        }
        let options =
            format!("gracePeriodSeconds: 0\npreconditions: {{resourceVersion: \"{}\"}}\n---\n", 1);
        let refused = server.send(Method::DELETE, &one, &yaml, options).await;
        assert_eq!(refused.refusal().0, 409, "options in YAML");
        server.send(Method::DELETE, &one, &yaml, "gracePeriodSeconds: 0\n---\n").await.ok();
    }
}

#[tokio::test]
async fn an_empty_document_is_an_object_without_fields() {
    let server = Server::new().await;
    let yaml = [("content-type", "application/yaml")];
    for body in ["", "# nothing\n", "---\n", "null"] {
        let (code, _, message) = server.send(Method::POST, MAPS, &yaml, body).await.refusal();
        assert!(
            code == 422 && message.contains("metadata.name: Required value"),
            "{body:?}: {code} {message}"
        );
    }
}

#[tokio::test]
async fn a_refusal_names_the_line_and_nothing_of_the_body() {
    let server = Server::new().await;
    let yaml = [("content-type", "application/yaml")];
    let check = |body: &'static [u8], expected: &'static str| {
        let server = &server;
        async move {
            let (code, _, message) = server.send(Method::POST, MAPS, &yaml, body).await.refusal();
            assert_eq!((code, message.as_str()), (400, expected));
        }
    };
    check(
        b"kind: ConfigMap\nmetadata: name: x\n",
        "the object provided is unrecognized (must be of type ConfigMap): yaml: line 2: mapping values are not allowed in this context",
    )
    .await;
    check(
        b"\xff\xfea",
        "the object provided is unrecognized (must be of type ConfigMap): yaml: incomplete UTF-16 character",
    )
    .await;
    check(
        b"kind: ConfigMap\nmetadata: {name: x}\ndata: {a: on}\n",
        "ConfigMap in version \"v1\" cannot be handled as a ConfigMap: json: cannot unmarshal bool into Go struct field ConfigMap.data of type string",
    )
    .await;
    let twice = "metadata: {name: x}\ndata:\n  a: b\n  a: c\n";
    let answer = server.send(Method::POST, MAPS, &yaml, twice).await;
    assert_eq!(answer.headers["warning"], "299 - \"line 4: key \\\"a\\\" already set in map\"");
    assert_eq!(answer.ok()["data"], json!({"a": "c"}));
}

#[tokio::test]
async fn responses_in_yaml_say_the_same_as_in_json() {
    const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
    let server = Server::new().await;
    let texts = [
        "",
        "No",
        "0644",
        "1e3",
        "~",
        "<<",
        "a: b",
        "a #b",
        "a:",
        "- a",
        "a\nb\n",
        "# a\n\n  b: c\n---",
        "a\r\nb\r\n",
        "a\n\n",
        " a\nb",
        "\na",
        "a\n ",
        "a\n\tb",
        "\u{85}\u{7f}\u{2028}",
        "é",
    ];
    let mut data = json!({"texts": texts, "nested": [[1, [true]], {}, [], null, 0.5, {"a": [{"b": 1, "c": 2}]}]});
    for key in texts.into_iter().chain([&*"k".repeat(2000)]) {
        data[key] = json!([1]);
    }
    data["deep"] = (0..20).fold(json!("a"), |inner, _| json!({"a": [inner]}));
    // A list of these takes several chunks.
    data["large"] = "a".repeat(300_000).into();
    for name in ["a", "b"] {
        server
            .post(REVISIONS, &json!({"metadata": {"name": name}, "revision": 1, "data": data}))
            .await
            .ok();
    }
    for suffix in ["", "/a", "/missing", "?labelSelector=none"] {
        let path = format!("{REVISIONS}{suffix}");
        let answer = server.send(Method::GET, &path, &[("accept", "application/yaml")], "").await;
        assert_eq!(answer.content_type(), "application/yaml");
        assert!(answer.body.starts_with(b"apiVersion: "), "{path}");
        assert!(
            api_schema::parse::yaml(&answer.body).unwrap().value == server.get(&path).await.json(),
            "{path}"
        );
    }
    let all = server.send(Method::GET, REVISIONS, &[("accept", "application/yaml")], "").await;
    assert!(String::from_utf8_lossy(&all.body).contains("\n    - |\n      a\n      b\n"));
    let table = server
        .send(
            Method::GET,
            REVISIONS,
            &[("accept", "application/yaml;as=Table;g=meta.k8s.io;v=v1")],
            "",
        )
        .await;
    assert_eq!(api_schema::parse::yaml(&table.body).unwrap().value["rows"][1]["cells"][0], "b");
}
