//! The handlers of the API's verbs, one in each file. They work on a [`crate::request::Context`],
//! so that HTTP requests and in-process controllers share them.

mod access_review;
pub(crate) mod component_status;
pub(crate) mod create;
pub(crate) mod decode;
pub(crate) mod delete;
pub(crate) mod delete_collection;
mod delete_options;
pub(crate) mod get;
pub(crate) mod list;
pub(crate) mod network_pods;
pub(crate) mod patch;
pub(crate) mod review;
mod selection;
pub(crate) mod update;
pub(crate) mod watch;
mod watch_batches;
pub(crate) mod watch_websocket;
mod write_response;

use std::sync::Arc;

use axum::response::Response;

use crate::request::{Context, Query, RequestBody, WriteVerb};
use crate::response::table::ResponseForm;
use crate::{Api, Status};

/// Runs the handler of a verb that writes. Each is boxed, so that no caller's future is as large as
/// the largest of them.
pub(crate) async fn write(
    api: &Arc<Api>,
    context: &Context,
    verb: WriteVerb,
    name: &str,
    query: &Query,
    body: &RequestBody,
    form: ResponseForm,
) -> Result<Response, Status> {
    match verb {
        WriteVerb::Create => Box::pin(create::serve(api, context, body, form)).await,
        WriteVerb::Update => Box::pin(update::serve(api, context, name, body, form)).await,
        WriteVerb::Patch => Box::pin(patch::serve(api, context, name, "", query, body, form)).await,
        WriteVerb::Delete => Box::pin(delete::serve(api, context, name, query, body)).await,
        WriteVerb::DeleteCollection => {
            Box::pin(delete_collection::serve(api, context, query, body)).await
        }
    }
}
