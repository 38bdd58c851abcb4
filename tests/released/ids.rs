//! Compares default ids with those of the last release.

use mosaik::{discovery::EndpointAddr, *};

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

/// Default ids derive from type names, so moving a type or updating the compiler can change them.
/// Upgraded nodes would then miss their peers and their data.
#[tokio::test]
async fn default_ids_are_the_released_ones() {
    use collections::{BoundedPriorityQueue, Cell, Counter, Map, Once, PriorityQueue, Set, Store};

    let quiet = discovery::Config::builder().no_auto_bootstrap();
    let builder = Network::builder(NetworkId::random()).with_discovery(quiet);
    let network = builder.with_mdns(false).with_port_mapping(false).build().await.expect("a node");
    let mut ids = String::new();
    let mut add =
        |what: &str, id: &UniqueId| ids += &format!("{id} {}\n", what.replace([' ', '\n'], ""));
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
    add("Caller", network.functions().caller::<String, Reading, ()>().build().function_id());
    add("Function", &Double::signature());
    add("stream!", Readings::producer(&network).stream_id());
    add("function!", Round::caller(&network).function_id());
    add("collection!", Scores::writer(&network).group_id());
    assert!(ids.lines().eq(include_str!("9124d07/ids.txt").lines()), "now:\n{ids}");
}
