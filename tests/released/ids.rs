//! The types whose default ids are recorded.

use std::{error::Error, net::SocketAddr};

use mosaik::{
    collections::{
        BoundedPriorityQueue, Cell, Counter, Lock, Log, Map, Once, PriorityQueue, Queue, Set,
        Store, eventual,
    },
    discovery::EndpointAddr,
    groups::{ApplyContext, LogReplaySync, StateMachine},
    tickets::{Hs256, Jwt},
    *,
};

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Reading {
    celsius: f64,
}

struct Double;

impl Function for Double {
    type Req = u32;
    type Res = u64;
    type Err = ();

    async fn call(&self, n: u32, _: CallContext) -> Result<u64, ()> {
        Ok(2 * u64::from(n))
    }
}

stream!(Readings = Reading);
function!(Round = Reading -> Result<i64, String>);
collection!(Scores = collections::Map<String, u64>, "name");

struct Machine;

impl StateMachine for Machine {
    type Command = u8;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        unique_id!("released.machine")
    }
    fn apply(&mut self, _: u8, _: &dyn ApplyContext) {}
    fn query(&self, (): ()) {}
    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

pub async fn print() -> Result<(), Box<dyn Error>> {
    let network = Network::builder("ids")
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(discovery::Config::builder().no_auto_bootstrap())
        .build()
        .await?;
    let add = |what: &str, id: &UniqueId| println!("{id} {}", what.replace([' ', '\n'], ""));
    macro_rules! data {
        ($($datum:ty),*) => {$(
            add(stringify!(Stream<$datum>), &<$datum>::derived_stream_id());
        )*};
    }
    macro_rules! collections {
        ($($kind:ty),*) => {$(
            add(stringify!($kind), <$kind>::new(&network, "name").group_id());
        )*};
    }
    data!(u64, String, Vec<u8>, Option<(u8, bool)>, Bytes, Reading, Cbor<Reading>);
    data!(PeerId, UniqueId, Signature, EndpointAddr, tickets::Ticket, groups::Index);
    collections!(Map<String, u64>, Map<PeerId, Reading>, Set<UniqueId>, collections::Vec<String>);
    collections!(Cell<Cbor<Reading>>, Once<String>, Counter, Store);
    collections!(PriorityQueue<u8, String, u64>, BoundedPriorityQueue<u8, String, u64, 2>);
    collections!(Queue<Reading>, Log<Reading>, Lock);
    collections!(eventual::Map<String, Reading>, eventual::Set<u64>, eventual::Vec<String>);
    collections!(eventual::Cell<Reading>, eventual::Counter);
    add("Caller", network.functions().caller::<String, Reading, ()>().build().function_id());
    add("Function", &Double::signature());
    add("stream!", Readings::producer(&network).stream_id());
    add("function!", Round::caller(&network).function_id());
    add("collection!", Scores::writer(&network).group_id());
    add("NetworkId", network.network_id());
    let group = |key| network.groups().with_key(key).with_state_machine(Machine).join();
    add("Group(secret)", group(GroupKey::from_secret("secret")).id());
    let validator = Jwt::with_key(Hs256::new([9; 32])).allow_issuer("issuer");
    add("Group(Jwt)", group(GroupKey::from(&validator.require_claim("role", "member"))).id());
    Ok(())
}
