//! How the containers of a pod use its volumes.

use std::path::{Component, Path, PathBuf};

use api_types::core::{CSIPersistentVolumeSource, PersistentVolumeSpec, Pod, Volume};
use api_types::{View, typed};

use super::containers;

/// The entries of `spec.volumes` that the node sets up: those that a container mounts or has as a device. Image volumes are
/// not among them, since the runtime mounts those.
pub fn needed(pod: &Pod) -> impl Iterator<Item = &Volume> {
    let is_used = move |name: &str| {
        containers::all(pod).any(|container| {
            container.spec.volume_mounts().iter().any(|mount| mount.name() == name)
                || container.spec.volume_devices().iter().any(|device| device.name() == name)
        })
    };
    pod.spec().volumes().iter().filter(move |volume| !volume.image().is_present() && is_used(volume.name()))
}

/// The source of a volume that is no claim, as a PersistentVolume would name it.
pub fn inline_source(volume: &Volume) -> PersistentVolumeSpec {
    // An inline CSI source has some of the fields of a persistent one, and no others.
    let csi = CSIPersistentVolumeSource::of(volume.csi().json());
    typed!(PersistentVolumeSpec { host_path: volume.host_path(), nfs: volume.nfs(), csi })
}

/// The user that all containers of a pod are told to run as, if there is one. It owns the pod's tokens.
pub fn common_user(pod: &Pod) -> Option<u32> {
    let shared = pod.spec().security_context().run_as_user();
    let mut users = containers::all(pod).map(|c| c.spec.security_context().run_as_user().or(shared));
    let first = users.next()??;
    users.all(|user| user == Some(first)).then_some(first)?.try_into().ok()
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

/// The mount that holds the mount point of another: its index in `all`, and the mount point's path in it.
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
            assert_eq!(enclosing(&all, &path), expected.map(|(index, rest)| (index, Path::new(rest))), "{mount_path}");
        }
    }
}
