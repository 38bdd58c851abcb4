//! Sends a `pub` to a node that still reaches the subscribers (JSON-16).

use std::time::Duration;

use super::Client;
use crate::{
    clock::{SECOND, lock},
    error::Result,
    wire::{CUT_OFF, Request},
};

/// The time in which a `pub` looks for a node that has a quorum.
const SEARCH: Duration = SECOND;
/// The time without a search after one has failed. Streams work without any quorum.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

impl Client {
    pub(super) async fn publish(&self, name: &str, mut request: Request) -> Result<String> {
        let (router, began) = (&self.router, self.uptime());
        if router.scope.node.is_none() && *lock(&router.next_search) <= began {
            request.cursor = Some(0);
            while self.uptime() < began + SEARCH {
                match self.write(name, &request).await {
                    Err(error) if error.message() == CUT_OFF => {}
                    result => return result,
                }
                if !router.clock.tick().await {
                    break;
                }
            }
            *lock(&router.next_search) = self.uptime() + SEARCH_PAUSE;
        }
        self.write(name, &Request { cursor: None, ..request }).await
    }
}
