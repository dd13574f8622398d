//! How the containers of a pod use its volumes.

use std::net::Ipv6Addr;
use std::path::{Component, Path, PathBuf};

use api_kinds::selector::NodeSelector;
use api_types::core::{
    CSIPersistentVolumeSource, NFSVolumeSource, Node, PersistentVolume, PersistentVolumeMode,
    PersistentVolumeSpec, Pod, Volume,
};
use api_types::quantity::Quantity;
use api_types::{View, typed};

use super::containers::{self, Container, Role};
use super::limits::Limits;

/// The entries of `spec.volumes` that the node sets up: those that a container mounts or has as a
/// device. Image volumes are not among them, since the runtime mounts those.
pub fn needed(pod: &Pod) -> impl Iterator<Item = &Volume> {
    let is_used = move |name: &str| is_mounted(pod, name) || is_device(pod, name);
    pod.spec()
        .volumes()
        .iter()
        .filter(move |volume| !volume.image().is_present() && is_used(volume.name()))
}

fn is_mounted(pod: &Pod, volume: &str) -> bool {
    containers::all(pod)
        .any(|container| container.spec.volume_mounts().iter().any(|mount| mount.name() == volume))
}

fn is_device(pod: &Pod, volume: &str) -> bool {
    containers::all(pod).any(|container| {
        container.spec.volume_devices().iter().any(|device| device.name() == volume)
    })
}

/// Whether a pod that has a sandbox has set a volume up before. It did so before its sandbox
/// started, except for a volume that only ephemeral containers mount.
pub fn was_set_up(pod: &Pod, volume: &str) -> bool {
    containers::all(pod).any(|container| {
        let mounts = container.spec.volume_mounts().iter().any(|mount| mount.name() == volume);
        mounts && (container.role != Role::Ephemeral || has_id(pod, container))
    })
}

/// The `sizeLimit` of an emptyDir in bytes. A limit of 0 is none.
pub fn size_limit(volume: &Volume) -> Option<i64> {
    volume.empty_dir().size_limit().quantity().map(Quantity::value).filter(|bytes| *bytes > 0)
}

/// The size of an emptyDir in memory: the least of its limit, its pod's, and the node's allocatable
/// memory.
pub fn memory_size(volume: &Volume, pod_limits: &Limits, node_bytes: Option<i64>) -> Option<i64> {
    let limits = [size_limit(volume), pod_limits.memory_bytes, node_bytes];
    // For tmpfs, a size of 0 is no limit.
    limits.into_iter().flatten().filter(|bytes| *bytes > 0).min()
}

/// The name of the PersistentVolumeClaim behind a volume, if it has one.
pub fn claim_name(pod: &Pod, volume: &Volume) -> Option<String> {
    match volume.persistent_volume_claim().present() {
        Some(claim) => Some(claim.claim_name().to_owned()),
        None => volume
            .ephemeral()
            .is_present()
            .then(|| format!("{}-{}", pod.metadata().name(), volume.name())),
    }
}

/// Whether the status shows that a container was started. Such a pod keeps its volumes, whatever a
/// new one would be refused for.
pub fn has_run(pod: &Pod) -> bool {
    containers::all(pod).any(|container| has_id(pod, container))
}

fn has_id(pod: &Pod, container: Container<'_>) -> bool {
    container.status(pod.status()).is_some_and(|entry| !entry.container_id().is_empty())
}

/// Why a node cannot give a pod a PersistentVolume as its volume of this name.
pub fn refusal(
    pod: &Pod,
    name: &str,
    persistent: &PersistentVolumeSpec,
    node: &Node,
) -> Option<String> {
    let is_block = persistent.volume_mode() == Some(PersistentVolumeMode::Block);
    if is_block && is_mounted(pod, name) {
        Some(format!("volume {name} has volumeMode Block, but is specified in volumeMounts"))
    } else if !is_block && is_device(pod, name) {
        Some(format!("volume {name} has volumeMode Filesystem, but is specified in volumeDevices"))
    } else if !NodeSelector::of(persistent.node_affinity().required()).matches(node) {
        Some("NodeAffinity check failed: no matching NodeSelectorTerms".to_owned())
    } else {
        None
    }
}

/// The mount options of a volume that the node mounts itself. The annotation, which is older than
/// the field, takes precedence.
pub fn mount_options(persistent: &PersistentVolume) -> Vec<String> {
    match persistent.metadata().annotations().get("volume.beta.kubernetes.io/mount-options") {
        Some(options) => options.split(',').map(str::to_owned).collect(),
        None => persistent.spec().mount_options().to_vec(),
    }
}

/// An NFS volume's source, as `mount` takes it.
pub fn nfs_export(nfs: &NFSVolumeSource) -> String {
    let server = nfs.server();
    let path = nfs.path();
    if server.parse::<Ipv6Addr>().is_ok() {
        format!("[{server}]:{path}")
    } else {
        format!("{server}:{path}")
    }
}

/// The group that containers need for a volume's files, and are added to.
pub fn group(persistent: &PersistentVolume) -> Option<u32> {
    persistent.metadata().annotations().get("pv.beta.kubernetes.io/gid")?.parse().ok()
}

/// The source of a volume that is no claim, as a PersistentVolume would name it.
pub fn inline_source(volume: &Volume) -> PersistentVolumeSpec {
    // An inline CSI source has some of the fields of a persistent one, and no others.
    let csi = CSIPersistentVolumeSource::of(volume.csi().json());
    typed!(PersistentVolumeSpec { host_path: volume.host_path(), nfs: volume.nfs(), csi })
}

