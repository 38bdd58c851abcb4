//! A handler of the RPC simulation, whose statistics are checked against its real runs.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik_driver::{
    Network,
    functions::{Caller, Handler},
};
use mosaik_proto::ids::FunctionId;

use super::{
    call_history::{Ask, Behaviour, Ledger},
    facts::SAMPLING,
};
use crate::executor::Host;

type Reply = (u64, Vec<u8>);
pub(super) type Work = Caller<Ask, Reply, u64>;

pub(super) fn function() -> FunctionId {
    "work".into()
}

/// A handler that behaves as each call requests, until this is dropped.
pub(super) struct Offer {
    runs: Arc<Runs>,
    _handler: Arc<Handler<Ask, Reply, u64>>,
}

/// The runs of one handler.
struct Runs {
    host: Host,
    ledger: Arc<Ledger>,
    running: AtomicU64,
    returned: AtomicU64,
    stopped: AtomicU64,
}

/// One run of the function. It is counted when it is dropped.
struct Run {
    runs: Arc<Runs>,
    call: u64,
    returned: bool,
}

impl Offer {
    pub(super) fn new(
        host: &Host,
        network: &Network,
        ledger: &Arc<Ledger>,
        at_once: usize,
    ) -> Self {
        let [running, returned, stopped] = [0; 3].map(AtomicU64::new);
        let runs = Arc::new(Runs {
            host: host.clone(),
            ledger: Arc::clone(ledger),
            running,
            returned,
            stopped,
        });
        let (of_calls, of_checks) = (Arc::clone(&runs), Arc::clone(&runs));
        let work = move |ask: Ask, _| Run::start(&of_calls, &ask).perform(ask);
        let handler = network.functions().handler().with_function_id(function());
        let handler =
            Arc::new(handler.with_max_concurrent(at_once).serve(work).expect("served once"));
        ledger.facts.set_serving(host, true);
        let weak = Arc::downgrade(&handler);
        host.spawn(async move {
            while weak.upgrade().map(|handler| of_checks.check(&handler)).is_some() {
                of_checks.host.sleep(SAMPLING).await;
            }
        });
        Self { runs, _handler: handler }
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.runs.ledger.facts.set_serving(&self.runs.host, false);
    }
}

impl Runs {
    fn check(&self, handler: &Handler<Ask, Reply, u64>) {
        let stats = handler.stats();
        let reported = [stats.inflight(), stats.served(), stats.failed()];
        let real = [&self.running, &self.returned, &self.stopped].map(|count| count.load(Relaxed));
        if reported != real {
            self.host.fail(format!("inflight, served and failed are {reported:?}, not {real:?}"));
        }
    }
}

impl Run {
    fn start(runs: &Arc<Runs>, ask: &Ask) -> Self {
        let Runs { host, ledger, running, .. } = &**runs;
        running.fetch_add(1, Relaxed);
        ledger.facts.start(ask.call, host.id());
        if let Err(what) = ledger.run(ask) {
            host.fail(what);
        }
        Self { runs: Arc::clone(runs), call: ask.call, returned: false }
    }

    async fn perform(mut self, ask: Ask) -> Result<Reply, u64> {
        let host = &self.runs.host;
        host.sleep(host.pause()).await;
        let result = match ask.behaviour {
            Behaviour::Answer(after) => {
                host.sleep(Duration::from_millis(after)).await;
                Ok((ask.job, ask.load))
            }
            Behaviour::Fail => Err(ask.job),
            Behaviour::Hang => std::future::pending().await,
            // `resume_unwind` skips the panic hook, which would print the panic.
            Behaviour::Panic => {
                std::panic::resume_unwind(Box::new("panic requested by the caller"))
            }
        };
        self.returned = true;
        result
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let Runs { host, ledger, running, returned, stopped } = &*self.runs;
        running.fetch_sub(1, Relaxed);
        if self.returned { returned } else { stopped }.fetch_add(1, Relaxed);
        ledger.facts.stop(self.call, host.id());
    }
}
