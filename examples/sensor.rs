//! The program from the README. It publishes its argument, or without one prints all readings.

use mosaik::prelude::*;

#[derive(serde::Serialize, serde::Deserialize)]
struct SensorReading {
    temp: f64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let network = Network::new("my-app").await?;
    if let Some(temp) = std::env::args().nth(1) {
        let producer = network.streams().producer().with_stream_id("readings").build()?;
        producer.send(SensorReading { temp: temp.parse()? }).await?; // waits for a consumer
        network.shutdown().await; // delivers accepted items first
    } else {
        let mut readings =
            network.streams().consumer::<SensorReading>().with_stream_id("readings").build();
        while let Some(reading) = readings.next().await {
            println!("{} degrees", reading.temp);
        }
    }
    Ok(())
}
