//! Calls through a relay beside the same calls on a direct link; three nodes in one process, over loopback.
//!
//! `cargo bench --bench relay`

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use mosaik::{functions::Caller, network::RelayMode, *};

const ROUNDS: usize = 3;
const TIME: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // `cargo test` starts this program without `--bench`: there is nothing to do.
    if !std::env::args().any(|arg| arg == "--bench") {
        return Ok(());
    }
    let id = NetworkId::random();
    let relay = Network::builder(id).with_relay_rate(u64::MAX).build().await?;
    let hidden = || {
        Network::builder(id).with_relay_mode(RelayMode::Only).with_bootstrap(relay.local().addr())
    };
    let (here, there) = (hidden().build().await?, hidden().build().await?);
    let handler = there.functions().handler().with_function_id("take");
    let _handler = handler.serve(|_: Bytes, _| async { Ok::<_, ()>(()) })?;
    let callers =
        [&here, &relay].map(|node| node.functions().caller().with_function_id("take").build());
    for (name, bytes, under_way) in [("one", 32, 1), ("64KiB", 64 * 1024, 16)] {
        let mut rates = [Vec::new(), Vec::new()];
        for which in (0..ROUNDS).flat_map(|_| [0, 1]) {
            rates[which].push(rate(&callers[which], vec![7; bytes].into(), under_way).await);
        }
        let [ours, theirs] =
            rates.map(|mut all| *all.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1);
        let ratio = ours / theirs;
        println!(
            "RESULT name=relay/{name} ours={ours:.0} peer=direct theirs={theirs:.0} ratio={ratio:.3} unit=calls/s"
        );
    }
    Ok(())
}

/// Calls per second with so many under way.
async fn rate(caller: &Caller<Bytes, (), ()>, argument: Bytes, under_way: usize) -> f64 {
    caller.when().online().await;
    let begun = Instant::now();
    let calls =
        std::iter::from_fn(|| (begun.elapsed() < TIME).then(|| caller.call(argument.clone())));
    let answers =
        stream::iter(calls).buffer_unordered(under_way).map(|answer| answer.expect("an answer"));
    answers.count().await as f64 / begun.elapsed().as_secs_f64()
}
