//! Collections and functions shared by members of different versions.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use mosaik::{
    collections::{Condition, Map, MapReader, Step, Store},
    functions::Handler,
    *,
};

use crate::{Failure, MEMBERS};

/// The collections and the function of one member.
pub struct Services {
    number: u8,
    /// Written by every member.
    store: Store,
    /// Written by this member only, so that each version serves readers of the other.
    own: Map<u64, u8>,
    others: Vec<(u8, MapReader<u64, u8>)>,
    _handler: Handler<u64, u64, String>,
    /// Returns a job's name, and how often this caller has made it run.
    _runs: Handler<String, (String, u32), ()>,
}

impl Services {
    pub fn open(network: &Network, number: u8) -> Result<Self, Failure> {
        let handler = network.functions().handler().with_function_id(id(number));
        let others = (0..MEMBERS).filter(|other| *other != number);
        let runs = network.functions().handler().with_function_id(id(number).derive("runs"));
        let counts = Mutex::new(BTreeMap::new());
        Ok(Self {
            _runs: runs.serve(move |job: String, context| {
                let mut counts = counts.lock().expect("not poisoned");
                let count = counts.entry((context.caller().id(), job.clone())).or_insert(0);
                *count += 1;
                std::future::ready(Ok((job, *count)))
            })?,
            number,
            store: <Store>::new(network, "store"),
            own: Map::new(network, id(number)),
            others: others.map(|n| (n, Map::<u64, u8>::reader(network, id(n)))).collect(),
            _handler: handler.serve(|n: u64, _| async move {
                n.checked_mul(2).ok_or_else(|| String::from("overflow"))
            })?,
        })
    }

    /// Writes once, waits for the writes of all members in all rounds, and calls the others.
    pub async fn round(&self, network: &Network, round: u64) -> Result<(), Failure> {
        let Self { number, store, own, others, .. } = self;
        let (seen, count) = (store.set::<(u64, u8)>("seen"), store.counter("count"));
        own.when().online().await;
        own.insert_for(round, *number, Duration::from_secs(3600)).await?;
        for (other, map) in others {
            map.when().loaded().await;
            until(|| (0..=round).all(|round| map.get(&round) == Some(*other))).await;
            let caller = network.functions().caller::<u64, u64, String>();
            let double = caller.with_function_id(id(*other)).build();
            assert_eq!(double.call(21).await?, 42);
            let error = format!("{:?}", double.call(u64::MAX).await);
            assert!(error.contains("overflow"), "{error}");
            keyed_calls_run_once(network, *other).await?;
        }
        store.when().online().await;
        let key = (round, *number);
        let write = store.transact().when(&seen, Condition::Absent(key));
        assert!(write.then(&seen, Step::Insert(key, ())).then(&count, 1).await?.matched());
        let writes = (round + 1) * u64::from(MEMBERS);
        until(|| seen.len() as u64 == writes).await;
        assert_eq!(count.get() as u64, writes);
        Ok(())
    }
}

/// Repeats the keys in every round, so also after this member was upgraded and the other one was not.
async fn keyed_calls_run_once(network: &Network, other: u8) -> Result<(), Failure> {
    let caller = network.functions().caller::<String, (String, u32), ()>();
    let runs = caller.with_function_id(id(other).derive("runs")).build();
    runs.when().online().await;
    // A restarted handler has lost its keys.
    let started = runs.handlers().iter().map(|it| it.started_at().timestamp_millis()).max();
    let started = started.ok_or("no handler")?;
    let numeric = |n| Digest::from_i128(i128::from(started) << 8 | n);
    let keys = [Digest::from(format!("order {started}")), numeric(1), numeric(2)];
    for key in keys.iter().chain(&keys) {
        assert_eq!(runs.call_once(*key, key.to_string()).await?, (key.to_string(), 1));
    }
    Ok(())
}

fn id(number: u8) -> UniqueId {
    UniqueId::from_u8(number)
}

pub async fn until(done: impl Fn() -> bool) {
    while !done() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
