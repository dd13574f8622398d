//! Runs the built-in plugins on this member's state, and checks the permissions that they require.

use api_admission::{Cluster, Outcome, Permission, Refusal, Review, validate_admin_access};
use api_json::Value;
use api_kinds::pod::POD;
use api_kinds::{Causes, Kind};
use raft_state::store::ReadLevel;
use raft_state::{Entry, Snapshot};

use super::request::Request;
use crate::access::first_attempt::FirstAttempt;
use crate::authorization::Attributes;
use crate::authorization::chain::authorize;
use crate::storage::{cached_forms, codec};
use crate::{Api, Status, audit};

pub(super) async fn mutate(
    api: &Api,
    request: &Request<'_>,
    object: &mut Value,
    warnings: &mut Vec<String>,
) -> Result<(), Status> {
    run(api, request, &mut |review| api.config.admission.mutate(review, object), warnings).await
}

pub(super) async fn validate(
    api: &Api,
    request: &Request<'_>,
    object: &Value,
    warnings: &mut Vec<String>,
) -> Result<(), Status> {
    run(api, request, &mut |review| api.config.admission.validate(review, object), warnings).await
}

/// Validation errors about the `adminAccess` of a claim or its template.
pub(super) async fn check_admin_access(
    api: &Api,
    request: &Request<'_>,
    object: &Value,
) -> Result<Causes, Status> {
    let check = |snapshot| {
        run_on(api, snapshot, request, &mut |review| validate_admin_access(review, object)).0
    };
    let mut result = check(api.store.snapshot());
    if result.is_err() {
        result = check(current_snapshot(api, request).await?);
    }
    match result {
        Ok(()) => Ok(Causes::new()),
        Err(Refusal::Invalid(causes)) => Ok(causes),
        Err(other) => Err(request.refused(other)),
    }
}

/// Runs either the mutating or the validating plugins.
type Phase<'a> = dyn FnMut(&mut Review<'_>) -> Result<(), Refusal> + Send + 'a;

async fn run(
    api: &Api,
    request: &Request<'_>,
    phase: &mut Phase<'_>,
    warnings: &mut Vec<String>,
) -> Result<(), Status> {
    let (mut result, mut outcome) = run_on(api, api.store.snapshot(), request, phase);
    if result.is_err() {
        // The snapshot may be old, and miss a namespace that was just created on another member.
        (result, outcome) = run_on(api, current_snapshot(api, request).await?, request, phase);
    }
    for (key, value) in &outcome.annotations {
        audit::annotate(key, value);
    }
    result.map_err(|refusal| request.refused(refusal))?;

    for permission in outcome.permissions {
        if !request.context.trusted && !Box::pin(is_granted(api, request, &permission)).await {
            return Err(request.refused(Refusal::Forbidden(permission.refusal)));
        }
    }
    warnings.append(&mut outcome.warnings);
    Ok(())
}

fn run_on(
    api: &Api,
    snapshot: Snapshot,
    request: &Request<'_>,
    phase: &mut Phase<'_>,
) -> (Result<(), Refusal>, Outcome) {
    let Request { context, operation, subresource, name, old, .. } = *request;
    let mut review = Review {
        kind: context.kind,
        operation,
        subresource,
        namespace: &context.namespace,
        name,
        old: old.unwrap_or_default(),
        user: &context.identity.user,
        node: context.identity.node(),
        cluster: &StoredObjects { snapshot, first_attempt: context.unconfirmed() },
        settings: &api.config.admission_settings.plugins,
        outcome: Outcome::default(),
    };
    (phase(&mut review), review.outcome)
}

/// A snapshot with every write that was acknowledged so far.
pub(super) async fn current_snapshot(api: &Api, request: &Request<'_>) -> Result<Snapshot, Status> {
    let read = api.store.read(ReadLevel::Linearizable, request.context.deadline).await;
    read.map_err(|error| Status::from_read_error(&error, None))
}

async fn is_granted(api: &Api, request: &Request<'_>, permission: &Permission) -> bool {
    let context = request.context;
    let Permission { verbs, resource, namespace, names, .. } = permission;
    for verb in verbs {
        for name in names {
            let attributes = Attributes {
                plural: resource,
                ..Attributes::of_kind(verb, context.kind, "", namespace, name)
            };
            if authorize(api, &context.identity, attributes, context.deadline).await.allowed {
                return true;
            }
        }
    }
    false
}

/// The objects that plugins look up.
struct StoredObjects<'a> {
    snapshot: Snapshot,
    first_attempt: Option<&'a FirstAttempt>,
}

impl StoredObjects<'_> {
    /// The key or prefix that a plugin is about to read. The precondition of a first attempt covers
    /// only policies, so any other key ends the attempt.
    fn reading(&self, key: String) -> String {
        if let Some(attempt) = self.first_attempt
            && !raft_state::is_policy(key.as_bytes())
        {
            attempt.give_up();
        }
        key
    }
}

impl Cluster for StoredObjects<'_> {
    fn get(&self, kind: &Kind, namespace: &str, name: &str) -> Option<Value> {
        self.snapshot
            .get(self.reading(kind.key(namespace, name)).as_bytes())
            .map(|entry| decoder(kind)(entry))
    }

    fn list(
        &self,
        kind: &Kind,
        namespace: &str,
        max: usize,
    ) -> Box<dyn ExactSizeIterator<Item = Value>> {
        let prefix = if namespace.is_empty() { kind.key_prefix() } else { kind.key(namespace, "") };
        let prefix = self.reading(prefix);
        let entries: Vec<_> =
            self.snapshot.range(prefix.as_bytes(), None).take(max).cloned().collect();
        let decode = decoder(kind);
        Box::new(entries.into_iter().map(move |entry| decode(&entry)))
    }
}

/// Pods are too many, and looked up too rarely, to be kept in decoded form.
fn decoder(kind: &Kind) -> fn(&Entry) -> Value {
    if kind.is(&POD) {
        |entry| codec::decode(&POD, entry).unwrap_or_default()
    } else {
        cached_forms::decoded
    }
}
