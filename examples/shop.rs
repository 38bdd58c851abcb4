//! The first program of the README: each copy writes to a replicated map, and runs until Ctrl-C.

use mosaik::prelude::*;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // Seeds, a secret and a data directory come from variables such as MOSAIK_BOOTSTRAP=a,b,c.
    let network = Network::builder("shop").with_env().build().await?;
    let stock = Map::<String, u64>::open(&network, "stock").await?; // replicated by all who open it
    stock.insert("apples".into(), 3).await?; // returns once a majority has it
    println!("{} apples", stock.get("apples").unwrap_or(0));
    mosaik::stop_signal().await?; // the other copies need this one for their majority
    network.shutdown().await;
    Ok(())
}
