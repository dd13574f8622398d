//! The three APIs, with the same four calls on each. An item is a ConfigMap in a namespace, or the
//! key `/namespace/name`.

use api_proto::etcd::etcdserverpb as etcd;
use api_proto::v1;
use axum::body::Bytes;
use http::Method;

use super::call::Call;
use super::grpc_verbs::from_message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Rest,
    /// `trireme.v1.Store`.
    Grpc,
    Etcd,
}

impl Api {
    /// Creates or replaces an item. The value must need no escaping in JSON.
    pub(super) fn write(self, namespace: &str, name: &str, value: String) -> Call {
        let key = key(namespace, name);
        match self {
            Self::Rest => {
                let path = format!("{}/{name}?fieldManager=sweep", config_maps(namespace));
                let call = Call::rest("apply", Method::PATCH, path, config_map(name, &value));
                Call { content_type: "application/apply-patch+yaml", ..call }
            }
            Self::Grpc => {
                let put = v1::Op {
                    op: Some(v1::op::Op::Put(v1::PutOp { key, value: value.into(), lease: 0 })),
                };
                from_message(
                    "trireme.v1.Store.Txn",
                    &v1::TxnRequest { then: vec![put], ..Default::default() },
                )
            }
            Self::Etcd => from_message(
                "etcdserverpb.KV.Put",
                &etcd::PutRequest { key, value: value.into(), ..Default::default() },
            ),
        }
    }

    pub(super) fn read(self, namespace: &str, name: &str) -> Call {
        let key = key(namespace, name);
        match self {
            Self::Rest => Call::get("get", format!("{}/{name}", config_maps(namespace))),
            Self::Grpc => {
                from_message("trireme.v1.Store.Get", &v1::GetRequest { key, freshness: None })
            }
            Self::Etcd => from_message(
                "etcdserverpb.KV.Range",
                &etcd::RangeRequest { key, ..Default::default() },
            ),
        }
    }

    pub(super) fn list(self, namespace: &str) -> Call {
        let (start, end) = key_range(namespace);
        match self {
            Self::Rest => Call::get("list", config_maps(namespace)),
            Self::Grpc => {
                let keys = Some(v1::KeyRange { start, end: Some(v1::key_range::End::Before(end)) });
                from_message(
                    "trireme.v1.Store.List",
                    &v1::ListRequest { keys, ..Default::default() },
                )
            }
            Self::Etcd => {
                let request =
                    etcd::RangeRequest { key: start, range_end: end, ..Default::default() };
                from_message("etcdserverpb.KV.Range", &request)
            }
        }
    }

    pub(super) fn watch(self, namespace: &str, name: &str) -> Call {
        let key = key(namespace, name);
        match self {
            Self::Rest => {
                // A day is longer than any phase.
                let query =
                    format!("watch=true&timeoutSeconds=86400&fieldSelector=metadata.name%3D{name}");
                Call::get("watch", format!("{}?{query}", config_maps(namespace)))
            }
            Self::Grpc => {
                let keys = Some(v1::KeyRange { start: key, end: None });
                from_message(
                    "trireme.v1.Store.Watch",
                    &v1::WatchRequest { keys, ..Default::default() },
                )
            }
            Self::Etcd => etcd_watch(etcd::WatchCreateRequest { key, ..Default::default() }),
        }
    }
}

pub(super) fn etcd_watch(request: etcd::WatchCreateRequest) -> Call {
    let request_union = Some(etcd::watch_request::RequestUnion::CreateRequest(request));
    from_message("etcdserverpb.Watch.Watch", &etcd::WatchRequest { request_union })
}

/// The first key of a namespace, and the first key after it.
pub(super) fn key_range(namespace: &str) -> (Bytes, Bytes) {
    (key(namespace, ""), format!("/{namespace}0").into())
}

/// The dry run of creating a ConfigMap. It goes through admission and audit, and leaves the store
/// as it is.
pub(super) fn dry_run(namespace: &str, value_bytes: usize) -> Call {
    let path = format!("{}?dryRun=All", config_maps(namespace));
    Call::rest("create", Method::POST, path, config_map("large", &"x".repeat(value_bytes)))
}

fn key(namespace: &str, name: &str) -> Bytes {
    format!("/{namespace}/{name}").into()
}

fn config_maps(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/configmaps")
}

fn config_map(name: &str, value: &str) -> String {
    format!(
        r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"{name}"}},"data":{{"value":"{value}"}}}}"#
    )
}
