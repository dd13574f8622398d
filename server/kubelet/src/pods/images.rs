//! Image pulls, by their policy and with the pod's secrets.

use anyhow::{Context as _, Result};
use api_json::Value;
use api_kinds::path::{has, items, text};
use server_agent::spec::containers::Container;
use server_agent::spec::projection::{Reference, SourceKind};
use server_agent::spec::registry;
use tokio::time::Instant;

use super::actions::{Failed, failed};
use super::config::Images;
use crate::context::Context;
use crate::cri::{AuthConfig, Image};

/// The image of a container, and those of the volumes that it mounts.
pub async fn ensure_all(context: &Context, pod: &Value, container: Container<'_>) -> Result<Images, Failed> {
    let root = ensure(context, pod, text(container.spec, "image"), text(container.spec, "imagePullPolicy")).await?;
    let mut images = Images { root, ..Images::default() };
    for volume in items(&pod["spec"], "volumes") {
        if has(volume, "image")
            && items(container.spec, "volumeMounts").iter().any(|mount| mount["name"] == volume["name"])
        {
            let image =
                ensure(context, pod, text(&volume["image"], "reference"), text(&volume["image"], "pullPolicy")).await?;
            images.volumes.insert(text(volume, "name").to_owned(), image.id);
        }
    }
    Ok(images)
}

async fn ensure(context: &Context, pod: &Value, name: &str, policy: &str) -> Result<Image, Failed> {
    match context.runtime.image(name).await.map_err(failed("ImageInspectError"))? {
        Some(image) if policy != "Always" => {
            context.events.normal(pod, "Pulled", &format!("Container image {name:?} already present on machine"));
            Ok(image)
        }
        None if policy == "Never" => {
            let message = format!("Container image {name:?} is not present with pull policy of Never");
            Err(Failed { reason: "ErrImageNeverPull", message })
        }
        _ => pull(context, pod, name).await.map_err(failed("ErrImagePull")),
    }
}

/// Tries each login that applies to the image, or none.
async fn pull(context: &Context, pod: &Value, name: &str) -> Result<Image> {
    let begun = Instant::now();
    context.events.normal(pod, "Pulling", &format!("Pulling image {name:?}"));
    let mut logins = logins(context, pod, name).await?.into_iter();
    let id = loop {
        let pulled = context.runtime.pull_image(name, logins.next()).await;
        if pulled.is_ok() || logins.len() == 0 {
            break pulled?;
        }
    };
    context.events.normal(pod, "Pulled", &format!("Successfully pulled image {name:?} in {:.1?}", begun.elapsed()));
    context.runtime.image(&id).await?.context("the image was removed after its pull")
}

async fn logins(context: &Context, pod: &Value, image: &str) -> Result<Vec<AuthConfig>> {
    let names = items(&pod["spec"], "imagePullSecrets")
        .iter()
        .map(|secret| text(secret, "name"))
        .filter(|name| !name.is_empty());
    let mut secrets =
        context.sources.subscribe(pod, names.map(|name| Reference { kind: SourceKind::Secret, name: name.to_owned() }));
    let secrets: Vec<_> = secrets.read().await?.into_values().collect();
    let config = |login: &Value| {
        let [username, password, auth, identity_token] =
            ["username", "password", "auth", "identitytoken"].map(|field| text(login, field).to_owned());
        AuthConfig { username, password, auth, identity_token }
    };
    Ok(registry::logins(image, &secrets).iter().map(config).collect())
}
