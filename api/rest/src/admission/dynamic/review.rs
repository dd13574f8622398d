//! A request as one webhook or policy sees it: in the version that its rules name, and for `/scale` as a Scale.

use api_admission::Operation;
use api_crd::CustomVersion;
use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::path::{remove, set, text};
use api_schema::{FieldValidation, Schema, fill_zero_values};

use super::attempt::{Attempt, Phase};
use crate::admission::request::Request;
use crate::request::ObjectType;
use crate::{Status, custom};

/// Metadata that the server sets. Mutations of them have no effect.
const SERVER_FIELDS: [&str; 6] =
    ["uid", "resourceVersion", "generation", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"];

pub(super) struct Review<'a> {
    pub(super) attempt: &'a Attempt<'a>,
    version: &'static Kind,
    custom: Option<CustomVersion>,
    pub(super) object: Value,
    pub(super) old: Value,
    /// The AdmissionRequest, without its uid and its objects.
    pub(super) attributes: Value,
}

impl<'a> Review<'a> {
    pub(super) async fn new(attempt: &'a Attempt<'a>, version: &'static Kind, object: &Value) -> Result<Self, Status> {
        let request = attempt.request;
        let custom =
            request.context.custom().and_then(|own| own.resource().versions().find(|other| other.kind().is(version)));
        let mut review = Self {
            attempt,
            version,
            custom,
            object: Value::Null,
            old: Value::Null,
            attributes: attributes(request, version),
        };
        review.object = review.present(object.clone()).await?;
        for field in hidden_fields(attempt, object) {
            remove(&mut review.object["metadata"], field);
        }
        review.old = review.present(request.old.cloned().unwrap_or_default()).await?;
        Ok(review)
    }

    /// The type of the object; `None` when a subresource has one of its own.
    fn object_type(&self) -> Option<ObjectType<'_>> {
        (self.attributes["kind"]["kind"] == self.version.kind)
            .then(|| self.custom.as_ref().map_or(self.version.into(), Into::into))
    }

    /// The schema of the object; `None` for the options of a connection.
    pub(super) fn schema(&self) -> Option<Schema<'_>> {
        if let Some(ty) = self.object_type() {
            return ty.schema().ok();
        }
        let [group, version, kind] = object_kind(self.version, self.attempt.request.subresource);
        Schema::named(&format!(
            "io.k8s.api.{}.{version}.{kind}",
            if group.is_empty() { "core" } else { group.trim_end_matches(".k8s.io") }
        ))
    }

    async fn present(&self, mut object: Value) -> Result<Value, Status> {
        let Request { context, subresource, .. } = *self.attempt.request;
        if object.is_null() {
            return Ok(object);
        }
        if subresource == "scale" {
            object = context.object_type().scale_of(&object);
        }
        self.convert(&mut object, context.kind, self.version, self.custom.as_ref()).await?;
        // Patches count on the empty structs that Go writes, such as a container's `resources`.
        self.schema().into_iter().for_each(|schema| fill_zero_values(schema, &mut object));
        Ok(object)
    }

    async fn convert(
        &self,
        object: &mut Value,
        from: &Kind,
        to: &Kind,
        custom: Option<&CustomVersion>,
    ) -> Result<(), Status> {
        match custom {
            _ if from.is(to) || self.object_type().is_none() => {}
            Some(to) => custom::convert(self.attempt.api, to, std::slice::from_mut(object)).await?,
            None => {
                from.stored_as.iter().for_each(|conversion| (conversion.to_storage)(object));
                to.stored_as.iter().for_each(|conversion| (conversion.from_storage)(object));
            }
        }
        let [group, version, kind] = object_kind(to, self.attempt.request.subresource);
        set(object, "apiVersion", if group.is_empty() { version.into() } else { format!("{group}/{version}").into() });
        set(object, "kind", kind.into());
        Ok(())
    }

    /// Takes a mutated object, once it is checked, pruned and defaulted. Returns whether it differs.
    pub(super) fn mutate(&mut self, mut mutated: Value) -> Result<bool, String> {
        let Some(schema) = self.schema() else { return Ok(false) };
        let checked = match self.object_type() {
            Some(ty) => ty.prune(&mut mutated, &[], FieldValidation::Ignore).map(|_| ty.default(&mut mutated)),
            None => api_schema::check(schema, &mut mutated, &[], FieldValidation::Ignore).map(drop),
        };
        checked.map_err(|error| error.to_string())?;
        fill_zero_values(schema, &mut mutated);
        self.keep_identity(&mut mutated["metadata"])?;
        Ok(std::mem::replace(&mut self.object, mutated) != self.object)
    }

    fn keep_identity(&self, metadata: &mut Value) -> Result<(), String> {
        let before = &self.object["metadata"];
        let is_new = self.old.is_null() && self.attempt.request.subresource.is_empty();
        if let Some(field) = ["namespace"]
            .into_iter()
            .chain((!is_new).then_some("name"))
            .find(|field| metadata[*field] != before[*field])
        {
            return Err(format!("metadata.{field} may not be changed by admission"));
        }
        for field in SERVER_FIELDS {
            match before.get(field) {
                Some(value) => set(metadata, field, value.clone()),
                None => drop(remove(metadata, field)),
            }
        }
        Ok(())
    }

    /// Puts the object back into the request, in the request's own version.
    pub(super) async fn write_back(&self, object: &mut Value) -> Result<(), Status> {
        let Request { context, subresource, .. } = *self.attempt.request;
        if subresource == "scale" {
            return context.object_type().set_scale(object, &self.object).map_err(Status::internal);
        }
        let before = std::mem::replace(object, self.object.clone());
        for field in hidden_fields(self.attempt, &before) {
            if text(&object["metadata"], field).is_empty() {
                object["metadata"][*field] = before["metadata"][*field].clone();
            }
        }
        self.convert(object, self.version, context.kind, context.custom()).await
    }
}

