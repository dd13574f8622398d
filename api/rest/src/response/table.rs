//! Forms of a response: objects, their metadata alone, or a Table.

use std::sync::Arc;

use api_crd::CustomVersion;
use api_json::{Map, Value, json};
use api_kinds::storage::storage_class::{STORAGE_CLASS, effective_default};
use api_kinds::{Column, Kind};
use api_types::View;
use api_types::storage::StorageClass;
use bytes::Bytes;
use raft_state::Entry;

use crate::Status;
use crate::request::{Context, Query};
use crate::storage::{cached_forms, codec};

/// The `apiVersion` of PartialObjectMetadata outside of a Table.
pub(super) const METADATA_VERSION: &str = "meta.k8s.io/v1";

/// The form of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseForm {
    /// The stored bytes.
    Plain,
    /// PartialObjectMetadata, of one object.
    Metadata,
    /// PartialObjectMetadataList, of a list.
    MetadataList,
    Table(TableOptions),
}

/// The Table that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableOptions {
    /// `meta.k8s.io/v1` or `meta.k8s.io/v1beta1`, which differ in nothing else.
    pub(crate) api_version: &'static str,
    /// The part of its object that each row has.
    pub(crate) include: IncludeObject,
}

/// The values of the query parameter `includeObject`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IncludeObject {
    None,
    Metadata,
    Object,
}

impl ResponseForm {
    /// Refuses unknown values of `includeObject`.
    pub(crate) fn check(self, query: &Query) -> Result<(), Status> {
        match query.include_object.as_deref() {
            Some(other)
                if !matches!(other, "" | "None" | "Metadata" | "Object") && self != Self::Plain =>
            {
                Err(Status::bad_request(format!(
                    "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be 'Metadata', 'Object', 'None', or empty"
                )))
            }
            _ => Ok(()),
        }
    }

    /// One object in this form.
    pub(crate) fn one(self, context: &Context, bytes: Bytes, now_us: i64) -> Result<Bytes, Status> {
        if self == Self::Plain {
            return Ok(bytes);
        }

        let object: Value = api_json::from_slice(&bytes).map_err(Status::internal)?;
        let value = match self {
            Self::Table(options) => {
                let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
                let printer = TablePrinter::of(context);
                printer.table(options, vec![printer.row(options, object, now_us)], metadata, true)
            }
            Self::MetadataList => {
                return Err(Status::no_such_form(
                    "PartialObjectMetadataList",
                    "not a list",
                    context.kind,
                    "",
                ));
            }
            Self::Metadata | Self::Plain => partial(object),
        };
        Ok(value.to_string().into())
    }
}

/// Makes the Tables of a kind.
pub(crate) struct TablePrinter {
    kind: &'static Kind,
    custom: Option<CustomVersion>,
    /// In a list of StorageClasses, the only one that is shown as the default.
    default_class: Option<String>,
}

impl TablePrinter {
    pub(crate) fn of(context: &Context) -> Self {
        Self { kind: context.kind, custom: context.custom().cloned(), default_class: None }
    }

    /// The printer of a list. It reads the objects only if a row depends on the others.
    pub(crate) fn of_list(context: &Context, objects: impl Iterator<Item = Value>) -> Self {
        let mut printer = Self::of(context);
        if context.kind.is(&STORAGE_CLASS) {
            printer.default_class = effective_default(objects.map(StorageClass::from_json));
        }
        printer
    }

    /// A Table of rows. `columns` says whether definitions are sent (in a watch, only with the
    /// first event).
    pub(crate) fn table(
        &self,
        options: TableOptions,
        rows: Vec<Value>,
        metadata: Value,
        columns: bool,
    ) -> Value {
        json!({
            "kind": "Table",
            "apiVersion": options.api_version,
            "metadata": metadata,
            "columnDefinitions": columns.then(|| self.definitions()),
            "rows": rows,
        })
    }

    fn definitions(&self) -> Value {
        let definition = |column: &Column| {
            json!({
                "name": column.name,
                "type": column.kind,
                "format": column.format,
                "priority": column.priority,
                "description": format!("{} of the {}", column.name, self.kind.singular),
            })
        };
        match &self.custom {
            Some(version) => version.printer().definitions(),
            None => self.kind.table_columns().map(definition).collect(),
        }
    }

    fn cells(&self, object: &Value, now_us: i64) -> Vec<Value> {
        let mut cells = match &self.custom {
            Some(version) => version.printer().cells(object, now_us),
            None => self.kind.table_cells(object, now_us),
        };
        if let Some(default) = &self.default_class {
            let name = StorageClass::of(object).metadata().name();
            if name != default {
                cells[0] = name.into();
            }
        }
        cells
    }

    /// The JSON of [`TablePrinter::row`] for a stored object. The part that the row carries is
    /// copied as text.
    pub(super) fn row_json(
        &self,
        options: TableOptions,
        entry: &Arc<Entry>,
        now_us: i64,
    ) -> Vec<u8> {
        // Only a custom column can show managedFields.
        let object = if self.custom.is_none() && self.kind.stored_as.is_none() {
            self.kind.cell_fields.read(&entry.value_without_managed_fields()).ok()
        } else {
            codec::decode(self.kind, entry).ok()
        };
        let object = object.unwrap_or_default();

        let mut out = br#"{"cells":"#.to_vec();
        Value::from(self.cells(&object, now_us)).write_to(&mut out);
        out.extend_from_slice(br#","object":"#);
        match options.include {
            IncludeObject::Metadata => {
                write_partial(self.kind, entry, options.api_version, &mut out)
            }
            IncludeObject::Object if !object.is_null() => {
                out.extend_from_slice(&cached_forms::json(self.kind, entry));
            }
            IncludeObject::Object | IncludeObject::None => out.extend_from_slice(b"null"),
        }
        out.push(b'}');
        out
    }

    pub(crate) fn row(&self, options: TableOptions, object: Value, now_us: i64) -> Value {
        let cells = self.cells(&object, now_us);
        let carried = match options.include {
            IncludeObject::None => Value::Null,
            IncludeObject::Metadata => json!({
                "kind": "PartialObjectMetadata",
                "apiVersion": options.api_version,
                "metadata": object["metadata"],
            }),
            IncludeObject::Object => object,
        };
        json!({"cells": cells, "object": carried})
    }
}

/// Only the metadata of an object.
pub(crate) fn partial(mut object: Value) -> Value {
    let mut map = Map::new();
    map.insert("kind".to_owned(), "PartialObjectMetadata".into());
    map.insert("apiVersion".to_owned(), METADATA_VERSION.into());
    map.insert("metadata".to_owned(), object["metadata"].take());
    Value::Object(map)
}

/// Appends the JSON of [`partial`] for a stored object, whose metadata is copied as text.
pub(super) fn write_partial(kind: &Kind, entry: &Arc<Entry>, api_version: &str, out: &mut Vec<u8>) {
    for part in
        [r#"{"kind":"PartialObjectMetadata","apiVersion":""#, api_version, r#"","metadata":"#]
    {
        out.extend_from_slice(part.as_bytes());
    }
    cached_forms::write_metadata(kind, entry, out);
    out.push(b'}');
}
