//! FUN-21: calls over real connections end when either side loses access.

use std::{future::pending, time::Duration};

use futures::{StreamExt as _, channel::mpsc, stream};
use mosaik::{
    functions::{CallError, UploadError},
    tickets::{EdDsaSigningKey, Jwt, JwtTicketBuilder, Revocation, Revocations},
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::nodes;

/// Two connected nodes with tickets, and a validator whose revocations the test controls.
struct Pair {
    server: Network,
    client: Network,
    key: EdDsaSigningKey,
    revocations: Revocations,
}

impl Pair {
    async fn new() -> Self {
        let [server, client] = nodes().await;
        let (key, revocations) = (EdDsaSigningKey::random(), Revocations::new());
        let pair = Self { server, client, key, revocations };
        for node in [&pair.server, &pair.client] {
            node.discovery().add_ticket(pair.ticket(node, 3_600)).expect("room for a ticket");
        }
        pair
    }

    fn ticket(&self, node: &Network, seconds: u64) -> tickets::Ticket {
        let builder = JwtTicketBuilder::new(self.key.clone());
        builder.expires_in(Duration::from_secs(seconds)).build(&node.local().id())
    }

    fn validator(&self) -> Jwt {
        Jwt::with_key(self.key.verifying_key()).revocations(&self.revocations)
    }

    fn revoke(&self, node: &Network) {
        self.revocations.revoke(Revocation::peer(&node.local().id())).expect("room");
    }

    /// Waits until the server has the client's current record, so that no call is refused early.
    async fn sync(&self) {
        soon(self.client.discovery().sync_with(self.server.local().addr())).await.expect("synced");
    }
}

#[track_caller]
fn assert_denied(error: &CallError<()>, words: &str) {
    assert!(matches!(error, CallError::Rejected(_)) && error.may_have_run(), "{error}");
    assert!(error.to_string().contains(words), "{error}");
}

/// The caller reads nothing, so the handler has responses queued and no credit to send them.
#[tokio::test]
async fn a_response_stream_ends_when_the_ticket_expires() -> anyhow::Result<()> {
    let pair = Pair::new().await;
    let handler = pair.server.functions().handler::<u64, Bytes, ()>().with_function_id("download");
    let item = Bytes::from(vec![7; 100_000]);
    let handler = (handler.require_caller_ticket(pair.validator()))
        .serve_stream(move |_, _| stream::repeat(item.clone()).map(Ok))?;
    pair.sync().await;
    let mut responses = pair
        .client
        .functions()
        .caller::<u64, Bytes, ()>()
        .with_function_id("download")
        .build()
        .stream(0);
    soon(responses.next()).await.expect("an item")?;

    let (own, short) = (pair.client.discovery(), pair.ticket(&pair.client, 2));
    let long = own.me().tickets().keys().copied().next().expect("a ticket");
    own.add_ticket(short)?;
    own.remove_ticket(long)?;
    eventually(|| handler.stats().inflight() == 0).await;
    let last = soon(responses.collect::<Vec<_>>()).await.pop().expect("an error");
    assert_denied(
        &last.expect_err("the call is cut"),
        "refused by the peer: the ticket has expired",
    );
    Ok(())
}

#[tokio::test]
async fn an_upload_ends_when_the_handlers_ticket_is_revoked() -> anyhow::Result<()> {
    let pair = Pair::new().await;
    let (started, mut uploads) = mpsc::unbounded();
    let handler = pair.server.functions().handler::<u64, u64, ()>().with_function_id("sum");
    let _handler = handler.serve_upload(move |requests, _| {
        started.unbounded_send(requests).expect("the test runs");
        pending()
    })?;
    let caller = pair.client.functions().caller::<u64, u64, ()>().with_function_id("sum");
    let caller = caller.require_handler_ticket(pair.validator()).build();
    let handle = async {
        let mut requests = soon(uploads.next()).await.expect("an upload");
        assert_eq!(soon(requests.recv()).await, Ok(Some(1)));
        pair.revoke(&pair.server);
        assert_eq!(soon(requests.recv()).await, Err(UploadError::Aborted));
    };
    let upload = soon(caller.upload(stream::iter([1]).chain(stream::pending())));
    let (result, ()) = tokio::join!(upload, handle);
    assert_denied(&result.expect_err("cut"), "refused by this node: the ticket was revoked");
    let why = soon(pair.server.why("sum")).await.to_string();
    assert!(why.contains("refused by the peer: the ticket was revoked"), "{why}");
    Ok(())
}

#[tokio::test]
async fn a_cached_response_needs_a_valid_ticket() -> anyhow::Result<()> {
    let pair = Pair::new().await;
    let handler = pair.server.functions().handler::<u64, u64, ()>().with_function_id("upload");
    let handler = handler.require_caller_ticket(pair.validator());
    let handler = handler.serve(|number, _| async move { Ok(number) })?;
    pair.sync().await;
    let caller =
        pair.client.functions().caller::<u64, u64, ()>().with_function_id("upload").build();
    assert_eq!(soon(caller.call_once("key", 1)).await?, 1);
    pair.revoke(&pair.client);
    assert_denied(&soon(caller.call_once("key", 2)).await.expect_err("withheld"), "revoked");
    pair.revocations.clear();
    assert_eq!(soon(caller.call_once("key", 3)).await?, 1);
    assert_eq!(handler.stats().served(), 1);
    Ok(())
}
