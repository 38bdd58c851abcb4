//! A member process: executes one request per line of its input, and prints one response.

use std::io::BufRead;

use mosaik::{
    declare::stream,
    discovery::EndpointAddr,
    groups::{ApplyContext, LogReplaySync, StateMachine},
    *,
};
use tokio::time::timeout;

use crate::{
    Failure, MEMBERS, TIMEOUT, administration,
    load::Load,
    names,
    queues::Queues,
    replicas::Replicas,
    services::{Services, until},
    setup::{self, key},
};

/// Items that each member sends to the others.
const ITEMS: u64 = 1000;

stream!(Items = (u8, u64), "released.items");

#[derive(Debug, Default)]
struct Sum(i64);

impl StateMachine for Sum {
    type Command = i64;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        unique_id!("released.wire")
    }
    fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
        self.0 += by;
    }
    fn query(&self, (): ()) -> i64 {
        self.0
    }
    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

struct Node {
    number: u8,
    network: Network,
    group: Group<Sum>,
    services: Option<Services>,
    replicas: Option<Replicas>,
    queues: Option<Queues>,
    load: Option<Load>,
}

/// Runs until the input ends. With `founders`, the node only meets peers that it is told to dial.
#[tokio::main]
pub async fn run(name: &str, number: u8, founders: Option<usize>) -> Result<(), Failure> {
    let network = setup::member(name, number, founders.is_some()).build().await?;
    if founders.is_none() {
        names::serve(&network)?;
    }
    let _administration = administration::serve(&network)?;
    let mut group = network
        .groups()
        .with_key(GroupKey::from_secret("of two versions"))
        .with_state_machine(Sum::default())
        .with_data_dir(format!("{name}/group-{number}"));
    if let Some(founders) = founders {
        group = group.with_founders(founders);
    }
    let node = Node {
        number,
        group: group.join(),
        services: founders.is_none().then(|| Services::open(&network, number)).transpose()?,
        replicas: founders.is_none().then(|| Replicas::open(&network, number)),
        queues: founders.is_none().then(|| Queues::open(&network, number)),
        load: founders.is_none().then(|| Load::open(&network)),
        network,
    };
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        match timeout(*TIMEOUT, node.execute(&line)).await {
            Ok(response) => println!("{}", response?),
            Err(_) => println!("{line} timed out: {:?}", node.group.status()),
        }
    }
    node.network.shutdown().await;
    Ok(())
}

impl Node {
    async fn execute(&self, request: &str) -> Result<String, Failure> {
        let Self { network, group, .. } = self;
        match request.split_once(' ').unwrap_or((request, "")) {
            ("address", _) => return Ok(network.local().addr().to_string()),
            ("blocked", _) => return Ok(format!("{:?}", group.status().blocked)),
            ("add", by) => {
                group.when().online().await;
                group.execute(by.parse()?).await?;
                loop {
                    match group.query((), Strong).await {
                        Err(groups::QueryError::Offline(())) => group.when().online().await,
                        sum => return Ok(sum?.to_string()),
                    }
                }
            }
            ("write", _) => return Ok(format!("{:?}", group.execute(0).await)),
            ("dial", peer) => network.discovery().dial(peer.parse::<EndpointAddr>()?).await,
            ("stream", _) => exchange(self.number, network).await?,
            ("redundant", _) => {
                group.when().status_is(|status| (status.tolerates == 1).then_some(())).await;
            }
            ("voters", count) => {
                let count: usize = count.parse()?;
                group.when().status_is(move |now| (now.voters.len() == count).then_some(())).await;
            }
            ("services", round) => {
                self.services.as_ref().ok_or("no services")?.round(network, round.parse()?).await?;
            }
            ("queues", round) => {
                self.queues.as_ref().ok_or("no queues")?.round(round.parse()?).await?;
            }
            ("replicas", round) => {
                self.replicas.as_ref().ok_or("no replicas")?.round(round.parse()?).await?;
            }
            ("load", request) => {
                return self.load.as_ref().ok_or("no load")?.execute(request).await;
            }
            ("names", round) => names::round(network, self.number, round.parse()?).await?,
            ("administration", _) => administration::round(network, self.number).await?,
            ("locations", _) => exchange_locations(self.number, network).await?,
            _ => return Err(format!("unknown request {request:?}").into()),
        }
        Ok("ok".into())
    }
}

/// Declares this member's location, and waits for those of the others.
async fn exchange_locations(number: u8, network: &Network) -> Result<(), Failure> {
    let location = |member| discovery::Location::new(f64::from(member) + 47.5, -8.25);
    network.discovery().set_location(location(number)?)?;
    for member in (0..MEMBERS).filter(|member| *member != number) {
        let peer = key(member).public();
        let expected = Some(location(member)?);
        let known = || network.discovery().catalog().get(&peer)?.location();
        until(|| known() == expected).await;
    }
    Ok(())
}

/// Sends numbers to all other members, and checks that theirs arrive in order.
async fn exchange(number: u8, network: &Network) -> Result<(), Failure> {
    let consumer = Items::consumer(network);
    let producer = Items::producer(network);
    let others = usize::from(MEMBERS) - 1;
    producer.when().subscribed().minimum_of(others).await;
    let send = async {
        for item in 0..ITEMS {
            producer.send((number, item)).await?;
        }
        Ok::<_, Failure>(())
    };
    let hear = async {
        let mut consumer = consumer;
        let mut next = [0; MEMBERS as usize];
        while next.iter().sum::<u64>() < ITEMS * others as u64 {
            let (from, item) = consumer.next().await.ok_or("the consumer ended")?;
            if next[usize::from(from)] != item {
                return Err(format!("item {item} of {from}, and not {next:?}").into());
            }
            next[usize::from(from)] += 1;
        }
        Ok::<_, Failure>(())
    };
    futures::try_join!(send, hear)?;
    // Wait until the remaining consumers have received everything.
    producer.when().unsubscribed().await;
    Ok(())
}
