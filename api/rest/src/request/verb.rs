//! The verb of a request for objects, from its method, path and query.

use http::Method;

use super::{Query, Resource};
use crate::Status;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    List,
    Watch,
    Write(WriteVerb),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteVerb {
    Create,
    Update,
    Patch,
    Delete,
    DeleteCollection,
}

impl Verb {
    /// Refuses a method that the path does not take, such as a PUT of a collection.
    pub(crate) fn of(
        method: &Method,
        resource: &Resource<'_>,
        query: &Query,
    ) -> Result<Self, Status> {
        let has_name = !resource.name.is_empty();
        let has_subresource = !resource.subresource.is_empty();
        let write = match *method {
            Method::GET if resource.watch || (query.watch && !has_subresource) => {
                return Ok(Self::Watch);
            }
            Method::GET if has_name => return Ok(Self::Get),
            Method::GET => return Ok(Self::List),
            // To a collection, or to a subresource of an object.
            Method::POST if has_name == has_subresource => WriteVerb::Create,
            Method::PUT if has_name => WriteVerb::Update,
            Method::PATCH if has_name => WriteVerb::Patch,
            Method::DELETE if has_name => WriteVerb::Delete,
            Method::DELETE => WriteVerb::DeleteCollection,
            _ => return Err(Status::method_not_allowed()),
        };
        Ok(Self::Write(write))
    }

    /// As discovery lists it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Write(WriteVerb::Create) => "create",
            Self::Write(WriteVerb::Update) => "update",
            Self::Write(WriteVerb::Patch) => "patch",
            Self::Write(WriteVerb::Delete) => "delete",
            Self::Write(WriteVerb::DeleteCollection) => "deletecollection",
        }
    }
}
