//! Reads of a large history of objects.

use anyhow::{Result, ensure};

use super::history_fill::fill;
use crate::api::history::{Bench, HISTORY, OBJECTS, maps};

const NAMESPACES: usize = 100;
/// Added in two steps, so that a small history and one on several levels of tables are read.
const VERSIONS: [usize; 2] = [30_000, 360_000];
/// Each kind of read is made so often, for other objects.
const READS: usize = 21;

pub(super) async fn train() -> Result<()> {
    let mut bench = Bench::start("7d", NAMESPACES).await?;
    bench.write(0, NAMESPACES * OBJECTS).await?;
    for versions in VERSIONS {
        add_versions(&mut bench, versions / 2).await?;
        let past = jiff::Timestamp::now();
        add_versions(&mut bench, versions / 2).await?;

        for namespace in 0..READS {
            let object = format!("{HISTORY}?resource=configmaps&namespace=n{namespace}&name=c7");
            for path in [
                format!("{object}&objects=true"),
                object,
                format!("{HISTORY}?namespace=n{namespace}&since={past}"),
                format!("/trireme/at/{past}{}", maps(namespace)),
            ] {
                let found = bench.client.get(&path).await?.success()?;
                ensure!(found["items"][0].is_object(), "{path} finds nothing");
            }
        }
    }
    Ok(())
}

async fn add_versions(bench: &mut Bench, count: usize) -> Result<()> {
    fill(&bench.stop()?, count)?;
    bench.resume().await
}
