//! A custom resource as one revision of its definition describes it.

use std::sync::{Arc, OnceLock};

use api_json::{Map, Value};
use api_kinds::apiextensions::{Crd, CrdVersion, ScalePaths};
use api_kinds::{Causes, Kind, version};
use api_schema::openapi::{Dialect, SwaggerFragment};
use bytes::Bytes;

use crate::{CustomSchema, Printer, nesting, openapi, scale};

/// An established definition. Only its names are read at first; every other part is compiled when a request needs it.
pub struct CustomResource {
    crd: Crd,
    revision: u64,
    json: Bytes,
    /// In the order of the definition's versions.
    versions: Vec<Compiled>,
    storage_index: usize,
}

struct Compiled {
    kind: &'static Kind,
    schema: OnceLock<Box<CustomSchema>>,
    printer: OnceLock<Printer>,
    swagger: OnceLock<Box<SwaggerFragment>>,
}

/// One version of a custom resource. A request holds it to its end, whatever becomes of the definition.
#[derive(Clone)]
pub struct CustomVersion {
    resource: Arc<CustomResource>,
    index: usize,
}

impl CustomResource {
    /// Reads a stored definition; `None` unless it is established.
    pub fn read(json: Bytes, revision: u64) -> Option<Arc<Self>> {
        let crd = Crd::parse(&json)?;
        let compiled =
            |kind| Compiled { kind, schema: OnceLock::new(), printer: OnceLock::new(), swagger: OnceLock::new() };
        let versions =
            crd.spec.versions.iter().map(|version| crd.kind(&version.name).map(compiled)).collect::<Option<_>>()?;
        let storage_index = crd.spec.versions.iter().position(|version| version.storage)?;
        Some(Arc::new(Self { crd, revision, json, versions, storage_index }))
    }

    /// The definition without its schemas.
    pub fn crd(&self) -> &Crd {
        &self.crd
    }

    /// The revision of the definition.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// All versions, served or not.
    pub fn versions(self: &Arc<Self>) -> impl Iterator<Item = CustomVersion> {
        (0..self.versions.len()).map(|index| CustomVersion { resource: self.clone(), index })
    }

    /// The versions that have routes.
    pub fn served(self: &Arc<Self>) -> impl Iterator<Item = CustomVersion> {
        self.versions().filter(|version| version.spec().served)
    }

    /// The version in which objects are written.
    pub fn storage(self: &Arc<Self>) -> CustomVersion {
        CustomVersion { resource: self.clone(), index: self.storage_index }
    }

    /// `spec.conversion.webhook`; `None` when the versions differ in their name only.
    pub fn webhook(&self) -> Option<&Value> {
        self.crd.conversion_webhook()
    }

    fn source(&self) -> Value {
        api_json::from_slice(&self.json).unwrap_or_default()
    }
}

impl CustomVersion {
    /// The resource that it is a version of.
    pub fn resource(&self) -> &Arc<CustomResource> {
        &self.resource
    }

    /// Its names.
    pub fn kind(&self) -> &'static Kind {
        self.compiled().kind
    }

    /// Whether an object says that it is of this version.
    pub fn is_version_of(&self, object: &Value) -> bool {
        object["apiVersion"].as_str().and_then(|text| text.split_once('/'))
            == Some((self.kind().group, self.kind().version))
    }

    /// Whether objects are written in it.
    pub fn is_storage(&self) -> bool {
        self.index == self.resource.storage_index
    }

    /// Its schema.
    pub fn schema(&self) -> &CustomSchema {
        self.compiled().schema.get_or_init(|| Box::new(CustomSchema::compile(&self.schema_source())))
    }

    /// Its table.
    pub fn printer(&self) -> &Printer {
        self.compiled().printer.get_or_init(|| Printer::new(&self.spec().additional_printer_columns))
    }

    /// Where the fields of `/scale` are; `None` without that subresource.
    pub fn scale(&self) -> Option<&ScalePaths> {
        self.spec().subresources.scale.as_ref()
    }

    /// Findings about an object by the schema, its rules, and the paths of `/scale`.
    pub fn validate(&self, new: &Value, old: Option<&Value>, warnings: &mut Vec<String>) -> Causes {
        let mut causes = self.schema().validate(new, old, warnings);
        causes.extend(self.scale().into_iter().flat_map(|paths| scale::validate(paths, new)));
        causes.extend(nesting::validate(new));
        causes
    }

    /// The warning to every client of a deprecated version.
    pub fn deprecation_warning(&self) -> Option<String> {
        let own = Some(self.spec()).filter(|own| own.deprecated)?;
        own.deprecation_warning.clone().or_else(|| {
            let Kind { group, kind, .. } = self.kind();
            let others = self.resource.crd.spec.versions.iter().filter(|other| other.served && !other.deprecated);
            let best = others.chain([own]).map(|other| &other.name).min_by_key(|name| version::priority(name))?;
            let advice = if *best == own.name { String::new() } else { format!("; use {group}/{best} {kind}") };
            Some(format!("{group}/{} {kind} is deprecated{advice}", own.name))
        })
    }

    /// The schemas of its objects and lists for an OpenAPI document, by name.
    pub fn openapi_schemas(&self, dialect: Dialect) -> Map {
        openapi::schemas(self.kind(), &self.schema_source(), dialect)
    }

    /// Its part of `/openapi/v2`.
    pub fn swagger(&self) -> &SwaggerFragment {
        self.compiled()
            .swagger
            .get_or_init(|| Box::new(SwaggerFragment::of_custom(self.kind(), self.openapi_schemas(Dialect::V2))))
    }

    fn spec(&self) -> &CrdVersion {
        &self.resource.crd.spec.versions[self.index]
    }

    fn compiled(&self) -> &Compiled {
        &self.resource.versions[self.index]
    }

    fn schema_source(&self) -> Value {
        self.resource.source()["spec"]["versions"][self.index]["schema"]["openAPIV3Schema"].clone()
    }
}

impl std::fmt::Debug for CustomVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{} at {}", self.resource.crd.name(), self.kind().version, self.resource.revision)
    }
}
