//! `serviceaccounts/token`: TokenRequest, a token for an account that may be bound to a pod, Secret
//! or node.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::core::secret::SECRET;
use api_kinds::pod::POD;
use api_kinds::{Cause, FeatureGates, Gate, Kind, Reason};
use api_types::authentication::{
    BoundObjectReference, TokenRequest, TokenRequestSpec, TokenRequestStatus,
};
use api_types::core::Pod;
use api_types::meta::{ObjectMeta, PartialObjectMetadata};
use api_types::{Null, Time, View, fill, typed};
use axum::response::Response;
use http::{Method, StatusCode};
use raft_state::Snapshot;

use crate::admission::{self, Operation, Request};
use crate::handlers::decode;
use crate::request::{Context, Query, RequestBody};
use crate::response::json as respond;
use crate::storage::{codec, read};
use crate::token::claims::{Claims, Reference};
use crate::{Api, Status, StatusReason};

const GROUP: &str = "authentication.k8s.io";
/// Kubernetes' default and limits of `expirationSeconds`.
const DEFAULT_S: i64 = 3600;
const SHORTEST_S: i64 = 600;
const LONGEST_S: i64 = 1 << 32;
/// The life that admission asks for in a pod's default token. As in kube-apiserver, this odd number
/// marks a token to extend.
const POD_DEFAULT_S: i64 = 3607;
/// The life of an extended token: kube-apiserver's year.
const EXTENDED_S: i64 = 365 * 86_400;

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: &str,
    query: &Query,
    body: &RequestBody,
) -> Result<Response, Status> {
    if *method != Method::POST {
        return Err(Status::method_not_allowed());
    }

    let (mut request, mut warnings) = decode::of_subresource::<TokenRequest>(
        context,
        "io.k8s.api.authentication.v1.TokenRequest",
        body,
    )?;

    let snapshot =
        read::snapshot_for(api, context, &Query { resource_version: None, ..query.clone() })
            .await?;
    let account = reference(&look_up(&snapshot, context.kind, &context.namespace, name)?);

    fill!(request, api_version: format!("{GROUP}/v1"), kind: "TokenRequest");
    let admitted = Request::subresource(context, Operation::Create, name, "token");
    warnings.extend(admission::admit(api, &admitted, request.json_mut()).await?);
    let issuer = api.config.issuer.url().to_owned();
    let own_audiences = api.config.issuer.own_audiences();
    default_and_validate(
        context,
        &api.config.gates,
        name,
        &account.uid,
        &own_audiences,
        &mut request,
    )?;

    let seconds = request.spec().expiration_seconds().unwrap_or(DEFAULT_S);
    let now_us = api.now_us();
    let mut claims = Claims {
        issuer,
        audiences: request.spec().audiences().to_vec(),
        issued_at_s: now_us / 1_000_000,
        expires_at_s: now_us / 1_000_000 + seconds,
        warn_after_s: None,
        id: api.config.uid(),
        namespace: context.namespace.clone(),
        account,
        pod: None,
        secret: None,
        node: None,
    };
    bind(context, &snapshot, name, request.spec().bound_object_ref(), &mut claims)?;

    // Some programs read their token only once. The response keeps the requested time, so that
    // nodes still renew the file.
    let is_for_api = claims.audiences.iter().all(|audience| own_audiences.contains(audience));
    if seconds == POD_DEFAULT_S && claims.pod.is_some() && is_for_api {
        claims.warn_after_s = Some(claims.expires_at_s);
        claims.expires_at_s = claims.issued_at_s + EXTENDED_S;
    }

    request.metadata_mut().set_creation_timestamp(Time::at(now_us));
    request.set_status(typed!(TokenRequestStatus {
        token: claims.sign(&*api.config.tokens),
        expiration_timestamp: Time::at(now_us + seconds * 1_000_000),
    }));
    Ok(respond(StatusCode::CREATED, request.json().to_string(), &warnings))
}

fn look_up(
    snapshot: &Snapshot,
    kind: &'static Kind,
    namespace: &str,
    name: &str,
) -> Result<Value, Status> {
    let entry = snapshot
        .get(kind.key(namespace, name).as_bytes())
        .ok_or_else(|| Status::not_found(kind, name))?;
    codec::decode(kind, entry)
}

fn reference(object: &Value) -> Reference {
    let metadata = PartialObjectMetadata::of(object).metadata();
    Reference { name: metadata.name().to_owned(), uid: metadata.uid().to_owned() }
}

