//! `/status`, and `/ephemeralcontainers` of pods: clients send the whole object, of which one part is written.

use axum::response::Response;
use http::{Method, StatusCode};

use crate::handlers::{decode, get, patch, update};
use crate::request::{Context, Query, RequestBody};
use crate::response::json;
use crate::response::negotiation::{Encoding, ResponseFormat};
use crate::response::table::Form;
use crate::{Api, Status};

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: &str,
    subresource: &str,
    query: &Query,
    body: &RequestBody,
) -> Result<Response, Status> {
    match *method {
        Method::GET => {
            get::serve(api, context, name, query, ResponseFormat { form: Form::Plain, encoding: Encoding::Json }).await
        }
        Method::PATCH => patch::serve(api, context, name, subresource, query, body, Form::Plain).await,
        Method::PUT => {
            let (object, mut warnings) = decode::sent_object(context, body)?;
            let written = update::replace(api, context, name, subresource, object).await?;
            warnings.extend(written.warnings);
            Ok(json(StatusCode::OK, written.bytes, &warnings))
        }
        _ => Err(Status::method_not_allowed()),
    }
}
