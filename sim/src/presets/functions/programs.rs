//! The handler and caller programs of the RPC simulation.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_driver::Network;
use mosaik_proto::{Digest, rng::Rng};

use super::{
    HANDLERS,
    call_history::{Ask, Behaviour, Ledger, Phase, Told},
    facts::SAMPLING,
    offer::{Offer, Work, function},
    signals::Observer,
};
use crate::{
    cluster::Node,
    executor::{Host, NetworkBuilder},
    presets::settings::other_seeds,
    swarm::millis,
};

/// The number of concurrent clients on each calling host.
pub(super) const PLAYERS: usize = 3;
/// The timeout of a call that must succeed.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The grace period after a call's timeout. It is awaited three times in a row, so that pausing the
/// host cannot use it all up.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Configures a node that knows the first three hosts.
pub(super) fn configure(host: &Host) -> NetworkBuilder {
    host.network("level 2 functions").with_bootstrap(other_seeds(host, 0..3))
}

/// The workload of a host. The first hosts are handlers, and the others callers.
pub(super) async fn run(node: Node, ledger: Arc<Ledger>) {
    let host = node.host().clone();
    let network = node.network().clone();
    if host.id().0 < HANDLERS {
        serve(host, network, ledger).await;
    } else {
        call(host, network, ledger).await;
    }
}

/// Resolves once the phase is one that `holds` accepts.
async fn until(host: &Host, ledger: &Ledger, holds: impl Fn(Phase) -> bool) {
    while !holds(ledger.phase()) {
        host.sleep(SAMPLING).await;
    }
}

/// Runs a handler that is periodically withdrawn and registered with a new concurrency limit.
async fn serve(host: Host, network: Network, ledger: Arc<Ledger>) {
    let mut rng = host.rng(&format!("handler {}", ledger.number()));
    loop {
        let few = ledger.phase() == Phase::Faults && rng.chance(400_000);
        let at_once = if few { 1 + rng.below(3) as usize } else { usize::MAX };
        let handler = Offer::new(&host, &network, &ledger, at_once);
        let long = async {
            host.sleep(millis(&mut rng, 500, 9_000)).await;
            until(&host, &ledger, |phase| phase != Phase::Over).await;
        };
        if let Either::Left(_) = select(pin!(host.stopping()), pin!(long)).await {
            // The handler outlives the shutdown, which drains its calls.
            return network.shutdown().await;
        }
        drop(handler);
        host.sleep(millis(&mut rng, 0, 300)).await;
        until(&host, &ledger, |phase| phase != Phase::Withdrawn).await;
    }
}

/// The program of a caller. Some also serve one call at a time, and use that handler themselves.
async fn call(host: Host, network: Network, ledger: Arc<Ledger>) {
    let mut rng = host.rng(&format!("caller {}", ledger.number()));
    let time = millis(&mut rng, 300, 6_000);
    let own = host.rng("own handler").chance(250_000);
    if own {
        host.spawn(serve_own(host.clone(), network.clone(), Arc::clone(&ledger)));
    }
    let caller = || network.functions().caller().with_function_id(function()).with_own(own);
    let plain: Arc<Work> = Arc::new(caller().with_call_timeout(time).build());
    let hedged = caller().with_hedging(millis(&mut rng, 5, 400)).with_call_timeout(time);
    let callers = [plain, Arc::new(hedged.online_when(|it| it.minimum_of(2)).build())];
    ledger.facts.on_restart(host.id());
    Observer::spawn(&host, &network, &ledger, &callers[0], 1);
    Observer::spawn(&host, &network, &ledger, &callers[1], 2);
    for player in 0..PLAYERS {
        let name = format!("caller {} player {player}", host.id().0 - HANDLERS);
        host.spawn(play(host.clone(), Arc::clone(&ledger), callers.clone(), (name, time)));
    }
    host.stopping().await;
    network.shutdown().await;
}

async fn serve_own(host: Host, network: Network, ledger: Arc<Ledger>) {
    loop {
        let handler = Offer::new(&host, &network, &ledger, 1);
        until(&host, &ledger, |phase| phase == Phase::Withdrawn).await;
        drop(handler);
        until(&host, &ledger, |phase| phase != Phase::Withdrawn).await;
    }
}

