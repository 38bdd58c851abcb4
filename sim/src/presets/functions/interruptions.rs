//! Interrupts a few RPC calls after their n-th message, so that every n can be tested.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use mosaik_driver::Network;
use mosaik_proto::{PeerId, time::Instant};

use super::{
    call_history::{Ask, Behaviour, IN_A_ROW, Ledger, Phase},
    offer::{Offer, function},
    programs::configure,
};
use crate::{
    cluster::{Cluster, Load, Node, Role},
    executor::{Host, World},
    failure::Failure,
    net::HostId,
    scenario::cuts::Kind,
};

/// The handler that is interrupted.
const HANDLER: HostId = HostId(0);
const CALLER: HostId = HostId(1);
/// The third host is a spare handler.
const HOSTS: usize = 3;
const CALLS: u64 = 4;
/// The call timeout, which is longer than any interruption.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A few calls whose connection is interrupted once. In [`Kind`], the
/// [producer](Kind::ProducerRestarts) stands for the handler.
#[derive(Clone, Copy, Debug)]
pub struct CallCut {
    /// The seed of the world.
    pub seed: u64,
    /// The kind of interruption.
    pub kind: Kind,
    /// Messages before the interruption.
    pub message: u64,
    /// True if messages of the handler's end are counted, false for the caller's.
    pub of_handler: bool,
    /// True if the calls use idempotency keys.
    pub keyed: bool,
}

impl CallCut {
    /// Makes the calls. False if they had fewer messages than [`Self::message`].
    ///
    /// # Errors
    /// If a call is late or fails without need, or one with a key runs twice.
    pub fn run(self) -> Result<bool, Failure> {
        let ledger = Arc::new(Ledger::default());
        let workload = Load(Arc::new((self, Arc::clone(&ledger))), run);
        let mut cluster = Cluster::preset(World::new(self.seed), workload);
        cluster.add_members(Role::Client, HOSTS, configure);
        cluster.run_until_holds(Instant::ZERO + CALL_TIMEOUT, |_| ledger.recovered(1))?;
        let path = if self.of_handler { (HANDLER, CALLER) } else { (CALLER, HANDLER) };
        cluster.world().after_messages(path, self.message, self.kind.faults());
        ledger.enter(Phase::Calm);
        cluster.run_for(Duration::from_secs(2))?;
        let cut = cluster.world().is_sprung();
        cluster.run_until_holds(cluster.now() + 2 * CALL_TIMEOUT, |_| ledger.recovered(2))?;
        Ok(cut)
    }

    async fn call(self, host: Host, network: &Network, ledger: Arc<Ledger>) {
        let handler: PeerId = host.endpoint_of(HANDLER).id;
        let caller = network.functions().caller().with_function_id(function());
        let caller = caller.prefer(move |peer| u32::from(peer.id() != handler));
        let caller = caller.with_call_timeout(CALL_TIMEOUT).with_idempotent(true).build();
        caller.when().available().minimum_of(2).await;
        (0..IN_A_ROW).for_each(|_| ledger.row("ready", true));
        while ledger.phase() == Phase::Faults {
            host.sleep(Duration::from_millis(1)).await;
        }
        let calls = (0..CALLS).map(|number| {
            let (job, call) = (ledger.number(), ledger.number());
            // One, two and several parts.
            let load = vec![job as u8; 30_000 * number as usize];
            let behaviour = Behaviour::Answer(3);
            let ask = Ask { job, keyed: self.keyed, call, idempotent: true, behaviour, load };
            let (host, ledger, caller) = (&host, &ledger, &caller);
            async move {
                let told = if self.keyed {
                    caller.call_once(ask.job.to_string(), ask.clone()).await
                } else {
                    caller.call(ask.clone()).await
                };
                if let Err(what) = ledger.end(&ask, &told) {
                    host.fail(what);
                }
                // Only the original handler knows whether a keyed call ran, and it may be
                // unreachable.
                let excused = self.keyed && self.kind != Kind::Reset;
                if let (Err(error), false) = (told, excused) {
                    host.fail(format!(
                        "{self:?}: {ask} failed although it could have been retried: {error}"
                    ));
                }
            }
        });
        join_all(calls).await;
        (0..IN_A_ROW).for_each(|_| ledger.row("done", true));
        host.stopping().await;
    }
}

async fn run(node: Node, state: Arc<(CallCut, Arc<Ledger>)>) {
    let (cut, ledger) = &*state;
    if node.host().id() == CALLER {
        return cut.call(node.host().clone(), node.network(), Arc::clone(ledger)).await;
    }
    let _handler = Offer::new(node.host(), node.network(), ledger, usize::MAX);
    node.host().stopping().await;
}