/// The user that all containers of a pod are told to run as, if there is one. It owns the pod's
/// tokens.
pub fn common_user(pod: &Pod) -> Option<u32> {
    let shared = pod.spec().security_context().run_as_user();
    let mut users = containers::all(pod)
        .map(|container| container.spec.security_context().run_as_user().or(shared));
    let first = users.next()??;
    if users.all(|user| user == Some(first)) { first.try_into().ok() } else { None }
}

/// A `mountPath` as the absolute path that it means, without `.` and `..`.
pub fn container_path(mount_path: &str) -> PathBuf {
    let mut path = PathBuf::from("/");
    for part in Path::new(mount_path).components() {
        match part {
            Component::Normal(name) => path.push(name),
            Component::ParentDir => drop(path.pop()),
            _ => {}
        }
    }
    path
}

/// The mount that holds the mount point of another: its index in `all`, and the mount point's path
/// in it.
pub fn enclosing<'a>(all: &[&Path], inner: &'a Path) -> Option<(usize, &'a Path)> {
    let above = all.iter().enumerate().filter(|(_, outer)| **outer != inner);
    above
        .filter_map(|(index, outer)| Some((index, inner.strip_prefix(outer).ok()?)))
        .min_by_key(|(_, rest)| rest.as_os_str().len())
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_volume_is_needed_when_any_container_uses_it() {
        let pod = json!({"spec": {
            "volumes": [{"name": "unused"}, {"name": "a"}, {"name": "b"}, {"name": "c"}, {"name": "i", "image": {}}],
            "initContainers": [{"volumeMounts": [{"name": "a"}, {"name": "i"}]}],
            "containers": [{"volumeDevices": [{"name": "b"}]}],
            "ephemeralContainers": [{"volumeMounts": [{"name": "c"}]}],
        }});
        assert_eq!(needed(Pod::of(&pod)).map(Volume::name).collect::<Vec<_>>(), ["a", "b", "c"]);
    }

    #[test]
    fn an_nfs_servers_ipv6_address_gets_brackets() {
        for (server, expected) in
            [("nas", "nas:/a"), ("fd00::1", "[fd00::1]:/a"), ("[fd00::1]", "[fd00::1]:/a")]
        {
            assert_eq!(
                nfs_export(NFSVolumeSource::of(&json!({"server": server, "path": "/a"}))),
                expected
            );
        }
    }

    #[test]
    fn a_persistent_volume_needs_its_mode_and_its_node() {
        let node = json!({"metadata": {"labels": {"host": "here"}}});
        for (mode, list, host, expected) in [
            ("Filesystem", "volumeMounts", "here", None),
            ("Block", "volumeDevices", "here", None),
            (
                "Block",
                "volumeMounts",
                "here",
                Some("volume v has volumeMode Block, but is specified in volumeMounts"),
            ),
            (
                "Filesystem",
                "volumeDevices",
                "here",
                Some("volume v has volumeMode Filesystem, but is specified in volumeDevices"),
            ),
            (
                "Filesystem",
                "volumeMounts",
                "there",
                Some("NodeAffinity check failed: no matching NodeSelectorTerms"),
            ),
        ] {
            let mut pod = json!({"spec": {"containers": [{}]}});
            pod["spec"]["containers"][0][list] = json!([{"name": "v"}]);
            let terms = json!([{"matchExpressions": [{"key": "host", "operator": "In", "values": [host]}]}]);
            let spec = json!({"volumeMode": mode, "nodeAffinity": {"required": {"nodeSelectorTerms": terms}}});
            assert_eq!(
                refusal(Pod::of(&pod), "v", PersistentVolumeSpec::of(&spec), Node::of(&node))
                    .as_deref(),
                expected
            );
        }
    }

    #[test]
    fn a_user_is_common_when_every_container_has_it() {
        for (shared, init, app, expected) in [
            (Some(7), None, None, Some(7)),
            (Some(7), Some(8), Some(8), Some(8)),
            (Some(7), Some(0), None, None),
            (None, None, Some(7), None),
            (None, Some(7), None, None),
        ] {
            let running_as = |user: Option<i64>| json!({"securityContext": {"runAsUser": user}});
            let pod = json!({"spec": {"securityContext": {"runAsUser": shared},
                "initContainers": [running_as(init)], "containers": [running_as(app)]}});
            assert_eq!(common_user(Pod::of(&pod)), expected, "{pod}");
        }
    }

    #[test]
    fn a_mount_point_lies_in_the_nearest_mount_above_it() {
        let all = ["/a", "/a/b/c", "/ab"].map(Path::new);
        for (mount_path, expected) in [
            ("/a", None),
            ("/a/b/c/", Some((0, "b/c"))),
            ("a/b/c/./d", Some((1, "d"))),
            ("/ab/../a/x", Some((0, "x"))),
            ("/a/../../etc", None),
            ("/abc", None),
        ] {
            let path = container_path(mount_path);
            assert_eq!(
                enclosing(&all, &path),
                expected.map(|(index, rest)| (index, Path::new(rest))),
                "{mount_path}"
            );
        }
    }

    #[test]
    fn a_volume_is_new_only_for_an_ephemeral_container_that_waits() {
        let mounting = |name: &str| json!({"name": name, "volumeMounts": [{"name": name}]});
        let pod = json!({
            "spec": {"containers": [mounting("a")], "ephemeralContainers": [mounting("b"), mounting("c")]},
            "status": {"ephemeralContainerStatuses": [{"name": "b", "containerID": "r://1"}, {"name": "c"}]},
        });
        assert_eq!(
            ["a", "b", "c"].map(|name| was_set_up(Pod::of(&pod), name)),
            [true, true, false]
        );
    }
}
