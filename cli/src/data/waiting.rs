//! `mosaik request` with `lock` or `take`, which keeps neither for a caller that has left (JSON-41).

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::json::{ErrorKind, internal::Verb};

use super::{
    print,
    session::{Session, Target},
};
use crate::process::{self, Failure, Fallible, PROBLEM};

/// The time in which signals count as one. `timeout` signals both its child and its process group.
const ECHO: Duration = Duration::from_millis(100);

pub(super) fn request(target: &Target<'_>, verb: Verb, arguments: &str) -> Fallible<()> {
    let Session { client, runtime, .. } = &target.session;
    let signal = runtime.block_on(async { process::termination() })?.shared();
    runtime.spawn(exit_at_next_signal(signal.clone()));
    let left = async {
        tokio::select! {
            () = signal => (),
            () = print::closed() => (),
        }
    }
    .shared();
    let line = runtime.block_on(async {
        if verb == Verb::Lock {
            return client.request_lock(target.name, arguments, left.clone()).await.map(Some);
        }
        match client.request_take(target.name, arguments, left.clone()).await? {
            Some(line) if left.clone().now_or_never().is_some() => {
                client.return_job(target.name, &line).await;
                Ok(None)
            }
            line => Ok(line),
        }
    });
    match line {
        Ok(Some(line)) => {
            print::result(&line);
            Ok(())
        }
        Err(error)
            if error.kind() == ErrorKind::UnknownOutcome
                || runtime.block_on(async { left.now_or_never() }).is_none() =>
        {
            Err(target.explain(verb, &error).into())
        }
        _ => Err(Failure::new(PROBLEM, "the request was cancelled").into()),
    }
}

/// Ends the process at a second signal, without waiting for the withdrawal.
async fn exit_at_next_signal(first: impl Future<Output = ()>) {
    first.await;
    tokio::time::sleep(ECHO).await;
    if let Ok(second) = process::termination() {
        second.await;
        process::end_if_signalled();
        std::process::exit(PROBLEM.into());
    }
}
