//! The publisher from the guide to streams. It waits for a consumer and sends one reading.

use mosaik::prelude::*;

#[derive(serde::Serialize, serde::Deserialize)]
struct SensorReading {
    temp: f64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let network = Network::builder("my-app").with_data_dir("data/measure").build().await?;
    let producer = network.streams().producer().with_stream_id("readings").build()?;
    producer.send(SensorReading { temp: 21.5 }).await?; // waits for a consumer
    network.shutdown().await; // what was accepted is delivered first
    Ok(())
}
