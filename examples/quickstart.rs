//! Two nodes in one process find each other and stream one reading. Needs no network.
//!
//! ```text
//! cargo run -p quickstart
//! ```

use mosaik::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct SensorReading {
    temp: f64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The nodes share only the network's name.
    let n0 = Network::new("my-app").await?;
    let n1 = Network::new("my-app").await?;
    let producer = n0.streams().producer().with_stream_id("readings").build()?;
    let mut consumer = n1.streams().consumer::<SensorReading>().with_stream_id("readings").build();

    producer.send(SensorReading { temp: 21.5 }).await?; // waits for a consumer
    let reading = consumer.next().await.ok_or("the network has shut down")?;
    println!("{:.1}", reading.temp);

    tokio::join!(n0.shutdown(), n1.shutdown());
    Ok(())
}
