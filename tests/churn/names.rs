//! Names that clients create and drop.

use mosaik::collections::Store;
use mosaik_json::{Api, Audience, Client, Kind};

use super::{row::Operation, site::Site};

const KINDS: [Kind; 5] = [Kind::Map, Kind::Queue, Kind::Log, Kind::Lock, Kind::Stream];

pub(super) fn created(site: &mut Site) -> Operation {
    let node = site.durable_node();
    let host = site.cluster.world().hosts().last().expect("the node's host");
    let api = Api::new(&node).creators(Audience::anybody()).with_store(&Store::new(&node, "store"));
    site.cluster.world().host(host).spawn(api.serve().expect("served"));
    let client = Client::new(&node);
    Box::new(move |site, number| {
        let name = number.to_string();
        let kind = KINDS[number as usize % KINDS.len()];
        site.cluster.wait(client.create(kind, &name)).expect("created");
        site.cluster.wait(client.drop_name(&name)).expect("dropped");
    })
}
