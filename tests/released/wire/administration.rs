//! Remote administration of a member of another version, through the client that the CLI uses.

use std::time::{Duration, Instant};

use futures::{FutureExt, future::BoxFuture};
use mosaik::{
    Network,
    backup::Progress,
    json::{Administration, Audience},
    proto::streams::Predicate,
};
use mosaik_operator::internal::{Console, Goal, remote::Remote};

use crate::{Failure, MEMBERS, TIMEOUT, setup::key};

/// Makes all members administrators of this one.
pub fn serve(network: &Network) -> Result<Administration, Failure> {
    let members = Vec::from_iter((0..MEMBERS).map(|member| key(member).public()));
    Ok(Administration::serve(network, Audience::only(members))?)
}

/// Runs `groups`, `members` and `backup` on the next member.
pub async fn round(network: &Network, number: u8) -> Result<(), Failure> {
    let mut remote = Remote {
        console: &SilentConsole(Instant::now()),
        network,
        node: Some(key((number + 1) % MEMBERS).public()),
        members: Predicate::everybody(),
        group: None,
        timeout: *TIMEOUT,
    };
    let groups = remote.groups(Some(Goal::Online)).await?;
    let store = groups.iter().find(|group| group.name.as_deref() == Some("queues"));
    assert!(store.is_some_and(|store| store.committed > 0));
    assert!(remote.members().await?.addresses.contains_key(&network.local().id()));
    // The client verifies each frame of the file (ADM-07). The members also have groups in memory,
    // whose writes every backup lacks.
    let manifest = remote.backup_to_pipe(&mut std::io::sink(), true).await?;
    assert!(!manifest.groups.is_empty());
    Ok(())
}

struct SilentConsole(Instant);

impl Console for SilentConsole {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        tokio::time::sleep(duration).boxed()
    }
    fn entropy(&self) -> [u8; 32] {
        unreachable!("a remote command does not use the control channel")
    }
    fn out(&self, _: &str) {}
    fn err(&self, _: &str) {}
    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        unreachable!("these commands have no plan")
    }
    fn waiting(&self, _: &str) -> Box<dyn Send + '_> {
        Box::new(())
    }
    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        Box::new(drop)
    }
}
