//! The user of remote administration.

use std::{future::ready, io, time::Duration};

use futures::future::BoxFuture;
use mosaik::{
    backup::Progress,
    driver::Network,
    proto::{streams::Predicate, time::Instant},
};
use mosaik_operator::internal::{
    Console,
    remote::{Error, Remote},
};
use mosaik_sim::level2::Host;

/// A terminal that nobody reads.
pub(super) struct Administrator(pub(super) Host);

impl Administrator {
    /// Runs one of the four commands. Succeeds if a node has run it, with any result.
    pub(super) async fn run(
        &self,
        network: &Network,
        number: usize,
        timeout: Duration,
    ) -> Result<(), Error> {
        let members = Predicate::everybody();
        let mut remote =
            Remote { console: self, network, node: None, members, group: None, timeout };
        let result = match number % 4 {
            0 => remote.groups(None).await.map(drop),
            1 => remote.members().await.map(drop),
            2 => remote.backup_to_pipe(&mut io::sink(), false).await.map(drop),
            _ => remote.remove_member("none").await,
        };
        if matches!(result, Err(Error::Failed(_))) { Ok(()) } else { result }
    }
}

impl Console for Administrator {
    fn now(&self) -> Duration {
        self.0.world_now().since(Instant::ZERO)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.0.sleep(duration))
    }

    fn entropy(&self) -> [u8; 32] {
        unreachable!("a remote command does not use the control channel")
    }

    fn out(&self, _: &str) {}

    fn err(&self, _: &str) {}

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(ready(Ok(())))
    }

    fn waiting(&self, _: &str) -> Box<dyn Send + '_> {
        Box::new(())
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        Box::new(drop)
    }
}
