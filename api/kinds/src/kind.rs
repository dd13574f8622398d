//! The description of a kind, [`Kind`], and its behavior on writes, [`Strategy`].

use api_json::{Fields, Value, json};
use api_types::View;
use api_types::meta::PartialObjectMetadata;

use crate::equality::same_in;
use crate::features::{FeatureGates, Gate};
use crate::names::NameRule;
use crate::{Cause, Causes};

/// A kind in one version. A built-in one is a `pub static` in a file of its own, listed in
/// [`crate::registry`]; a custom one comes from [`crate::apiextensions::Crd`]. Kinds are told apart
/// by address ([`Kind::is`]): a custom kind may be called `Service` too.
#[derive(Debug)]
pub struct Kind {
    /// API group; empty for the core group.
    pub group: &'static str,
    /// Served and stored version.
    pub version: &'static str,
    /// `Pod`
    pub kind: &'static str,
    /// `pods`: the resource's name in paths and storage keys.
    pub plural: &'static str,
    /// `pod`
    pub singular: &'static str,
    /// `po`
    pub short_names: &'static [&'static str],
    /// `all`
    pub categories: &'static [&'static str],
    pub scope: Scope,
    /// Name of the schema in the definitions table: `io.k8s.api.core.v1.Pod`.
    pub schema: &'static str,
    /// `status`, `scale`, `binding`, `eviction`, `log` …
    pub subresources: &'static [Subresource],
    /// Verbs that discovery names; most kinds have [`ALL_VERBS`].
    pub verbs: &'static [&'static str],
    pub strategy: Strategy,
    /// What the first column of the table, Name, shows; `None` where the table has no such column
    /// (Events). See [`Kind::table_columns`].
    pub name_cell: Option<fn(object: &Value) -> String>,
    /// The other columns of the table, with those of `-o wide`.
    pub columns: &'static [Column],
    /// The cells of one object, one per column of `columns`; `now` in microseconds since the epoch.
    pub cells: fn(object: &Value, now_us: i64) -> Vec<Cell>,
    /// All that `name_cell` and `cells` read. A list's table decodes nothing else.
    pub cell_fields: Fields,
    /// Field selectors beyond `metadata.name` and `metadata.namespace`: label and how to read it.
    pub selectable: &'static [Selectable],
    pub name_rule: NameRule,
    /// A warning to every client of the kind, about its deprecation.
    pub warning: Option<&'static str>,
    /// Whether a delete that is done at once answers with the object, and not with a Status.
    pub returns_deleted: bool,
    /// Whether values are encrypted in every file (Secrets).
    pub sealed: bool,
    /// For another version, or another group's form, of objects that are stored as some other kind
    /// (events.k8s.io Events are core Events). See [`crate::version`].
    pub stored_as: Option<Conversion>,
    /// Set for the kinds of CustomResourceDefinitions. These have their names here, and schema,
    /// rules and columns in `api/crd`.
    pub custom: Option<CustomNames>,
}

/// The names that only a custom kind chooses.
#[derive(Clone, Copy, Debug)]
pub struct CustomNames {
    /// `WidgetList`
    pub list_kind: &'static str,
    /// The fields that `fieldSelector` may name: `spec.color`.
    pub selectable: &'static [&'static str],
}

/// The lossless conversion between a kind and the kind that it is stored as.
#[derive(Clone, Copy, Debug)]
pub struct Conversion {
    /// The kind under whose keys, and in whose form, objects are stored.
    pub storage: &'static Kind,
    /// From the served form to the stored one.
    pub to_storage: fn(&mut Value),
    /// From the stored form to the served one.
    pub from_storage: fn(&mut Value),
}

/// A field that `fieldSelector` may name, and how to read it.
pub type Selectable = (&'static str, fn(&Value) -> String);

/// The verbs of an ordinary kind, in the order discovery prints them.
pub const ALL_VERBS: &[&str] =
    &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// `/api/v1/namespaces/<ns>/pods/<name>`
    Namespaced,
    /// `/api/v1/nodes/<name>`
    Cluster,
}

/// A subresource as discovery lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subresource {
    /// `status`
    pub name: &'static str,
    /// Kind of what it takes and returns: `Pod` for `pods/status`, `Binding` for `pods/binding`,
    /// `Scale` for `…/scale`.
    pub kind: &'static str,
    /// Group and version of that kind when they differ from the parent's: (`autoscaling`, `v1`) for
    /// Scale.
    pub group_version: Option<(&'static str, &'static str)>,
    /// `get`, `patch`, `update`, `create`
    pub verbs: &'static [&'static str],
}

