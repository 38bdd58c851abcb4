//! A member whose names are created at run time, and a client that creates and drops one.

use std::time::Duration;

use mosaik::{collections::Store, driver::Network};
use mosaik_json::{Api, Audience, Client, Error, Kind};

use super::nodes::Rule;

/// Serves until the node stops. The creators are those who meet the rule.
pub(super) async fn serve(network: &Network, rule: Rule) {
    let api = Api::new(network).with_store(&Store::new(network, "data"));
    let api = match rule {
        Rule::None => api.creators(Audience::anybody()),
        Rule::Ticket(validator) => api.creators(Audience::with_ticket(validator)),
        Rule::Zone(zone) => api.creators(Audience::anybody()).in_zone(&zone),
        Rule::Predicate(_) => panic!("an audience takes no predicate"),
    };
    api.serve().expect("served").await;
}

pub(super) fn client(network: &Network, rule: &Rule, timeout: Duration) -> Client {
    let client = Client::new(network).with_timeout(timeout);
    match rule {
        Rule::Zone(zone) => client.in_zone(zone),
        Rule::Ticket(validator) => client.with_members(Audience::with_ticket(validator.clone())),
        _ => client,
    }
}

pub(super) async fn create_and_drop(client: &Client) -> Result<(), Error> {
    client.create(Kind::Map, "name").await?;
    client.drop_name("name").await
}
