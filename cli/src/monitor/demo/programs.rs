//! The applications in the demo. Sensors stream readings to an archive and to a gateway, which
//! records some of them on three replicated stores.

use std::{error::Error, sync::Arc, time::Duration};

use mosaik::{
    GroupKey, UniqueId,
    collections::Map,
    driver::Network,
    groups::{ApplyContext, LogReplaySync, StateMachine, Wal},
    inspect::Inspection,
};
use mosaik_sim::{
    HostId,
    level2::{Host, NetworkBuilder},
};
use serde::{Deserialize, Serialize};

type Ended = Result<(), Box<dyn Error>>;

#[derive(Serialize, Deserialize)]
struct Reading {
    sensor: String,
    value: u64,
}

/// The sum of all recorded values.
#[derive(Default)]
struct Ledger(u64);

impl StateMachine for Ledger {
    type Command = u64;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        "ledger".into()
    }

    fn apply(&mut self, value: u64, _: &dyn ApplyContext) {
        self.0 += value;
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }
}

/// Returns the node builder for a host. Its seed is the store that never crashes.
pub(super) fn node(host: &Host) -> NetworkBuilder {
    let inspection = Inspection::anybody().named(host.name());
    host.network("demo")
        .with_bootstrap(host.endpoint_of(HostId(2)))
        .with_inspection(inspection.with_labels(["demo", "record", "latest"]))
}

/// Runs the application that belongs to the host's name.
pub(super) async fn run(host: Host) {
    let network = node(&host).build().await.expect("a simulated node starts");
    let ended = match host.name().as_str() {
        "gateway" => gateway(&host, &network).await,
        "archive" => archive(&host, &network).await,
        name if name.starts_with("store") => store(&host, &network).await,
        _ => sensor(&host, &network).await,
    };
    ended.unwrap_or_else(|error| host.fail(error));
}

async fn sensor(host: &Host, network: &Network) -> Ended {
    let readings = network.streams().producer().with_tail(64, 1 << 20).with_buffer_size(16);
    let readings = readings.disconnect_lagging(false).build()?;
    let mut rng = host.rng("values");
    loop {
        for _ in 0..16 + rng.below(8) {
            let reading = Reading { sensor: host.name(), value: rng.below(100) };
            readings.send(reading).await.map_err(|error| error.to_string())?;
        }
        host.sleep(Duration::from_secs(1)).await;
    }
}

async fn archive(host: &Host, network: &Network) -> Ended {
    let _latest = Map::<String, u64>::reader(network, "latest");
    let mut readings = network.streams().consumer::<Reading>().with_window(48, 1 << 20).build();
    while readings.next().await.is_some() {
        if !host.pause().is_zero() {
            host.sleep(host.pause()).await;
        }
    }
    Ok(())
}

async fn gateway(host: &Host, network: &Network) -> Ended {
    let latest = Map::<String, u64>::writer(network, "latest");
    let record = network.functions().caller::<u64, (), ()>().with_function_id("record");
    let record = Arc::new(record.with_call_timeout(Duration::from_secs(3)).build());
    let mut readings = network.streams().consume::<Reading>();
    while let Some(Reading { sensor, value }) = readings.next().await {
        if value >= 97 {
            let (record, written) = (Arc::clone(&record), latest.insert(sensor, value));
            // Errors are expected, because the demo injects faults.
            host.spawn(async move {
                let _ = written.await;
                let _ = record.call(value).await;
            });
        }
    }
    Ok(())
}

async fn store(host: &Host, network: &Network) -> Ended {
    let ledger = network.groups().with_key(GroupKey::from_secret("ledger"));
    let ledger = ledger.with_state_machine(Ledger::default()).with_founders(3);
    let ledger = ledger.with_log_storage(Wal::on(Box::new(host.disk("ledger")))).join();
    let record = network.functions().handler().with_function_id("record");
    let _record = record.serve(move |value: u64, _| {
        let executed = ledger.execute(value);
        async move { executed.await.map(drop).map_err(drop) }
    })?;
    host.stopping().await;
    Ok(())
}