/// What happens to an object of the kind on its way in, in Kubernetes' order: `default`, mutating
/// admission, `default` again, then `prepare_…`, then validation. Before `prepare_create` the
/// metadata has its name, uid and creationTimestamp; before `prepare_update` and `prepare_status`
/// the server's own metadata (uid, timestamps, generation) is copied from the old object. Each
/// function is pure and total.
#[derive(Clone, Copy, Debug)]
pub struct Strategy {
    /// Fills in defaults (Kubernetes' `SetDefaults_*`). Idempotent.
    pub default: fn(&mut Value),
    /// The gates of those fields that `default` fills in. See [`Strategy::default_enabled`].
    pub gates_of_defaults: &'static [Gate],
    /// After `default`: fills in defaults that a stored object may lack and that are immutable.
    /// With `old`, they keep their stored form. Idempotent.
    pub default_gated: fn(new: &mut Value, old: Option<&Value>, gates: &FeatureGates),
    /// Before `prepare_…`, of any subresource: drops the fields whose gates are off, unless the old
    /// object uses them.
    pub drop_disabled: fn(new: &mut Value, old: Option<&Value>, gates: &FeatureGates),
    /// Findings that depend on gates, about a create or an update through the main resource.
    pub validate_gated: fn(new: &Value, old: Option<&Value>, gates: &FeatureGates) -> Causes,
    /// Before a create is validated: drop status, set `metadata.generation` …
    pub prepare_create: fn(&mut Value),
    /// Before an update through the main resource: keep the old status, bump `metadata.generation`
    /// when the spec changed …
    pub prepare_update: fn(new: &mut Value, old: &Value),
    /// Before an update through `/status`: keep everything but status and metadata (and what
    /// Kubernetes lets through).
    pub prepare_status: fn(new: &mut Value, old: &Value),
    /// Findings about a new object (and about the new form at each update); object metadata is
    /// validated generically.
    pub validate: fn(&Value) -> Causes,
    /// Further findings about an update: immutable fields and the like.
    pub validate_update: fn(new: &Value, old: &Value) -> Causes,
    /// Findings about an object that is being created, beyond `validate`.
    pub validate_create: fn(&Value) -> Causes,
    /// Findings about an update through `/status`, in place of `validate` and `validate_update`.
    pub validate_status: fn(new: &Value, old: &Value) -> Causes,
    /// Selects the findings that Kubernetes reports for a refused object. See [`Kind::reported`].
    pub select_causes: fn(all: &[Cause], new: &Value, old: Option<&Value>) -> Causes,
    /// Warnings about an accepted create or update. Not called for the writes of controllers.
    pub warnings: fn(new: &Value, old: Option<&Value>) -> Vec<String>,
    /// Warnings about an update through `/status`.
    pub status_warnings: fn(&Value) -> Vec<String>,
    /// Warnings about the parts of a new object that `prepare_create` rewrites. Called before it.
    pub unprepared_warnings: fn(&Value) -> Vec<String>,
    /// Whether an update without `metadata.resourceVersion` is accepted.
    pub unconditional_update: bool,
    /// Whether PUT on a name that does not exist creates it.
    pub create_on_update: bool,
    /// Whether a deletion without a propagation policy orphans the dependents.
    pub orphans_dependents: bool,
    /// Why no user may delete the object with this name; `None` if it may be deleted.
    pub delete_refusal: fn(name: &str) -> Option<&'static str>,
    /// The default grace of a delete in seconds: 30 for pods (read from the object there), `None`
    /// for kinds without grace.
    pub grace_period_s: fn(&Value) -> Option<i64>,
}

/// A column of a server-side table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Column {
    /// Header, as kubectl prints it in capitals.
    pub name: &'static str,
    /// `string`, `integer`, `date`, `boolean`
    pub kind: &'static str,
    /// `name`, or empty.
    pub format: &'static str,
    /// Columns above 0 are shown with `-o wide` only.
    pub priority: i32,
}

/// One cell: a string, number or boolean.
pub type Cell = Value;

