//! A member with a topic, whose stream is for the peers that may join its store.

use futures::future::join;
use mosaik::{CollectionConfig, collections::Store, driver::Network};
use mosaik_json::{Api, Audience, Client, Kind};

use super::{exchanges::NAME, nodes::Rule};

/// The id of the topic's stream.
pub(super) const STREAM: &str = "mosaik.json/topic/guarded";

/// Creates the topic, and passes a client of the member itself to `program`.
pub(super) async fn serve<F: Future<Output = ()>>(
    network: &Network,
    rule: &Rule,
    config: CollectionConfig,
    program: impl FnOnce(Client) -> F,
) {
    let own = Audience::only(network.local().id());
    let api = Api::new(network).readers(own.clone()).writers(own.clone()).creators(own);
    let mut api = api.with_store(&<Store>::writer_with_config(network, "data", config));
    let mut client = Client::new(network);
    if let Rule::Zone(zone) = rule {
        api = api.in_zone(zone);
        client = client.in_zone(zone);
    }
    let run = async {
        client.create(Kind::Stream, NAME).await.expect("created");
        program(client).await;
    };
    join(api.serve().expect("served"), run).await;
}
