//! One node of each version: exclusion from a stream, named corridors, a full member, and
//! ids that only the release derives.

use std::{io::BufRead, num::NonZeroU8, path::Path, time::Duration};

use mosaik::{
    collections::{Error::Refused, Map, eventual},
    discovery::{EndpointAddr, PeerEntry},
    groups::Rejection::MemoryFull,
    functions::{FunctionDef, Handler},
    streams::{Consumer, Corridor, Producer, StreamDef},
    tickets::{Expiration, InvalidTicket, Ticket, TicketClass, TicketValidator, Zone},
    *,
};
use tokio::time::{sleep, timeout};

use crate::{Failure, TIMEOUT, member::Member, services::until, setup::loopback};

/// The types of items and entries are those of other scenarios, so that they are compiled once.
type Item = (u8, u64);

/// The number of the host whose memory is full.
const FULL: u8 = 1;
/// The tag that a selective consumer requires of its producer.
const TAG: &str = "admitted";

/// The release derives these ids from the types. The current version has the names that its refusals print.
fn unnamed() -> (FunctionDef<u64, u64, String>, StreamDef<String>) {
    if cfg!(feature = "writer") {
        return (FunctionDef::new(), StreamDef::new());
    }
    let function = FunctionDef::with_function_id("u64u64".into());
    (function, StreamDef::with_stream_id("alloc::string::String".into()))
}

pub fn run(old: &Path, new: &Path) -> Result<(), Failure> {
    for [first, full] in [[old, new], [new, old]] {
        let start =
            |program, number: u8| Member::spawn(program, &["pair-host", &number.to_string()]);
        let mut hosts = [start(first, 0)?, start(full, FULL)?];
        let address = hosts[0].ask("address")?;
        Member::all(&mut hosts[1..], &format!("dial {address}"))?;
        for request in ["admit", "send 0", "receive 0", "exclude", "send 1", "admit", "gap"] {
            Member::all(&mut hosts, request)?;
        }
        for request in ["send 2", "receive 2", "corridor", "memory", "unnamed"] {
            Member::all(&mut hosts, request)?;
        }
    }
    println!("each version learns of the other's gaps, losses and full memory");
    Ok(())
}

/// Executes one request per line of the input.
#[tokio::main]
pub async fn host(number: u8) -> Result<(), Failure> {
    let network = loopback("pair")
        .with_founders(2)
        .with_ticket(Ticket::new(AnyTicket.class(), "member".into()))
        .with_memory_limit(if number == FULL { 1 << 20 } else { u64::MAX })
        .build()
        .await?;
    let streams = network.streams();
    let (function, jobs) = unnamed();
    let add = move |n: u64, _| async move { Ok(n + u64::from(number)) };
    let mut host = Host {
        number,
        _handler: network.functions().handler_of(function).serve(add)?,
        jobs: streams.producer_of(jobs).build()?,
        producer: streams.produce(),
        selective: streams.consumer().require(|peer| peer.tags().contains(&TAG.into())).build(),
        plain: streams.consume(),
        map: Map::new(&network, "map"),
        eventual: eventual::Map::new(&network, "eventual"),
        network,
    };
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let response = timeout(*TIMEOUT, host.execute(&line)).await;
        println!("{}", response.map_err(|_| format!("{line} timed out"))??);
    }
    Ok(())
}

struct Host {
    number: u8,
    network: Network,
    _handler: Handler<u64, u64, String>,
    jobs: Producer<String>,
    producer: Producer<Item>,
    selective: Consumer<Item>,
    /// Keeps the other's producer online while `selective` refuses it.
    plain: Consumer<Item>,
    map: Map<u8, u64>,
    eventual: eventual::Map<(u64, u8), u64>,
}

impl Host {
    async fn execute(&mut self, request: &str) -> Result<String, Failure> {
        let discovery = self.network.discovery();
        match request.split_once(' ').unwrap_or((request, "")) {
            ("address", _) => return Ok(self.network.local().addr().to_string()),
            ("dial", peer) => discovery.dial(peer.parse::<EndpointAddr>()?).await,
            ("admit", _) => {
                discovery.add_tags(TAG)?;
                self.selective.when().subscribed().await;
                self.producer.when().subscribed().minimum_of(2).await;
            }
            ("exclude", _) => {
                discovery.remove_tags(TAG)?;
                self.selective.when().unsubscribed().await;
            }
            ("send", item) => {
                self.producer.send((0, item.parse()?)).await?;
                assert_eq!(self.plain.next().await, Some((0, item.parse()?)));
            }
            ("receive", item) => assert_eq!(self.selective.next().await, Some((0, item.parse()?))),
            // STR-50: the producer knows of the gap only from the position in REJOIN.
            ("gap", _) => {
                until(|| [self.selective.missed(), self.producer.missed()] == [1, 1]).await
            }
            ("corridor", _) => self.use_corridor().await?,
            ("unnamed", _) => self.use_unnamed().await?,
            ("memory", _) => self.write_until_refused().await,
            _ => return Err(format!("unknown request {request:?}").into()),
        }
        Ok("ok".into())
    }

    /// COR-01, COR-06: the full host is the stage, and reports an item that it cannot decode.
    /// Its type has the layout of the source's, because streams refuse any other.
    async fn use_corridor(&self) -> Result<(), Failure> {
        let corridor = Corridor::named(&Zone::new("zone", AnyTicket), "corridor", ["in", "out"])?;
        let streams = self.network.streams();
        if self.number == FULL {
            let (mut input, output) =
                streams.corridor_stage::<(NonZeroU8, u64), Item>(&corridor, "out")?;
            tokio::spawn(async move {
                while let Some((_, value)) = input.next().await {
                    output.send((0, value * 2)).await.expect("the node runs");
                }
            });
            return Ok(());
        }
        let mut sink = streams.corridor_sink::<Item>(&corridor).build();
        let source = streams.corridor_source::<Item>(&corridor).build()?;
        source.send((0, 1)).await?;
        source.send((1, 21)).await?;
        assert_eq!(sink.next().await, Some((0, 42)));
        until(|| sink.missed() == 1).await;
        Ok(())
    }

    /// FUN-31, STR-72: each host calls the other's function, and takes its job.
    async fn use_unnamed(&self) -> Result<(), Failure> {
        let (function, jobs) = unnamed();
        let other = FULL - self.number;
        let add = self.network.functions().caller_of(function).build();
        assert_eq!(add.call(10).await?, 10 + u64::from(other));
        let mut worker = self.network.streams().consumer_of(jobs).shared("workers").build();
        self.jobs.send(self.number.to_string()).await?;
        assert_eq!(worker.next().await.ok_or("the worker ended")?.confirm(), other.to_string());
        self.jobs.flush().await?;
        Ok(())
    }

    /// MEM-04: the host without a limit refuses new entries once the other has announced its room.
    async fn write_until_refused(&self) {
        self.map.when().online().await;
        for key in 0..=u8::MAX {
            let raft = self.map.insert(key, 0).await;
            let eventual = self.eventual.insert((0, key), 0).await;
            if matches!(raft, Err(Refused(_, MemoryFull)))
                && matches!(eventual, Err(Refused(_, MemoryFull)))
            {
                return;
            }
            sleep(Duration::from_millis(10) * key.into()).await;
        }
        panic!("a collection ignores the full member");
    }
}

struct AnyTicket;

impl TicketValidator for AnyTicket {
    fn class(&self) -> TicketClass {
        "released.pair".into()
    }
    fn signature(&self) -> UniqueId {
        unique_id!("released.pair")
    }
    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}
