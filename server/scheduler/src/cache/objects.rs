//! The objects other than pods and nodes that plugins read. Those without an index are parsed when a plugin first asks.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use api_json::{Text, Value};
use api_kinds::path::{has, items, text};
use bytes::Bytes;
use panic_boundary::{Part, contain};

use super::MultiMap;

macro_rules! resources {
    ($($name:ident: $group:literal / $plural:literal,)*) => {
        /// A resource that the scheduler reads.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Resource {
            $(#[doc = concat!("`", $plural, "`")] $name,)*
        }

        impl Resource {
            pub(crate) const ALL: &[Self] = &[$(Self::$name),*];

            /// The API group, empty for core, and the plural.
            pub fn names(self) -> (&'static str, &'static str) {
                let (group, plural) = match self { $(Self::$name => ($group, $plural),)* };
                (if group == "core" { "" } else { group }, plural)
            }

            /// What the storage keys of its objects begin with.
            pub fn prefix(self) -> &'static str {
                match self { $(Self::$name => concat!("/registry/", $group, "/", $plural, "/"),)* }
            }
        }
    };
}

resources! {
    Node: "core" / "nodes",
    Pod: "core" / "pods",
    Namespace: "core" / "namespaces",
    Service: "core" / "services",
    ReplicationController: "core" / "replicationcontrollers",
    ReplicaSet: "apps" / "replicasets",
    StatefulSet: "apps" / "statefulsets",
    DisruptionBudget: "policy" / "poddisruptionbudgets",
    PodGroup: "scheduling.k8s.io" / "podgroups",
    Volume: "core" / "persistentvolumes",
    VolumeClaim: "core" / "persistentvolumeclaims",
    StorageClass: "storage.k8s.io" / "storageclasses",
    CsiNode: "storage.k8s.io" / "csinodes",
    CsiDriver: "storage.k8s.io" / "csidrivers",
    StorageCapacity: "storage.k8s.io" / "csistoragecapacities",
    VolumeAttachment: "storage.k8s.io" / "volumeattachments",
    DeviceClass: "resource.k8s.io" / "deviceclasses",
    DeviceTaintRule: "resource.k8s.io" / "devicetaintrules",
    ResourceClaim: "resource.k8s.io" / "resourceclaims",
    ResourceSlice: "resource.k8s.io" / "resourceslices",
}

impl Resource {
    /// The resource of a storage key, and the object's `name` or `namespace/name`.
    pub(crate) fn locate(key: &[u8]) -> Option<(Self, &str)> {
        let resource = *Self::ALL.iter().find(|resource| key.starts_with(resource.prefix().as_bytes()))?;
        Some((resource, std::str::from_utf8(&key[resource.prefix().len()..]).ok()?))
    }
}

/// What objects are looked up by.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    /// Slices and attachments of a node; the name is empty for slices of several nodes.
    Node(Text),
    /// Slices of a driver's pool, and claims with devices from it.
    Pool(Text, Text),
    /// Volumes that are reserved for a claim.
    Claim(String),
    /// Volumes of a StorageClass that are reserved for no claim.
    Unclaimed(Text),
}

/// `name` or `namespace/name`, of metadata or of a reference.
pub fn key_of(names: &Value) -> String {
    match text(names, "namespace") {
        "" => text(names, "name").to_owned(),
        namespace => format!("{namespace}/{}", text(names, "name")),
    }
}

/// The StorageClass of a volume or claim. The beta annotation goes before the field.
pub fn storage_class_of(object: &Value) -> &str {
    let annotated = object["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"].as_str();
    annotated.unwrap_or_else(|| text(&object["spec"], "storageClassName"))
}

type Indexer = fn(&Value) -> Vec<Index>;

fn indexer(resource: Resource) -> Option<Indexer> {
    Some(match resource {
        Resource::Volume => |volume| match has(&volume["spec"], "claimRef") {
            true => vec![Index::Claim(key_of(&volume["spec"]["claimRef"]))],
            false => vec![Index::Unclaimed(storage_class_of(volume).into())],
        },
        Resource::VolumeAttachment => |attachment| vec![Index::Node(text(&attachment["spec"], "nodeName").into())],
        Resource::ResourceSlice => |slice| {
            let spec = &slice["spec"];
            let pool = Index::Pool(text(spec, "driver").into(), text(&spec["pool"], "name").into());
            vec![Index::Node(text(spec, "nodeName").into()), pool]
        },
        Resource::ResourceClaim => |claim| {
            let results = items(&claim["status"]["allocation"]["devices"], "results").iter();
            results.map(|result| Index::Pool(text(result, "driver").into(), text(result, "pool").into())).collect()
        },
        _ => return None,
    })
}

