//! Asks every `Api` for its names.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    time::Duration,
};

use futures::{FutureExt, StreamExt, future::Fuse, stream::FuturesUnordered};
use mosaik_driver::functions::CallError;

use super::{
    parse,
    router::{Router, builder},
};
use crate::{
    error::{Error, Result},
    wait::{SECOND, TICK, before},
    wire::{self, Description, LISTINGS},
};

/// How long a listing waits for further nodes once one has answered. A crashed node stays in the catalog for a while.
const STRAGGLERS: Duration = Duration::from_secs(1);

pub(super) async fn list(router: &Router, timeout: Duration) -> Result<Vec<Description>> {
    let mut last = None;
    let attempts = async {
        loop {
            match ask_all(router).await {
                Ok(names) => return names,
                Err(error) => last = Some(error),
            }
            // Waiting for a handler makes the node search for peers.
            let target = (wire::listing_name(0), router.scope.node);
            let caller = builder::<(), String, ()>(&router.scope, &target).build();
            if !caller.when().is_online() {
                before(router.clock.sleep(SECOND), caller.when().online()).await;
            } else {
                router.clock.sleep(TICK).await;
            }
        }
    };
    let attempts = router.checking_members(wire::EXISTS, attempts);
    let result = before(router.clock.sleep(timeout), attempts).await;
    result.unwrap_or_else(|| Err(last.unwrap_or_else(|| router.no_api())))
}

/// Returns the answers, or why they would not be all names.
async fn ask_all(router: &Router) -> Result<Vec<Description>> {
    let members = router.scope.nodes(wire::EXISTS);
    let mut calls = FuturesUnordered::new();
    for function in (0..LISTINGS).map(wire::listing_name) {
        for node in router.scope.nodes(&function) {
            let target = (function.clone(), Some(node));
            let caller = builder::<(), String, ()>(&router.scope, &target).build();
            calls.push(async move { (node, caller.call(()).await) });
        }
    }
    let mut answers = BTreeMap::<_, Vec<Description>>::new();
    let mut starting = BTreeSet::new();
    let mut stragglers = pin!(Fuse::terminated());
    while let Some((node, answer)) = before(&mut stragglers, calls.next()).await.flatten() {
        if matches!(answer, Err(CallError::Application(()))) {
            starting.insert(node);
        }
        if let Some(names) = answer.ok().and_then(|json| parse::<Vec<_>>(&json).ok()) {
            if answers.is_empty() {
                stragglers.set(router.clock.sleep(STRAGGLERS).fuse());
            }
            answers.entry(node).or_default().extend(names);
        }
    }
    // JSON-36: any member that has caught up knows all created names.
    let is_complete = |node| answers.contains_key(node) && !starting.contains(node);
    if !starting.is_empty() && !members.iter().any(is_complete) {
        return Err(Error::unavailable(
            "the names are not known yet, because the members are starting or have no quorum",
        ));
    }
    if answers.is_empty() {
        return Err(router.no_api());
    }
    Ok(merge(answers.into_values().flatten()))
}

fn merge(all: impl Iterator<Item = Description>) -> Vec<Description> {
    let mut names = BTreeMap::<_, Description>::new();
    for description in all {
        let merged = names.entry(description.name.clone()).or_insert_with(|| description.clone());
        merged.operations.extend(description.operations);
        merged.nodes.extend(description.nodes);
    }
    for Description { kind, operations, nodes, .. } in names.values_mut() {
        let place = |name: &String| kind.operations().iter().position(|it| it.verb.name() == name);
        operations.sort_by_cached_key(|name| (place(name), name.clone()));
        operations.dedup();
        nodes.sort();
        nodes.dedup();
    }
    names.into_values().collect()
}
