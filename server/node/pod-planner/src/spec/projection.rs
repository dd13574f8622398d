//! The files of ConfigMap, Secret, downward API and projected volumes. The first three are projections of one source.

use std::collections::{BTreeMap, BTreeSet};

use api_json::Value;
use api_kinds::path::{entries, has, is_true, items, text};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::downward::Downward;
use super::volumes::common_user;

/// The most bytes of one volume. Each of its items can copy the same large value; no object has more than a sixty-fourth of this.
const VOLUME_BYTES_MAX: usize = 64 << 20;

/// The kinds of objects that pods read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceKind {
    /// A ConfigMap.
    ConfigMap,
    /// A Secret.
    Secret,
}

/// A ConfigMap or Secret in the pod's namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// Its kind.
    pub kind: SourceKind,
    /// Its name.
    pub name: String,
}

/// The referenced objects that exist.
pub type Sources = BTreeMap<Reference, Value>;

/// A file of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its content.
    pub content: Vec<u8>,
    /// Its permission bits.
    pub mode: u32,
    /// Its owner, unless that is root.
    pub user: Option<u32>,
}

/// Files by their path in the volume.
pub type Files = BTreeMap<String, File>;

impl SourceKind {
    /// The singular of its resource.
    pub fn singular(self) -> &'static str {
        match self {
            Self::ConfigMap => "configmap",
            Self::Secret => "secret",
        }
    }

    /// The data that variables can come from: a ConfigMap's `binaryData` is for volumes only.
    pub(super) fn variables(self, object: &Value) -> BTreeMap<String, Vec<u8>> {
        let mut data = self.data(object);
        data.retain(|key, _| has(&object["data"], key));
        data
    }

    /// The decoded data of an object of this kind.
    pub fn data(self, object: &Value) -> BTreeMap<String, Vec<u8>> {
        let field = |name, encoded: bool| {
            entries(object, name).map(move |(key, value)| {
                let value = value.as_str().unwrap_or_default();
                (key.to_owned(), if encoded { STANDARD.decode(value).unwrap_or_default() } else { value.into() })
            })
        };
        field("data", self == Self::Secret).chain(field("binaryData", true)).collect()
    }
}

impl Reference {
    pub(super) fn data(&self, sources: &Sources, optional: bool) -> Result<BTreeMap<String, Vec<u8>>, String> {
        match sources.get(self) {
            Some(object) => Ok(self.kind.data(object)),
            None if optional => Ok(BTreeMap::new()),
            None => Err(self.not_found()),
        }
    }

    pub(super) fn not_found(&self) -> String {
        format!("{} {:?} not found", self.kind.singular(), self.name)
    }
}

/// A volume whose files come from the API.
#[derive(Clone, Debug)]
pub struct Projection {
    sources: Vec<Value>,
    default_mode: u32,
}

impl Projection {
    /// The projection of an entry of `spec.volumes`; `None` for other volumes.
    pub fn of(volume: &Value) -> Option<Self> {
        let kind = ["projected", "configMap", "secret", "downwardAPI"].into_iter().find(|kind| has(volume, kind))?;
        let sources = if kind == "projected" { items(&volume[kind], "sources").to_vec() } else { vec![volume.clone()] };
        Some(Self { sources, default_mode: mode(&volume[kind]["defaultMode"]).unwrap_or(0o644) })
    }

    /// The objects that it reads.
    pub fn references(&self) -> BTreeSet<Reference> {
        self.sources.iter().filter_map(reference).map(|(reference, _)| reference).collect()
    }

    /// Its sources whose files are asked for, and expire.
    pub fn credentials(&self) -> impl Iterator<Item = &Value> {
        self.sources.iter().filter(|source| {
            ["serviceAccountToken", "podCertificate", "clusterTrustBundle"].iter().any(|kind| has(source, kind))
        })
    }

