//! Approves the client certificates of kubelets, for requesters who may create `certificatesigningrequests/nodeclient`, or
//! `selfnodeclient` to renew their own.

use api_json::json;
use api_kinds::certificates::signer::KUBELET_CLIENT;
use api_kinds::certificates::signing_request::CERTIFICATE_SIGNING_REQUEST;
use api_kinds::certificates::signing_request::is;

use super::{profiles, request};
use crate::{Controller, Intent, Key, Plan, Target, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("certificatesigningrequest-approving-controller", request::wakes, |view, key, _| {
        Plan::of(approval(view, key))
    })
    .of(&CERTIFICATE_SIGNING_REQUEST);

fn approval(view: &View, key: &Key) -> Option<Intent> {
    let object = request::open(view, key)
        .filter(|one| one.spec()["signerName"] == KUBELET_CLIENT && !is(one.json, "Approved"))?;
    let is_own = object.spec()["username"] == profiles::accepted(object.json).ok()?.common_name;
    let (subresources, whose): (&[&str], _) =
        if is_own { (&["selfnodeclient", "nodeclient"], "self ") } else { (&["nodeclient"], "") };
    let message = format!("Auto approving {whose}kubelet client certificate after SubjectAccessReview.");
    let patch = json!({"status": request::with_condition(object, "Approved", "AutoApproved", &message)});
    let target = Target::of(object.kind, "", &key.name);
    Some(Intent::InOrder(vec![
        Intent::AuthorizeCreation { user: object.spec().clone(), target: target.clone(), subresources },
        Intent::PatchSubresource { target, subresource: "approval", at: Some(object.meta.revision), patch },
    ]))
}
