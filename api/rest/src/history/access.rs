//! Access to the history: a user needs the right to read the objects, and the verb `history` on
//! them.

use api_kinds::core::namespace::NAMESPACE;
use raft_state::Revision;

use super::table::{KeyParts, Table};
use crate::authorization::attributes::HISTORY;
use crate::authorization::{self, Attributes, chain};
use crate::{Identity, Status};

/// The attributes of an object's resource, and of its name if the request is about that name alone.
pub(super) fn attributes(key: KeyParts<'_>, is_named: bool) -> Attributes<'_> {
    let KeyParts { group, plural, namespace, name } = key;
    // A Namespace counts as being in itself, as in other requests.
    let namespace =
        if (group, plural) == (NAMESPACE.group, NAMESPACE.plural) { name } else { namespace };
    Attributes {
        group,
        plural,
        namespace,
        name: if is_named { name } else { "" },
        ..Attributes::default()
    }
}

impl Table<'_> {
    /// The first revision at which a user may see these objects. Rights in a namespace begin with
    /// its creation: an earlier namespace of the same name may have had another owner.
    pub(super) async fn first_visible(
        &self,
        identity: &Identity,
        objects: Attributes<'_>,
    ) -> Result<Revision, Status> {
        let cluster_wide = self.check_read(identity, Attributes { namespace: "", ..objects }).await;
        if cluster_wide.is_ok() || objects.namespace.is_empty() {
            return cluster_wide.map(|()| 0);
        }

        self.check_read(identity, objects).await?;
        let namespace = self.live.get(NAMESPACE.key("", objects.namespace).as_bytes());
        namespace
            .map(|entry| entry.create_revision)
            .ok_or_else(|| earlier_namespace(identity, objects))
    }

    /// `get` is enough for one name. Without a name the history tells which objects there are, as
    /// `list` does.
    async fn check_read(&self, identity: &Identity, objects: Attributes<'_>) -> Result<(), Status> {
        self.check(identity, HISTORY, objects).await?;
        if !objects.name.is_empty() && self.check(identity, "get", objects).await.is_ok() {
            return Ok(());
        }
        self.check(identity, "list", objects).await
    }

    pub(super) async fn check(
        &self,
        identity: &Identity,
        verb: &str,
        objects: Attributes<'_>,
    ) -> Result<(), Status> {
        let asked = Attributes { verb, ..objects };
        let decision = Box::pin(chain::authorize(self.api, identity, asked, self.deadline)).await;
        if decision.allowed {
            Ok(())
        } else {
            Err(authorization::forbidden(identity, asked, &decision.reason))
        }
    }
}

/// The refusal of a moment at which the present namespace did not exist.
pub(super) fn earlier_namespace(identity: &Identity, objects: Attributes<'_>) -> Status {
    let reason =
        "reading the history of a deleted namespace requires permission at the cluster scope";
    let needed = Attributes { verb: HISTORY, namespace: "", ..objects };
    authorization::forbidden(identity, needed, reason)
}
