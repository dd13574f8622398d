//! A call about one object as its REST request, and the response as a message.

use api_json::json;
use api_proto::v1;
use api_proto::v1::patch_object_request::Type as PatchType;
use axum::response::Response;
use bytes::Bytes;
use http::Method;
use serde::Deserialize;
use tonic::Status;

use crate::rest_call::{RestCall, invalid, parse, path, read};

const JSON: &str = "application/json";

pub(super) struct ObjectCall {
    pub(super) call: RestCall,
    pub(super) method: Method,
    pub(super) target: v1::ObjectRef,
}

impl ObjectCall {
    pub(super) fn new(
        call: RestCall,
        method: Method,
        target: Option<v1::ObjectRef>,
    ) -> Result<Self, Status> {
        let mut target = target.unwrap_or_default();
        if method == Method::POST && target.subresource.is_empty() {
            target.name.clear();
        } else if target.name.is_empty() {
            return Err(invalid("target.name is required"));
        }
        Ok(Self { call, method, target })
    }

    pub(super) fn create(call: RestCall, write: v1::WriteObjectRequest) -> Result<Self, Status> {
        let call = call.with_options(write.options).with_body(JSON, write.json);
        Self::new(call, Method::POST, write.target)
    }

    pub(super) fn update(call: RestCall, write: v1::WriteObjectRequest) -> Result<Self, Status> {
        let call = call.with_options(write.options).with_body(JSON, write.json);
        Self::new(call, Method::PUT, write.target)
    }

    pub(super) fn patch(call: RestCall, patch: v1::PatchObjectRequest) -> Result<Self, Status> {
        let patch_type =
            PatchType::try_from(patch.r#type).map_err(|error| invalid(format!("type: {error}")))?;
        let media_type = match patch_type {
            PatchType::Merge => "application/merge-patch+json",
            PatchType::Json => "application/json-patch+json",
            PatchType::StrategicMerge => "application/strategic-merge-patch+json",
            PatchType::Apply => "application/apply-patch+yaml",
        };
        let call = call.with_options(patch.options).with_if(patch.force, "force", "true");
        Self::new(call.with_body(media_type, patch.patch), Method::PATCH, patch.target)
    }

    pub(super) fn delete(call: RestCall, delete: v1::DeleteObjectRequest) -> Result<Self, Status> {
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let options = json!({
            "dryRun": delete.dry_run.then_some(["All"]),
            "gracePeriodSeconds": delete.grace_period_seconds,
            "propagationPolicy": given(delete.propagation_policy),
            "preconditions": {"uid": given(delete.uid), "resourceVersion": given(delete.resource_version)},
        });
        Self::new(call.with_body(JSON, options.to_string().into()), Method::DELETE, delete.target)
    }

    pub(super) fn into_request(self) -> Result<http::Request<Bytes>, Status> {
        self.call.into_request(self.method, &path(&self.target)?)
    }
}

/// The message of a successful response, with its warnings.
pub(super) async fn object_of(response: Response) -> Result<v1::Object, Status> {
    // A warning of Kubernetes is `299 - "text"`.
    let headers = response.headers().get_all(http::header::WARNING).iter();
    let warnings =
        headers.filter_map(|value| parse(value.as_bytes().strip_prefix(b"299 - ")?).ok()).collect();
    Ok(v1::Object { warnings, ..object(read(response).await?)? })
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
}

pub(super) fn object(json: Bytes) -> Result<v1::Object, Status> {
    #[derive(Deserialize)]
    struct Head {
        #[serde(default)]
        metadata: Metadata,
    }
    Ok(v1::Object {
        resource_version: parse::<Head>(&json)?.metadata.resource_version,
        json,
        warnings: Vec::new(),
    })
}