/// What a new object does not have yet when kube-apiserver shows it to mutators. Webhooks tell a creation by it.
fn hidden_fields(attempt: &Attempt<'_>, object: &Value) -> &'static [&'static str] {
    let request = attempt.request;
    if attempt.phase != Phase::Mutating || request.operation != Operation::Create || !request.subresource.is_empty() {
        &[]
    } else if request.is_name_generated && object["metadata"]["name"] == request.name {
        &["uid", "creationTimestamp", "name"]
    } else {
        &["uid", "creationTimestamp"]
    }
}

pub(super) fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::Create => "CREATE",
        Operation::Update => "UPDATE",
        Operation::Delete => "DELETE",
        Operation::Connect => "CONNECT",
    }
}

/// Group, version and kind of what is sent to a subresource.
fn object_kind(resource: &Kind, subresource: &str) -> [&'static str; 3] {
    let found = resource.subresources.iter().find(|known| known.name == subresource);
    let (group, version) = found.and_then(|found| found.group_version).unwrap_or((resource.group, resource.version));
    [group, version, found.map_or(resource.kind, |found| found.kind)]
}

fn attributes(request: &Request<'_>, version: &Kind) -> Value {
    let Request { context, subresource, .. } = *request;
    let name = if request.is_name_generated { "" } else { request.name };
    let kind = |of| ["group", "version", "kind"].into_iter().zip(object_kind(of, subresource)).collect::<Value>();
    let resource = |of: &Kind| json!({"group": of.group, "version": of.version, "resource": of.plural});
    let mut attributes = json!({
        "kind": kind(version), "resource": resource(version), "requestKind": kind(context.kind),
        "requestResource": resource(context.kind), "operation": operation_name(request.operation),
        "userInfo": context.identity.user_info(), "dryRun": context.dry_run, "options": options(request),
    });
    let namespace = if context.kind.is(&NAMESPACE) { name } else { &context.namespace };
    for (field, text) in
        [("name", name), ("namespace", namespace), ("subResource", subresource), ("requestSubResource", subresource)]
    {
        if !text.is_empty() {
            attributes[field] = text.into();
        }
    }
    attributes
}

fn options(request: &Request<'_>) -> Value {
    let mut options = request.options.cloned().unwrap_or_else(|| json!({"fieldManager": request.context.manager}));
    options["apiVersion"] = "meta.k8s.io/v1".into();
    options["kind"] = match request.operation {
        Operation::Create => "CreateOptions".into(),
        Operation::Update => "UpdateOptions".into(),
        Operation::Delete => "DeleteOptions".into(),
        Operation::Connect => return Value::Null,
    };
    if request.context.dry_run {
        options["dryRun"] = json!(["All"]);
    }
    options
}
