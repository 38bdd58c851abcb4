//! The subscriber from the guide to streams. It prints every reading that `measure` sends.

use mosaik::prelude::*;

#[derive(serde::Serialize, serde::Deserialize)]
struct SensorReading {
    temp: f64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let network = Network::builder("my-app").with_data_dir("data/show").build().await?;
    let readings = network.streams().consumer::<SensorReading>();
    let mut readings = readings.with_stream_id("readings").build();
    while let Some(reading) = readings.next().await {
        println!("{} degrees", reading.temp);
    }
    Ok(())
}
