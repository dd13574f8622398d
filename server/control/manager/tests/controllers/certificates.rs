//! The cleaner of certificate requests. Approver and signer need real keys:
//! `tests/e2e/tests/kubernetes/admission.rs`.

use api_json::json;

use crate::cluster::Cluster;

/// PKCS#10 for `CN=ann`.
const REQUEST: &str = "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTk1FRUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXNXVNQ293QlFZREsyVndBeUVBRER4OHNYdjJaaEJvUUR6RgpncndodWdhVVhYYkVtYUtFa0U4ZXNvVjY0cmlnQURBRkJnTXJaWEFEUVFCemVBbUNSSnBmQVV2bFZrNFY0WHNXCkt0VWQ2dmNJRGhlakRqS2s2TjJrbFlxdmdjdmNIaDlVNEphVHJLTmFQYlREUUlpNVlOVUM3QnRNenZvejE5WUYKLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==";

#[test]
fn a_failed_request_goes_after_an_hour_and_a_pending_one_stays() {
    let cluster = Cluster::new();
    let request = json!({"spec": {"request": REQUEST, "signerName": "example.com/a", "usages": ["client auth"]}});
    cluster.create("certificatesigningrequests/failed", request.clone());
    cluster.create("certificatesigningrequests/pending", request);
    cluster.set_status(
        "certificatesigningrequests/failed",
        json!({"conditions": [{"type": "Failed", "status": "True"}]}),
    );
    cluster.pass(3590);
    assert_eq!(cluster.names("certificatesigningrequests"), ["failed", "pending"]);
    cluster.pass(20);
    assert_eq!(cluster.names("certificatesigningrequests"), ["pending"]);
}