#[derive(Default)]
struct Slot {
    bytes: Option<Bytes>,
    parsed: OnceCell<Option<Value>>,
    /// The object as each reservation will leave it, the latest last.
    assumed: Vec<Value>,
}

impl Slot {
    fn stored(&self) -> Option<&Value> {
        let parse = || {
            let mut object: Value = api_json::from_slice(self.bytes.as_ref()?).ok()?;
            api_kinds::path::remove(object.get_mut("metadata")?, "managedFields");
            Some(object)
        };
        self.parsed.get_or_init(parse).as_ref()
    }

    fn current(&self) -> Option<&Value> {
        self.assumed.last().or_else(|| self.stored())
    }
}

/// Objects by resource and key, as they will be once the reservations of assumed pods are written.
#[derive(Default)]
pub struct Objects {
    slots: [BTreeMap<Text, Slot>; Resource::ALL.len()],
    indexes: MultiMap<(Resource, Index), Text>,
    /// Counts the changes.
    pub version: u64,
}

impl Objects {
    pub fn get(&self, resource: Resource, key: &str) -> Option<&Value> {
        self.slots[resource as usize].get(key)?.current()
    }

    /// An object without what is only assumed.
    pub fn stored(&self, resource: Resource, key: &str) -> Option<&Value> {
        self.slots[resource as usize].get(key)?.stored()
    }

    pub fn all(&self, resource: Resource) -> impl Iterator<Item = &Value> {
        self.slots[resource as usize].values().filter_map(Slot::current)
    }

    pub fn in_namespace(&self, resource: Resource, namespace: &str) -> impl Iterator<Item = &Value> {
        // '0' follows '/'.
        let keys = Text::from(format!("{namespace}/"))..Text::from(format!("{namespace}0"));
        self.slots[resource as usize].range(keys).filter_map(|(_, slot)| slot.current())
    }

    pub fn by(&self, resource: Resource, index: Index) -> impl Iterator<Item = &Value> {
        self.indexes.get(&(resource, index)).filter_map(move |key| self.get(resource, key))
    }

    /// The volume that a claim names.
    pub fn volume_of(&self, claim: &Value) -> Option<&Value> {
        self.get(Resource::Volume, text(&claim["spec"], "volumeName"))
    }

    /// Sets the stored bytes; `None` for a deletion.
    pub fn put(&mut self, resource: Resource, key: &str, bytes: Option<Bytes>) {
        self.change(resource, key, |slot| (slot.bytes, slot.parsed) = (bytes, OnceCell::new()));
    }

    /// Shows `object` in place of the stored one, until [`Objects::forget`].
    pub fn assume(&mut self, resource: Resource, object: &Value) {
        self.change(resource, &key_of(&object["metadata"]), |slot| slot.assumed.push(object.clone()));
    }

    pub fn forget(&mut self, resource: Resource, object: &Value) {
        self.change(resource, &key_of(&object["metadata"]), |slot| {
            if let Some(position) = slot.assumed.iter().position(|assumed| assumed == object) {
                slot.assumed.remove(position);
            }
        });
    }

    fn change(&mut self, resource: Resource, key: &str, change: impl FnOnce(&mut Slot)) {
        self.version += 1;
        let slots = &mut self.slots[resource as usize];
        let slot = slots.entry(key.into()).or_default();
        let mut index = |slot: &Slot, is_present| {
            // An object that cannot be read is in no index, when it comes and when it goes.
            let indexes =
                indexer(resource).and_then(|indexer| contain(Part::View, || slot.current().map(indexer)).ok()?);
            for index in indexes.unwrap_or_default() {
                self.indexes.set((resource, index), key.into(), is_present);
            }
        };
        index(slot, false);
        change(slot);
        index(slot, true);
        if slot.bytes.is_none() && slot.assumed.is_empty() {
            slots.remove(key);
        }
    }
}