fn default_and_validate(
    context: &Context,
    gates: &FeatureGates,
    name: &str,
    uid: &str,
    audiences: &[String],
    request: &mut TokenRequest,
) -> Result<(), Status> {
    for (field, wanted) in [(ObjectMeta::NAME, name), (ObjectMeta::NAMESPACE, &context.namespace)] {
        let given = request.metadata().get(field);
        if !given.is_empty() && given != wanted {
            let message = format!(
                "Invalid value: {given:?}: must match the service account {field} if specified"
            );
            return Err(invalid(name, format!("metadata.{field}"), message));
        }
        request.metadata_mut().set(field, wanted);
    }

    let given = request.metadata().uid();
    if !given.is_empty()
        && given != uid
        && gates.enabled(Gate::TokenRequestServiceAccountUIDValidation)
    {
        let why = format!(
            "the UID in the token request ({given}) does not match the UID of the service account ({uid})"
        );
        let message =
            format!("Operation cannot be fulfilled on TokenRequest.{GROUP} {name:?}: {why}");
        return Err(Status::new(409, StatusReason::Conflict, message));
    }
    request.metadata_mut().set_uid(uid);

    let spec = request.spec_mut();
    if spec.audiences().is_empty() {
        spec.set_audiences(audiences);
    }
    spec.set_default(TokenRequestSpec::EXPIRATION_SECONDS, DEFAULT_S);
    spec.set_default(TokenRequestSpec::BOUND_OBJECT_REF, Null);

    if !spec.attestations().is_empty() {
        let why = "attestations may only be specified with a webhook bound object reference";
        let message = format!("Invalid value: {}: {why}", spec.attestations().json());
        return Err(invalid("", "spec.attestations".to_owned(), message));
    }
    let seconds = spec.expiration_seconds().unwrap_or(0);
    let refused = match seconds {
        ..SHORTEST_S => "may not specify a duration less than 10 minutes",
        SHORTEST_S..=LONGEST_S => return Ok(()),
        _ => "may not specify a duration larger than 2^32 seconds",
    };
    let message = format!("Invalid value: {seconds}: {refused}");
    Err(invalid("", "spec.expirationSeconds".to_owned(), message))
}

fn invalid(name: &str, field: String, message: String) -> Status {
    let cause = Cause { reason: Reason::Invalid, field, message };
    Status::invalid_virtual(GROUP, "TokenRequest", name, &vec![cause])
}

/// Binds claims to the object that the request names. A node gets tokens for the accounts of its
/// own pods only.
fn bind(
    context: &Context,
    snapshot: &Snapshot,
    account: &str,
    wanted: &BoundObjectReference,
    claims: &mut Claims,
) -> Result<(), Status> {
    let node = context.identity.node();
    let refuse = |why: String| Err(Status::forbidden(context.kind, account, &why));
    if !wanted.is_present() {
        return match node {
            Some(node) => refuse(format!("node {node:?} requested a token not bound to a pod")),
            None => Ok(()),
        };
    }

    let kind = match (wanted.api_version(), wanted.kind()) {
        ("" | "v1", "Pod") => &POD,
        ("" | "v1", "Secret") => &SECRET,
        ("" | "v1", "Node") => &NODE,
        (version, kind) => {
            let (group, version) = version.split_once('/').unwrap_or(("", version));
            return Err(Status::bad_request(format!(
                "cannot bind token to object of type {group}/{version}, Kind={kind}"
            )));
        }
    };
    let namespace = if kind.namespaced() { &*claims.namespace } else { "" };
    let found = look_up(snapshot, kind, namespace, wanted.name())?;
    let bound = reference(&found);
    if !wanted.uid().is_empty() && wanted.uid() != bound.uid {
        let why = format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object might have been deleted and then recreated",
            wanted.uid()
        );
        return Err(Status::conflict(kind, wanted.name(), &why));
    }

    let runs_on = Pod::of(&found).spec().node_name();
    match node {
        Some(node) if kind.kind != "Pod" => {
            return refuse(format!("node {node:?} requested a token not bound to a pod"));
        }
        Some(node) if runs_on != node => {
            return refuse(format!(
                "node {node:?} requested a token bound to a pod scheduled on a different node"
            ));
        }
        _ => {}
    }

    match kind.kind {
        "Pod" => {
            if Pod::of(&found).spec().service_account_name() != account {
                return Err(Status::bad_request(format!(
                    "cannot bind token for serviceaccount {account:?} to pod running with different serviceaccount name."
                )));
            }
            claims.pod = Some(bound);
            claims.node = look_up(snapshot, &NODE, "", runs_on).ok().map(|node| reference(&node));
        }
        "Secret" => claims.secret = Some(bound),
        _ => claims.node = Some(bound),
    }
    Ok(())
}
