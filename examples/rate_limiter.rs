//! A distributed rate limiter: all instances of a service share one budget of requests per second.
//!
//! The budget is a map entry with a TTL of one second. Instances reserve parts of it in advance, so most requests need no
//! round trip. Each busy instance may reserve an equal share; otherwise the leader, which writes fastest, would get it all.
//! Here three instances in one process are called as fast as possible for three seconds.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::future::{BoxFuture, join_all, try_join_all};
use mosaik::{
    Digest, NetworkId,
    collections::{Condition, Step, best_effort},
    prelude::*,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tower::{Layer, Service};

/// The number of requests per second that all instances may serve together.
const BUDGET: u64 = 500;
/// The number of requests that an instance reserves at a time.
const BATCH: u64 = 25;
/// Time for which an instance counts as busy after its first request in a window.
const BUSY: Duration = Duration::from_secs(2);

/// A window of one second, and how much of its budget is reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Window {
    /// A unique id, chosen by the instance that opened the window.
    id: Digest,
    reserved: u64,
}

/// What one instance has reserved and used of a window.
#[derive(Clone, Copy, Default)]
struct Share {
    window: Option<Digest>,
    reserved: u64,
    used: u64,
}

/// Admits requests while there is budget.
#[derive(Clone)]
struct Limiter {
    me: PeerId,
    windows: Arc<Map<(), Window>>,
    busy: Arc<Set<PeerId>>,
    share: Arc<Mutex<Share>>,
}

impl Limiter {
    async fn new(network: &Network) -> anyhow::Result<Self> {
        let windows = Map::<(), Window>::open(network, "requests");
        let busy = Set::<PeerId>::open(network, "busy instances");
        let (windows, busy) = tokio::try_join!(windows, busy)?;
        let me = network.local().id();
        busy.insert_for(me, BUSY).await?;
        Ok(Self { me, windows: Arc::new(windows), busy: Arc::new(busy), share: Arc::default() })
    }

    /// True if one more request is within the budget.
    async fn admits(&self) -> bool {
        let mut share = self.share.lock().await;
        loop {
            let window = self.windows.get(&());
            if share.window != window.map(|window| window.id) {
                *share = Share { window: window.map(|window| window.id), ..Share::default() };
                best_effort(|| self.busy.insert_for(self.me, BUSY));
            }
            if share.used < share.reserved {
                share.used += 1;
                return true;
            }
            let fair = BUDGET.div_ceil(self.busy.len().max(1) as u64);
            let left = BUDGET - window.map_or(0, |window| window.reserved);
            let count = BATCH.min(left).min(fair.saturating_sub(share.reserved));
            if count == 0 {
                return false;
            }
            let reserve = self.windows.transact();
            let (id, reserve) = match window {
                Some(old) => {
                    let new = Window { reserved: old.reserved + count, ..old };
                    (old.id, reserve.when(Condition::Is((), old)).then(Step::Update((), new)))
                }
                None => {
                    let new = Window { id: Digest::random(), reserved: count };
                    let open = Step::InsertFor((), new, Duration::from_secs(1));
                    (new.id, reserve.when(Condition::Absent(())).then(open))
                }
            };
            match reserve.await {
                Ok(result) if result.matched() => {
                    share.reserved += count;
                    share.window = Some(id);
                }
                // Another instance won the race, so read again.
                Ok(_) => {}
                // Without a quorum the remaining budget is unknown.
                Err(_) => return false,
            }
        }
    }
}

impl<S> Layer<S> for Limiter {
    type Service = Limited<S>;

    fn layer(&self, inner: S) -> Limited<S> {
        Limited { limiter: self.clone(), inner }
    }
}

/// A service that passes requests on only if the rate limiter admits them.
#[derive(Clone)]
struct Limited<S> {
    limiter: Limiter,
    inner: S,
}

/// The error for a request that exceeds the rate limit.
#[derive(Debug)]
struct TooMany;

impl<R: Send + 'static, S: Service<R> + Clone + Send + 'static> Service<R> for Limited<S>
where
    S::Future: Send,
{
    type Response = Result<S::Response, TooMany>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: R) -> Self::Future {
        // Call the service instance that was polled as ready, and keep the clone for the next call.
        let copy = self.inner.clone();
        let (limiter, mut inner) = (self.limiter.clone(), std::mem::replace(&mut self.inner, copy));
        Box::pin(async move {
            if limiter.admits().await {
                inner.call(request).await.map(Ok)
            } else {
                Ok(Err(TooMany))
            }
        })
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let nodes = [Network::new(id).await?, Network::new(id).await?, Network::new(id).await?];
    nodes[0].discovery().sync_with(nodes[1].local().addr()).await?;
    nodes[0].discovery().sync_with(nodes[2].local().addr()).await?;
    let limiters = try_join_all(nodes.iter().map(Limiter::new)).await?;

    let begun = Instant::now();
    let instances = limiters.into_iter().map(|limiter| async move {
        let greet =
            tower::service_fn(async |name: &str| Ok::<_, anyhow::Error>(format!("hello, {name}")));
        let mut service = limiter.layer(greet);
        let (mut served, mut refused) = (0_u64, 0_u64);
        while begun.elapsed() < Duration::from_secs(3) {
            match service.call("world").await? {
                Ok(_) => served += 1,
                Err(TooMany) => {
                    refused += 1;
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        }
        anyhow::Ok((served, refused))
    });
    let mut all = 0;
    for (instance, result) in (1..).zip(join_all(instances).await) {
        let (served, refused) = result?;
        println!("instance {instance}: {served} served, {refused} refused");
        all += served;
    }
    println!(
        "{all} served in {:.1} s, with a budget of {BUDGET} a second",
        begun.elapsed().as_secs_f64()
    );
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}
