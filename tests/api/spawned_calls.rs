//! The futures of calls borrow nothing, so they can be spawned.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};

use crate::common::simulated_nodes::{Nodes, modelled};

#[test]
fn each_kind_of_call_outlives_its_caller() -> anyhow::Result<()> {
    let mut sim = modelled(1);
    let [server, client] = sim.connected();
    let handler = |name| server.functions().handler::<usize, usize, ()>().with_function_id(name);
    let _double = handler("double").serve(|number, _| async move { Ok(2 * number) })?;
    let _count = handler("count").serve_upload(|items, _| async { Ok(items.count().await) })?;
    let [double, count] = ["double", "count"]
        .map(|name| client.functions().caller::<usize, usize, ()>().with_function_id(name).build());
    sim.wait_until(|| !double.handlers().is_empty());

    let key = String::from("key");
    let calls: [BoxFuture<'static, _>; 5] = [
        double.call(1).boxed(),
        double.call_with_timeout(1, Duration::from_secs(1)).boxed(),
        double.call_once(key.as_str(), 1).boxed(),
        double.call_all(&1).collect::<Vec<_>>().map(|mut all| all.remove(0).1).boxed(),
        count.upload(stream::iter([7, 7])).boxed(),
    ];
    drop((double, count, key));
    for call in calls {
        assert_eq!(sim.wait(call).expect("a response"), 2);
    }
    Ok(())
}