impl Strategy {
    /// A kind without defaults, status or rules of its own.
    pub const PLAIN: Self = Self {
        default: |_| {},
        gates_of_defaults: &[],
        default_gated: |_, _, _| {},
        drop_disabled: |_, _, _| {},
        validate_gated: |_, _, _| Causes::new(),
        prepare_create: |_| {},
        prepare_update: |_, _| {},
        prepare_status: |_, _| {},
        validate: |_| Causes::new(),
        validate_create: |_| Causes::new(),
        validate_update: |_, _| Causes::new(),
        validate_status: |_, _| Causes::new(),
        select_causes: |_, _, _| Causes::new(),
        warnings: |_, _| Vec::new(),
        status_warnings: |_| Vec::new(),
        unprepared_warnings: |_| Vec::new(),
        unconditional_update: true,
        create_on_update: false,
        orphans_dependents: false,
        delete_refusal: |_| None,
        grace_period_s: |_| None,
    };

    /// A kind with a spec whose changes bump the generation, and a status written through `/status`
    /// alone.
    pub const SPEC_AND_STATUS: Self = Self {
        prepare_create: |new| {
            set_status(new, json!({}));
            set_generation(new, 1);
        },
        prepare_update: |new, old| {
            keep_status(new, old);
            bump_generation(new, old);
        },
        prepare_status: keep_all_but_status,
        ..Self::PLAIN
    };

    /// Runs `default` and `default_gated`, and undoes the defaults of fields whose gates are off.
    pub fn default_enabled(
        &self,
        object: &mut Value,
        gates: &FeatureGates,
        default: impl FnOnce(&mut Value),
    ) {
        let has_disabled_defaults = self.gates_of_defaults.iter().any(|gate| !gates.enabled(*gate));
        let sent = has_disabled_defaults.then(|| object.clone());
        default(object);
        (self.default_gated)(object, None, gates);
        if let Some(sent) = sent {
            (self.drop_disabled)(object, Some(&sent), gates);
        }
    }
}

/// The fields that any kind may have, built-in or custom, each with a type of its own.
const SPEC: &str = "spec";
const STATUS: &str = "status";

/// Gives an object that is being created its first status.
pub fn set_status(new: &mut Value, status: Value) {
    if let Value::Object(map) = new {
        map.insert(STATUS.to_owned(), status);
    }
}

/// Removes the status of an object that is being created.
pub fn drop_status(new: &mut Value) {
    if let Value::Object(map) = new {
        map.remove(STATUS);
    }
}

/// Restores the status from the old object.
pub fn keep_status(new: &mut Value, old: &Value) {
    drop_status(new);
    if let (Value::Object(map), Some(status)) = (new, old.get(STATUS)) {
        map.insert(STATUS.to_owned(), status.clone());
    }
}

/// Restores everything but status and metadata from the old object.
pub fn keep_all_but_status(new: &mut Value, old: &Value) {
    let (Value::Object(map), Value::Object(before)) = (new, old) else { return };
    let is_writable = |name: &str| name == STATUS || name == PartialObjectMetadata::METADATA.name();
    map.retain(|name, _| is_writable(name) || before.contains_key(name));
    for (name, value) in before.iter().filter(|(name, _)| !is_writable(name)) {
        map.insert(name.clone(), value.clone());
    }
}

/// Sets `metadata.generation`.
pub fn set_generation(new: &mut Value, generation: i64) {
    if let Some(metadata) =
        PartialObjectMetadata::of_mut(new).get_mut(PartialObjectMetadata::METADATA)
    {
        metadata.set_generation(generation);
    }
}

/// Bumps `metadata.generation` when the spec has changed.
pub fn bump_generation(new: &mut Value, old: &Value) {
    let generation = PartialObjectMetadata::of(old).metadata().generation().unwrap_or(0);
    let changed = !same_in(SPEC, &new[SPEC], &old[SPEC]);
    set_generation(new, generation + i64::from(changed));
}

/// A column of strings.
pub const fn column(name: &'static str) -> Column {
    Column { name, kind: "string", format: "", priority: 0 }
}

/// A column of booleans.
pub const fn boolean(name: &'static str) -> Column {
    Column { name, kind: "boolean", format: "", priority: 0 }
}

/// A column of integers.
pub const fn integer(name: &'static str) -> Column {
    Column { name, kind: "integer", format: "", priority: 0 }
}

/// A column of `-o wide`.
pub const fn wide(name: &'static str) -> Column {
    Column { name, kind: "string", format: "", priority: 1 }
}

/// The `status` subresource of a kind.
pub const fn status(kind: &'static str) -> Subresource {
    Subresource { name: "status", kind, group_version: None, verbs: &["get", "patch", "update"] }
}

