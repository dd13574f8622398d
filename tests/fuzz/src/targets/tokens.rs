//! Bearer tokens of ServiceAccounts and of new nodes: none is an internal error, whatever was
//! signed.

use axum::body::Body;
use http::Request;

use crate::api;
use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "tokens", seeds, check };

fn seeds() -> Vec<Vec<u8>> {
    let uid = "00000000-0000-4000-8000-000000000000";
    let token = |bound: &str| {
        let issuer = "https://kubernetes.default.svc.cluster.local";
        let claims = format!(
            r#"{{"aud":["{issuer}"],"iss":"{issuer}","exp":9223372036854775000,"nbf":-1,"jti":"1","sub":"system:serviceaccount:default:default","kubernetes.io":{{"namespace":"default","serviceaccount":{{"name":"default","uid":"{uid}"}}{bound}}}}}"#
        );
        format!(r#"Bearer `{{"alg":"ES256","kid":"key"}}`.`{claims}`.`signed`"#)
    };
    let of_pod =
        token(&format!(r#","pod":{{"name":"p","uid":"{uid}"}},"node":{{"name":"n","uid":"u"}}"#));
    lines(&format!("{}\n{of_pod}\nbearer abcdef.0123456789abcdef", token("")))
}

fn check(input: &[u8]) -> Option<()> {
    api::send(
        Request::get("/api")
            .header("authorization", api::with_base64(input))
            .body(Body::empty())
            .ok()?,
    )
}
