//! The ConversionReview that a conversion webhook gets, and what of its answer is believed.

use api_json::{Value, json};
use api_kinds::path::{count, items, remove, set, text};
use api_kinds::{Kind, meta};

/// The request to convert objects to the version of a kind.
pub fn review(webhook: &Value, uid: &str, to: &Kind, objects: &[Value]) -> Value {
    let mut understood = items(webhook, "conversionReviewVersions").iter().filter_map(Value::as_str);
    let version = understood.find(|version| matches!(*version, "v1" | "v1beta1")).unwrap_or("v1");
    json!({
        "kind": "ConversionReview", "apiVersion": format!("apiextensions.k8s.io/{version}"),
        "request": {"uid": uid, "desiredAPIVersion": to.api_version(), "objects": objects},
    })
}

/// The converted objects in the answer to a review. Of their metadata a webhook may change labels and annotations only.
///
/// # Errors
/// With the end of the sentence "conversion webhook for <kind> …".
pub fn converted(review: &Value, answer: &Value, to: &Kind) -> Result<Vec<Value>, String> {
    check_envelope(review, answer).map_err(|why| format!("failed: {why}"))?;
    let (sent, returned) = (items(&review["request"], "objects"), items(&answer["response"], "convertedObjects"));
    if sent.len() != returned.len() {
        return Err(format!("returned {} objects, expected {}", returned.len(), sent.len()));
    }
    let objects = sent.iter().zip(returned).map(|(sent, returned)| accept(sent, returned, to));
    objects.map(|object| object.map_err(|why| format!("returned invalid object: {why}"))).collect()
}

fn check_envelope(review: &Value, answer: &Value) -> Result<(), String> {
    let response = Some(&answer["response"]).filter(|response| response.is_object()).ok_or("no response provided")?;
    // Webhooks of v1beta1 need not repeat the type or the uid.
    if review["apiVersion"] == "apiextensions.k8s.io/v1" {
        if ["apiVersion", "kind"].into_iter().any(|field| answer[field] != review[field]) {
            let found = api_schema::apply::gvk(answer);
            return Err(format!(
                "expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview, got {found}"
            ));
        }
        if response["uid"] != review["request"]["uid"] {
            return Err(format!("expected response.uid={}, got {:?}", review["request"]["uid"], text(response, "uid")));
        }
    }
    match (text(&response["result"], "status"), text(&response["result"], "message")) {
        ("Success", _) => Ok(()),
        (status, "") => Err(format!("response.result.status was '{status}', not 'Success'")),
        (_, message) => Err(message.to_owned()),
    }
}

fn accept(sent: &Value, returned: &Value, to: &Kind) -> Result<Value, String> {
    let (expected, found) = (to.api_version(), text(returned, "apiVersion"));
    if found != expected {
        return Err(format!("invalid groupVersion (expected {expected}, received {found})"));
    }
    let (before, after) = (&sent["metadata"], &returned["metadata"]);
    for (field, sent, returned) in
        [("kind", sent, returned), ("name", before, after), ("namespace", before, after), ("uid", before, after)]
    {
        if text(sent, field) != text(returned, field) {
            return Err(format!("must have the same {field}: {} != {}", text(sent, field), text(returned, field)));
        }
    }
    let mut metadata = before.clone();
    for field in ["labels", "annotations"] {
        match count(after, field) {
            0 => drop(remove(&mut metadata, field)),
            _ => set(&mut metadata, field, after[field].clone()),
        }
    }
    api_schema::check_metadata(&mut metadata)?;
    let mut object = returned.clone();
    set(&mut object, "metadata", metadata);
    let mut causes = meta::validate(to, &object).into_iter();
    let fault = causes.find(|cause| matches!(&*cause.field, "metadata.labels" | "metadata.annotations"));
    fault.map_or(Ok(object), |cause| Err(cause.to_string()))
}
