//! Who runs a transaction, under which request id, and until when.

use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;
use http::{Extensions, HeaderMap};

use crate::access::Grantee;
use crate::audit::annotate;
use crate::authentication::Impersonator;
use crate::request::request_id::{self, IdForms};
use crate::{Api, Identity, Status};

/// The annotation that the audit events of one transaction share.
pub(super) const AUDIT_KEY: &str = "trireme.io/transaction";

/// One call that runs a transaction.
pub struct Call {
    pub(super) api: Arc<Api>,
    pub(super) identity: Identity,
    pub(super) impersonator: Option<Identity>,
    pub(super) grantee: Arc<Grantee>,
    pub(super) id: Option<IdForms>,
    /// The value of [`AUDIT_KEY`].
    pub(super) audit_id: String,
    pub(super) deadline: Instant,
}

impl Call {
    /// Waits until this master has every write that was acknowledged before the call. `extensions`
    /// must have its [`Identity`]. `content` is the whole request, to which a request id is bound.
    ///
    /// # Errors
    /// Without an identity or a quorum, for an invalid id, and when the user has too many calls.
    pub fn begin<'a>(
        api: Arc<Api>,
        headers: &'a HeaderMap,
        extensions: &'a Extensions,
        content: &'a [u8],
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Self, Status>> {
        Box::pin(async move {
            let identity = extensions.get::<Identity>().ok_or_else(Status::unauthorized)?.clone();
            let mut id = None;
            if headers.contains_key(&request_id::HEADER) {
                let content = [b"Transact", content];
                let forms = request_id::parse(headers, &identity, &content, &*api.config.keyring)?;
                id = Some(forms.of_attempt(extensions.get().copied()));
            }
            let audit_id = api.config.uid();
            annotate(AUDIT_KEY, &audit_id);

            let grantee = Grantee::admit(api.clone(), identity.clone(), extensions, deadline);
            let grantee = Arc::new(grantee.await?);
            let impersonator = extensions.get().map(|Impersonator(sender)| sender.clone());
            Ok(Self { api, identity, impersonator, grantee, id, audit_id, deadline })
        })
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The user's grants of keys.
    pub fn grantee(&self) -> &Arc<Grantee> {
        &self.grantee
    }

    /// Whether an earlier attempt with the same id has an outcome, which [`Call::run`] repeats.
    pub fn is_retry(&self) -> bool {
        let is_known = |id| matches!(request_id::find(&*self.api.store, id), Ok(Some(_)));
        self.id.as_ref().is_some_and(is_known)
    }
}
