//! A cached object together with its kind and metadata.

use api_json::Value;
use api_kinds::Kind;

use super::Meta;

/// An object of a kind that the view caches completely.
#[derive(Clone, Copy, Debug)]
pub struct Object<'a> {
    /// Its kind.
    pub kind: &'static Kind,
    /// Its metadata.
    pub meta: &'a Meta,
    /// The complete object.
    pub json: &'a Value,
}

impl<'a> Object<'a> {
    /// `spec`
    pub fn spec(self) -> &'a Value {
        &self.json["spec"]
    }

    /// `status`
    pub fn status(self) -> &'a Value {
        &self.json["status"]
    }

    /// The value of an annotation.
    pub fn annotation(self, name: &str) -> Option<&'a str> {
        self.json["metadata"]["annotations"][name].as_str()
    }
}
