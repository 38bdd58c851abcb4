//! The code that differs between tokio and smol: startup, the one-second timer, and signals.

use std::{error::Error, future, io, time::Duration};

use clap::ValueEnum;
use futures::{StreamExt, stream};

use crate::{Args, run};

const SECOND: Duration = Duration::from_secs(1);

/// The async runtime that `--runtime` selects.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Runtime {
    Tokio,
    Smol,
}

pub(crate) fn tokio(args: Args) -> Result<(), Box<dyn Error>> {
    use tokio::{runtime, time};

    runtime::Runtime::new()?.block_on(async {
        let mut interval = time::interval(SECOND);
        let seconds = stream::poll_fn(|cx| interval.poll_tick(cx).map(|_| Some(())));
        let limit = args.seconds.map_or(Duration::MAX, Duration::from_secs);
        let signal = mosaik::stop_signal();
        let stop = async {
            tokio::select! {
                result = signal => result,
                () = time::sleep(limit) => Ok(()),
            }
        };
        run::<mosaik::network::Tokio>(args, seconds, stop).await
    })
}

pub(crate) fn smol(args: Args) -> Result<(), Box<dyn Error>> {
    use async_signal::{Signal, Signals};
    use mosaik_driver_smol::{Smol, block_on};
    use smol::{Timer, future::or};

    block_on(async {
        let seconds = Timer::interval_at(std::time::Instant::now(), SECOND).map(|_| ());
        let mut signals = Signals::new([Signal::Int, Signal::Term])?;
        let limit = args.seconds.map(Duration::from_secs);
        let over = async {
            match limit {
                Some(limit) => drop(Timer::after(limit).await),
                None => future::pending().await,
            }
            Ok::<_, io::Error>(())
        };
        let told = async { signals.next().await.unwrap_or(Ok(Signal::Int)).map(drop) };
        run::<Smol>(args, seconds, or(told, over)).await
    })
}
