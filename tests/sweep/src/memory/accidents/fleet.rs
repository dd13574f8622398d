//! Many healthy clients that look like a leak: each has a connection and one idle watch. They fit
//! in memory, so none may be closed.

use anyhow::{Context, Result};

use super::target::{NAMESPACE, Target};
use crate::memory::api::Api;
use crate::memory::clients::User;
use crate::memory::stream::Stream;

/// On the smallest master they take most of what the store and the pool of requests leave.
const CLIENTS: usize = 1200;

pub(super) async fn watch_one_key(target: &Target<'_>) -> Result<()> {
    let watch = Api::Etcd.watch(NAMESPACE, "fleet");
    let mut fleet = Vec::new();
    for _ in 0..CLIENTS {
        let client = target.dial(User::Admin, Api::Etcd).await?;
        fleet.push((
            Stream::watch(&client, &watch).await.context("a new watch of the fleet")?,
            client,
        ));
    }
    target.observe().await?;

    Api::Etcd.write(NAMESPACE, "fleet", "changed".to_owned()).require(&fleet[0].1).await?;
    for (events, _) in &mut fleet {
        events.next_of_watch().await.context("a watch of the fleet")?;
    }
    Ok(())
}
