//! Lists as metadata and as tables: their items, and the allocations that they take.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use api_json::{Value, json};
use http::Method;

use crate::server::{Answer, Server};

const PODS: &str = "/api/v1/namespaces/default/pods";
const METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const METADATA_PROTOBUF: &str =
    "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";

thread_local! {
    static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
}

/// Counts for each thread, because tests run side by side.
struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: it passes every call on unchanged, and its counter does not allocate.
#[expect(unsafe_code, reason = "an allocator")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}

async fn list(server: &Server, path: &str, accept: &str) -> Answer {
    server.send(Method::GET, path, &[("accept", accept)], "").await
}

/// A server with this many pods, whose managedFields have an object for each of their variables.
async fn with_pods(count: usize, variables: usize) -> Server {
    let server = Server::new().await;
    let account = json!({"metadata": {"name": "default"}});
    server.post("/api/v1/namespaces/default/serviceaccounts", &account).await.ok();
    let env = (0..variables).map(|number| json!({"name": format!("V{number}"), "value": "v"}));
    let env: Vec<Value> = env.collect();
    for number in 0..count {
        let pod = json!({
            "metadata": {"name": format!("p{number}"), "annotations": {"a": "\"},\u{e9}"}},
            "spec": {"containers": [{"name": "c", "image": "nginx", "env": env.clone()}]},
        });
        server.post(PODS, &pod).await.ok();
    }
    server
}

#[tokio::test]
async fn items_and_rows_carry_what_single_objects_do() {
    let server = with_pods(1, 2).await;
    // This kind is stored as another version, with other annotations.
    let scalers = "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers";
    let scaler = json!({
        "metadata": {"name": "p0"},
        "spec": {
            "scaleTargetRef": {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"},
            "maxReplicas": 2,
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": 5}},
        },
    });
    server.post(&scalers.replace("/v1/", "/v2/"), &scaler).await.ok();

    for path in [PODS, scalers] {
        let single = format!("{path}/p0");
        let metadata = list(&server, &single, &METADATA.replace("List", "")).await.ok();
        assert!(metadata["metadata"]["managedFields"].is_array(), "{metadata}");
        assert_eq!(list(&server, path, METADATA).await.ok()["items"], json!([metadata]));

        for include in ["None", "Metadata", "Object"] {
            let row = async |path: &str| {
                let path = format!("{path}?includeObject={include}");
                list(&server, &path, TABLE).await.ok()["rows"][0].clone()
            };
            let listed = row(path).await;
            let alone = row(&single).await;
            assert_eq!(listed["object"], alone["object"], "{path} with {include}");
            // Later cells have the age.
            assert_eq!(listed["cells"][0], "p0");
            assert_eq!(listed["cells"][1], alone["cells"][1]);
        }
    }
}

#[tokio::test]
async fn a_list_decodes_only_what_its_form_shows() {
    const COUNT: usize = 50;
    const VARIABLES: usize = 100;
    let server = with_pods(COUNT, VARIABLES).await;

    // Decoding a pod takes an allocation for each variable.
    for (accept, allocations_max) in [(METADATA, 20), (METADATA_PROTOBUF, 20), (TABLE, 50)] {
        assert!(list(&server, PODS, accept).await.code.is_success());
        let before = ALLOCATIONS.get();
        assert!(list(&server, PODS, accept).await.code.is_success());
        let allocations = (ALLOCATIONS.get() - before) / COUNT;
        assert!(allocations <= allocations_max, "{allocations} as {accept}");
    }
}
