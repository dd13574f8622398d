//! The pause image, made from the program in `pause/main.rs`.

use api_json::json;

use crate::host::{files, machine};

/// Its name. A runtime never asks another machine for an image of `localhost`.
pub const IMAGE: &str = "localhost/trireme/pause:1";

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/pause"));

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

/// An archive of executable files that root owns. Its bytes do not depend on the time.
pub fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        archive.append_data(&mut header, name, *content).expect("a relative name");
    }
    archive.into_inner().expect("writing to memory")
}
