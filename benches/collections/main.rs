//! Replicated collections on nodes in one process that use loopback. `breadth` times single operations.
//!
//! `cargo bench --bench collections [-- [--runtime tokio|tokio1|smol|smol1] [--rounds N] [--seconds S] FILTER…]`
//!
//! | row | what is measured |
//! |---|---|
//! | `map/insert/W/K` | inserts per second of `K` tasks. `W` is `1w2r` (one writer, two readers), or the leader (`3w-leader`) or a follower (`3w-follower`) of three writers |
//! | `map/catchup/N` | the time until a new reader has all N keys while 64 tasks write, in the slowest round |
//! | `map/online` | the time until a new reader of an empty map is online, for the slowest of 50 |
//! | `eventual/insert/3/K` | inserts per second of `K` tasks into an eventual map, counted when all three members have them |
//! | `eventual/join/N` | the time until a new member of an eventual map has all N keys |
//! | `map/memory`, `set/memory` | resident bytes per element, including the log and the snapshot |

mod eventual;
mod memory;
mod replicated;

use mosaik_bench_support::{
    options::{self, Options},
    runtime::{NodeRuntime, RuntimeKind},
};

/// The number of elements per write while a collection is filled.
const FILL_BATCH: usize = 1_000;

fn main() {
    if let Ok(kind) = std::env::var(memory::FILL) {
        return memory::fill(&kind);
    }
    let Some(options) = options::parse::<Options>() else { return };
    let kind = options.runtimes.first().copied().unwrap_or(RuntimeKind::Tokio);
    println!("# nodes on {kind}, {} rounds of {:?}", options.rounds, options.time);
    memory::rows(&options);
    kind.block_on(async {
        let runtime = NodeRuntime::new(kind);
        replicated::inserts(&options, &runtime).await;
        replicated::online(&options, &runtime).await;
        replicated::catchup(&options, &runtime).await;
        eventual::inserts(&options, &runtime).await;
        eventual::join(&options, &runtime).await;
    });
}

/// Returns a 10-byte key. Consecutive numbers give keys that are far apart.
fn key(number: usize) -> String {
    format!("{:010}", scattered(number) % 10_000_000_000)
}

/// Maps each number to a distinct pseudo-random number.
fn scattered(number: usize) -> u64 {
    (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
