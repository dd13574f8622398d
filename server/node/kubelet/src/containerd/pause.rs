//! The pause image, made from the program in `pause/main.rs`.

use api_json::json;

use crate::host::{files, machine};

/// Its name. A runtime never asks another machine for an image of `localhost`.
pub const IMAGE: &str = "localhost/trireme/pause:1";

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/pause"));
/// The unit of the tar format.
pub const BLOCK: usize = 512;

/// The image, as `docker save` would write it.
pub fn archive() -> Vec<u8> {
    let layer = tar(&[("pause", PROGRAM)]);
    let config = json!({
        "architecture": machine::architecture(),
        "os": "linux",
        "config": {"Entrypoint": ["/pause"], "User": "65535:65535"},
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", files::digest(&layer))]},
    });
    let manifest = json!([{"Config": "config.json", "RepoTags": [IMAGE], "Layers": ["layer.tar"]}]);
    tar(&[
        ("layer.tar", &layer),
        ("config.json", config.to_string().as_bytes()),
        ("manifest.json", manifest.to_string().as_bytes()),
    ])
}

pub fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, content) in files {
        // Name, mode, user, group, size and time. The checksum follows, and counts as eight spaces.
        let header =
            format!("{name:\0<100}0000755 0000000 0000000 {:011o} 00000000000 ", content.len());
        let checksum: u32 = header.bytes().chain([b' '; 8]).map(u32::from).sum();
        for part in [format!("{header}{checksum:07o}").as_bytes(), content] {
            archive.extend_from_slice(part);
            archive.resize(archive.len().next_multiple_of(BLOCK), 0);
        }
    }
    archive.extend([0; 2 * BLOCK]);
    archive
}