/// Runs a client that makes one call at a time.
async fn play(
    host: Host,
    ledger: Arc<Ledger>,
    callers: [Arc<Work>; 2],
    (name, time): (String, Duration),
) {
    let mut rng = host.rng(&format!("{name} {}", ledger.number()));
    loop {
        host.sleep(millis(&mut rng, 0, 80)).await;
        let phase = ledger.phase();
        if phase >= Phase::Over {
            return;
        }
        let hedged = rng.below(2) as usize;
        let caller = &callers[hedged];
        if phase == Phase::Faults {
            demand(&host, &ledger, &mut rng, (caller, time), hedged == 1).await;
            continue;
        }
        let ask = Ask { idempotent: hedged == 1, ..ask(&ledger, &mut rng, Behaviour::Answer(1)) };
        let under_way = ledger.begin(ask.call);
        let begun = host.world_now();
        let told = caller.call_with_timeout(ask.clone(), CALL_TIMEOUT).await;
        drop(under_way);
        judge(&host, &ledger, &ask, &told);
        ledger.row(&name, told.is_ok());
        // FUN-06: handlers are dropped in every phase, which ends the plain calls that they run.
        let is_stopped = !ask.idempotent
            && told.as_ref().is_err_and(|error| error.may_have_run())
            && ledger.facts.has_replaced_handler(begun);
        if let (Phase::Well, Err(error), false) = (phase, &told, is_stopped) {
            return host.fail(format!("{ask} failed after recovery: {error}"));
        }
    }
}

/// Makes a call that may fail. A keyed call is retried while its outcome is unknown.
async fn demand(
    host: &Host,
    ledger: &Arc<Ledger>,
    rng: &mut Rng,
    (caller, time): (&Arc<Work>, Duration),
    hedged: bool,
) {
    let behaviour = match rng.below(20) {
        0 => Behaviour::Hang,
        1 => Behaviour::Panic,
        2 => Behaviour::Fail,
        3 => Behaviour::Answer(rng.below(4_000)),
        _ => Behaviour::Answer(rng.below(30)),
    };
    let mut ask = ask(ledger, rng, behaviour);
    ask.keyed = rng.chance(400_000);
    ask.idempotent = hedged;
    for _ in 0..if ask.keyed { 1 + rng.below(3) } else { 1 } {
        ask.call = ledger.number();
        let under_way = ledger.begin(ask.call);
        let impatient = rng.chance(150_000).then(|| millis(rng, 0, 500));
        let told = {
            let call = if ask.keyed {
                Either::Left(caller.call_once(key(ask.job), ask.clone()))
            } else {
                Either::Right(caller.call(ask.clone()))
            };
            let late = async {
                match impatient {
                    Some(timeout) => host.sleep(timeout).await,
                    None => {
                        host.sleep(time + GRACE_PERIOD).await;
                        host.sleep(GRACE_PERIOD).await;
                        host.sleep(GRACE_PERIOD).await;
                    }
                }
            };
            match select(pin!(call), pin!(late)).await {
                Either::Left((told, _)) => Some(told),
                Either::Right(_) => None,
            }
        };
        drop(under_way);
        match told {
            Some(told) if judge(host, ledger, &ask, &told) => return,
            Some(_) => {}
            None if impatient.is_none() => {
                return host.fail(format!("{ask} did not complete within its timeout"));
            }
            None => {}
        }
    }
}

/// The key of a job: a hashed name, a number, or a number after a common prefix.
fn key(job: u64) -> Digest {
    let mut bytes = *Digest::from_u64(job).as_bytes();
    bytes[0] = u8::from(job % 3 == 1);
    if job % 3 == 2 { job.to_string().into() } else { Digest::from_bytes(bytes) }
}

fn judge(host: &Host, ledger: &Ledger, ask: &Ask, told: &Told) -> bool {
    ledger.end(ask, told).unwrap_or_else(|what| {
        host.fail(what);
        true
    })
}

/// Creates a request for a new job. A few requests have large payloads.
pub(super) fn ask(ledger: &Ledger, rng: &mut Rng, behaviour: Behaviour) -> Ask {
    let size = if rng.chance(50_000) { rng.below(200_000) } else { rng.below(50) };
    let (job, call) = (ledger.number(), ledger.number());
    let load = vec![job as u8; size as usize];
    Ask { job, keyed: false, call, idempotent: false, behaviour, load }
}
