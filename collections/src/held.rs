//! Holds the writes that depend on what is stored, until the replica has caught up (COL-55).

use std::sync::{Arc, Mutex};

use futures_util::FutureExt as _;
use mosaik_driver::{
    Datum,
    internal::{Gate, Revised, Revision, WriteOptions, lock, outlined},
};
use mosaik_proto::{internal::abilities::GUARDED_WRITES, limits};

use crate::{Error, refusal::Refusal};

/// The reason why the revision of a held write has refused it. It is `None` for other writes.
#[derive(Default)]
pub(crate) struct Held(Option<Arc<Mutex<Option<Refusal>>>>);

impl Held {
    /// Sets the options of `command` so that it is sent only after it has passed through `prepare`.
    #[cold]
    pub(crate) fn new<T: Datum + Clone + Sync>(
        command: &T,
        options: &mut WriteOptions,
        prepare: impl Fn(&mut T, Gate) -> Result<(), Refusal> + Send + Sync + 'static,
    ) -> Self {
        let queued = command.clone();
        let revise = move |gate| {
            let mut command = queued.clone();
            prepare(&mut command, gate)?;
            let encode =
                |it: &T| outlined::encode(it).map_err(|error| Refusal::Encoding(error.into()));
            let bytes = encode(&command)?;
            (bytes.len() <= limits::COMMAND_BYTES).ok_or_else(|| Refusal::TooLarge(bytes.len()))?;
            Ok(if bytes == encode(&queued)? { Revised::Unchanged } else { Revised::Changed(bytes) })
        };
        let refusal = Arc::new(Mutex::new(None));
        let held = Self(Some(Arc::clone(&refusal)));
        options.revision = Some(Revision(Arc::new(move |gate| match revise(gate) {
            Ok(revised) => revised,
            Err(Refusal::Unchecked) => Revised::Needs(GUARDED_WRITES),
            Err(why) => {
                *lock(&refusal) = Some(why);
                Revised::Refused
            }
        })));
        held
    }

    /// Gives the outcome of the write the error of its revision. The group knows only that it was not sent.
    pub(crate) fn explain<A, F: Future<Output = Result<A, Error<()>>>>(
        self,
        sent: F,
    ) -> impl Future<Output = F::Output> + use<A, F> {
        sent.map(move |outcome| {
            let refusal = self.0.and_then(|refusal| lock(&refusal).take());
            refusal.map_or(outcome, |why| Err(why.into_error(())))
        })
    }
}
