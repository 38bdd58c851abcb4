//! Calls through a relay compared with the same calls on a direct connection. The three nodes run
//! in one process and use loopback.
//!
//! `cargo bench --bench relay [-- [--rounds N] [--seconds S] FILTER…]`

use mosaik::{Bytes, Network, NetworkId, functions::Caller, network::RelayMode};
use mosaik_bench_support::{
    load::call_rate,
    options::{self, Options},
    report::{comparison, median},
};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Some(options) = options::parse::<Options>() else { return Ok(()) };
    let id = NetworkId::random();
    let relay = Network::builder(id).with_relay_rate(u64::MAX).build().await?;
    let hidden = || {
        Network::builder(id).with_relay_mode(RelayMode::Only).with_bootstrap(relay.local().addr())
    };
    let (client, server) = (hidden().build().await?, hidden().build().await?);
    let handler = server.functions().handler().with_function_id("take");
    let _handler = handler.serve(|_: Bytes, _| async { Ok::<_, ()>(()) })?;
    let callers: [Caller<Bytes, (), ()>; 2] =
        [&client, &relay].map(|node| node.functions().caller().with_function_id("take").build());
    for (name, bytes, in_flight) in [("relay/one", 32, 1), ("relay/64KiB", 64 * 1024, 16)] {
        if !options.wants(name) {
            continue;
        }
        let (argument, mut rates) = (Bytes::from(vec![7; bytes]), [Vec::new(), Vec::new()]);
        for _ in 0..options.rounds {
            for (caller, rates) in callers.iter().zip(&mut rates) {
                caller.when().online().await;
                rates.push(
                    call_rate(options.time, in_flight, || caller.call(argument.clone())).await,
                );
            }
        }
        let [relayed, direct] = rates.map(median);
        comparison(name, relayed, "direct", direct, "calls/s");
    }
    Ok(())
}