/// The `scale` subresource.
pub const SCALE: Subresource = Subresource {
    name: "scale",
    kind: "Scale",
    group_version: Some(("autoscaling", "v1")),
    verbs: &["get", "patch", "update"],
};

fn name_cell(object: &Value) -> String {
    PartialObjectMetadata::of(object).metadata().name().to_owned()
}

/// The age of an object, the last column of most tables.
pub fn age(object: &Value, now_us: i64) -> Cell {
    crate::time::age(
        PartialObjectMetadata::of(object).metadata().creation_timestamp().as_str(),
        now_us,
    )
    .into()
}

impl Kind {
    /// A plain namespaced kind, whose fields each kind overrides.
    pub const BASE: Self = Self {
        group: "",
        version: "v1",
        kind: "",
        plural: "",
        singular: "",
        short_names: &[],
        categories: &[],
        scope: Scope::Namespaced,
        schema: "",
        subresources: &[],
        verbs: ALL_VERBS,
        strategy: Strategy::PLAIN,
        name_cell: Some(name_cell),
        columns: &[column("Age")],
        cells: |object, now_us| vec![age(object, now_us)],
        cell_fields: Fields::All,
        selectable: &[],
        name_rule: crate::names::dns1123_subdomain,
        warning: None,
        returns_deleted: false,
        sealed: false,
        stored_as: None,
        custom: None,
    };

    /// Whether both are the same kind in the same version.
    pub fn is(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }

    /// Whether a CustomResourceDefinition defines it.
    pub fn is_custom(&self) -> bool {
        self.custom.is_some()
    }

    /// `Pod`, to match on; empty for a custom kind, whatever it is called.
    pub fn builtin_name(&self) -> &'static str {
        if self.is_custom() { "" } else { self.kind }
    }

    pub fn has_subresource(&self, name: &str) -> bool {
        self.subresources.iter().any(|subresource| subresource.name == name)
    }

    /// `apps/v1`, or `v1` for the core group.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() {
            self.version.to_owned()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }

    /// `PodList`
    pub fn list_kind(&self) -> String {
        self.custom.map_or_else(|| format!("{}List", self.kind), |names| names.list_kind.to_owned())
    }

    pub fn namespaced(&self) -> bool {
        self.scope == Scope::Namespaced
    }

    /// The causes of a refusal. Kubernetes skips some checks after others have failed. Here all of
    /// them run, so that a stored fault hides no new one, and the list is cut afterwards, but never
    /// to nothing.
    pub fn reported(&self, all: Causes, new: &Value, old: Option<&Value>) -> Causes {
        let selected = (self.strategy.select_causes)(&all, new, old);
        if selected.is_empty() { all } else { selected }
    }

    /// The columns of the kind's table.
    pub fn table_columns(&self) -> impl Iterator<Item = &Column> {
        const NAME: Column = Column { name: "Name", kind: "string", format: "name", priority: 0 };
        self.name_cell.map(|_| &NAME).into_iter().chain(self.columns)
    }

    /// The cells of an object, one per column of [`Kind::table_columns`]; `now` in microseconds
    /// since the epoch.
    pub fn table_cells(&self, object: &Value, now_us: i64) -> Vec<Cell> {
        let mut cells: Vec<Cell> =
            self.name_cell.map(|show| show(object).into()).into_iter().collect();
        cells.extend((self.cells)(object, now_us));
        cells
    }

    /// The kind that its objects are stored as: most often itself.
    pub fn stored(&'static self) -> &'static Self {
        self.stored_as.as_ref().map_or(self, |conversion| conversion.storage)
    }

    /// The prefix of all keys of the kind: `/registry/<group>/<plural>/`, with `core` for the core
    /// group. A kind that is stored as another has that kind's prefix.
    pub fn key_prefix(&self) -> String {
        if let Some(conversion) = &self.stored_as {
            return conversion.storage.key_prefix();
        }
        let group = if self.group.is_empty() { "core" } else { self.group };
        format!("/registry/{group}/{}/", self.plural)
    }

    /// The key of one object; `namespace` is ignored for cluster-wide kinds.
    pub fn key(&self, namespace: &str, name: &str) -> String {
        if let Some(conversion) = &self.stored_as {
            return conversion.storage.key(namespace, name);
        }
        let group = if self.group.is_empty() { "core" } else { self.group };
        match self.scope {
            Scope::Namespaced => {
                ["/registry/", group, "/", self.plural, "/", namespace, "/", name].concat()
            }
            Scope::Cluster => ["/registry/", group, "/", self.plural, "/", name].concat(),
        }
    }
}
