//! `mosaik request` with `lock` or `take`, which keeps neither for a caller that has left (JSON-41).

use futures::FutureExt as _;
use mosaik::json::internal::{ClientExt, Verb};

use super::{
    print,
    session::{Session, Target},
};
use crate::process::{self, Failure, Fallible, PROBLEM};

pub(super) fn request(target: &Target<'_>, verb: Verb, arguments: &str) -> Fallible<()> {
    let Session { client, runtime, .. } = &target.session;
    let signal = runtime.block_on(async { process::termination() })?;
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
        Ok(Some(line)) => Ok(print::line(&line)?),
        Err(error) if runtime.block_on(async { left.now_or_never() }).is_none() => {
            Err(target.explain(verb, &error).into())
        }
        _ => Err(Failure::new(PROBLEM, "the request was cancelled").into()),
    }
}
