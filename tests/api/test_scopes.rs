//! Real nodes of parallel tests stay apart.

use mosaik::Network;
use mosaik_testkit::soon;

#[tokio::test]
async fn nodes_discover_only_their_own_scope() -> anyhow::Result<()> {
    let node = |scope| {
        Network::builder("scopes")
            .with_addresses(([127, 0, 0, 1], 0))
            .with_test_scope(scope)
            .build()
    };
    let mut networks = Vec::new();
    for scope in ["first", "second"] {
        let [source, sink] = [node(scope).await?, node(scope).await?];
        let producer = source.streams().produce::<String>();
        let mut consumer = sink.streams().consume::<String>();
        soon(producer.send(scope.to_owned())).await?;
        assert_eq!(soon(consumer.recv()).await.as_deref(), Some(scope));
        networks.extend([source, sink]);
    }
    for network in &networks {
        assert_eq!(network.discovery().catalog().peers().count(), 1);
    }
    Ok(())
}
