//! Asks every `Api` for its names.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};

use super::{
    parse,
    router::{Router, builder},
};
use crate::{
    clock::before,
    error::Result,
    wire::{self, Description, LISTINGS},
};

/// How long a listing waits for further nodes once one has answered. A crashed node stays in the catalog for a while.
const STRAGGLERS: Duration = Duration::from_secs(1);

pub(super) async fn list(router: &Router, timeout: Duration) -> Result<Vec<Description>> {
    let attempts = async {
        loop {
            if let Some(names) = ask_all(router).await {
                return names;
            }
            // Waiting for a handler makes the node search for peers.
            let target = (wire::listing_name(0), router.scope.node);
            let caller = builder::<(), String, ()>(&router.scope, &target).build();
            if !caller.when().is_online() {
                before(router.clock.second(), caller.when().online()).await;
            } else {
                router.clock.tick().await;
            }
        }
    };
    let attempts = router.checking_members(wire::EXISTS, attempts);
    before(router.clock.sleep(timeout), attempts).await.unwrap_or_else(|| Err(router.no_api()))
}

/// Returns the merged answers, or `None` if there is none.
async fn ask_all(router: &Router) -> Option<Vec<Description>> {
    let calls = FuturesUnordered::new();
    for function in (0..LISTINGS).map(wire::listing_name) {
        for node in router.scope.nodes(&function) {
            let target = (function.clone(), Some(node));
            let caller = builder::<(), String, ()>(&router.scope, &target).build();
            calls.push(async move { parse::<Vec<Description>>(&caller.call(()).await.ok()?).ok() });
        }
    }
    let mut answers = calls.filter_map(std::future::ready);
    let mut all = answers.next().await?;
    let rest = answers.take_until(router.clock.sleep(STRAGGLERS));
    all.extend(rest.concat().await);
    let mut names = BTreeMap::<_, Description>::new();
    for description in all {
        let merged = names.entry(description.name.clone()).or_insert_with(|| description.clone());
        merged.operations.extend(description.operations);
        merged.nodes.extend(description.nodes);
    }
    for Description { kind, operations, nodes, .. } in names.values_mut() {
        let place = |name: &String| kind.operations().iter().position(|it| it.name == name);
        operations.sort_by_cached_key(|name| (place(name), name.clone()));
        operations.dedup();
        nodes.sort();
        nodes.dedup();
    }
    Some(names.into_values().collect())
}