    /// Its files. `credentials` are paths with their contents.
    ///
    /// # Errors
    /// Names an object or key that is missing and not optional; or the files are too large.
    pub fn files(
        &self,
        downward: &Downward<'_>,
        sources: &Sources,
        credentials: &[(String, String)],
    ) -> Result<Files, String> {
        let (mut files, mut bytes) = (Files::new(), 0);
        let mut add = |path: &str, content: Vec<u8>, mode: Option<u32>| {
            bytes += path.len() + content.len();
            if bytes > VOLUME_BYTES_MAX {
                return Err(format!("the files of the volume exceed {} MiB", VOLUME_BYTES_MAX >> 20));
            }
            files.insert(path.to_owned(), File { content, mode: mode.unwrap_or(self.default_mode), user: None });
            Ok(())
        };
        for source in &self.sources {
            for item in items(&source["downwardAPI"], "items") {
                add(text(item, "path"), downward.value(item, "").into_bytes(), mode(&item["mode"]))?;
            }
            let Some((reference, selector)) = reference(source) else { continue };
            let (optional, chosen) = (is_true(selector, "optional"), items(selector, "items"));
            let data = reference.data(sources, optional)?;
            for item in chosen {
                match data.get(text(item, "key")) {
                    Some(content) => add(text(item, "path"), content.clone(), mode(&item["mode"]))?,
                    None if optional => {}
                    None => {
                        return Err(format!(
                            "references non-existent {} key: {}",
                            reference.kind.singular(),
                            text(item, "key")
                        ));
                    }
                }
            }
            if chosen.is_empty() {
                data.into_iter().try_for_each(|(key, content)| add(&key, content, None))?;
            }
        }
        // When the pod's user or group reads the credentials, others need not.
        let user = common_user(downward.pod);
        let private = (user.is_some() || has(&downward.pod["spec"]["securityContext"], "fsGroup")).then_some(0o600);
        credentials.iter().try_for_each(|(path, content)| add(path, content.clone().into_bytes(), private))?;
        for (path, _) in credentials {
            files.entry(path.clone()).and_modify(|file| file.user = user);
        }
        Ok(files)
    }
}

fn mode(value: &Value) -> Option<u32> {
    value.as_i64()?.try_into().ok()
}

fn reference(source: &Value) -> Option<(Reference, &Value)> {
    let (kind, selector) = match source.get("configMap") {
        Some(selector) => (SourceKind::ConfigMap, selector),
        None => (SourceKind::Secret, source.get("secret")?),
    };
    let name = selector["secretName"].as_str().unwrap_or_else(|| text(selector, "name"));
    Some((Reference { kind, name: name.to_owned() }, selector))
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_token_is_private_when_the_pod_has_a_user_or_a_group() {
        let projection = Projection::of(&json!({"projected": {"defaultMode": 0o444}})).unwrap();
        for (security, expected) in [
            (json!({}), (0o444, None)),
            (json!({"runAsUser": 7}), (0o600, Some(7))),
            (json!({"fsGroup": 8}), (0o600, None)),
        ] {
            let pod = json!({"spec": {"securityContext": security, "containers": [{}]}});
            let downward = Downward { pod: &pod, pod_ips: &[], host_ip: "", allocatable: &Value::Null };
            let files = projection.files(&downward, &Sources::new(), &[("token".into(), "t".into())]).unwrap();
            assert_eq!((files["token"].mode, files["token"].user), expected, "{security}");
        }
    }

    #[test]
    fn binary_data_is_for_volumes_only() {
        let reference = Reference { kind: SourceKind::ConfigMap, name: "c".to_owned() };
        let sources = Sources::from([(reference.clone(), json!({"data": {"a": ""}, "binaryData": {"b": "AA=="}}))]);
        assert_eq!(reference.kind.variables(&sources[&reference]).into_keys().collect::<Vec<_>>(), ["a"]);
        assert_eq!(reference.data(&sources, false).unwrap()["b"], [0]);
    }
}
