//! The prelude suffices for a typical service, and leaves other names to the program.

use mosaik::prelude::*;
use mosaik_testkit::soon;

use crate::common::nodes;

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Order {
    cents: u64,
}

stream!(Orders = Order, "api.prelude.orders");
function!(Price = u64 -> u64, "api.prelude.price");
collection!(Totals = Map<String, u64>, "api.prelude.totals");

#[tokio::test(flavor = "multi_thread")]
async fn a_typical_service_needs_no_other_import() -> anyhow::Result<()> {
    let [server, client]: [Network; 2] = nodes().await;
    let _handler: HandlerOf<Price> = Price::handler(&server, |n, _| async move { Ok(2 * n) })?;
    let mut orders: Consumer<Order> = Orders::consumer(&server);
    let shop = Store::new(&server, "shop");
    let placed: Map<PeerId, Cbor<Order>> = shop.map("orders");
    let totals: WriterOf<Totals> = Totals::writer(&server);

    let cents = soon(Price::caller(&client).call(21)).await?;
    let producer: Producer<Order> = Orders::producer(&client);
    soon(producer.send(Order { cents })).await?;

    let order = soon(orders.next()).await.expect("an order");
    soon(totals.when().online()).await;
    soon(totals.insert("cents".into(), order.cents)).await?;
    soon(shop.when().online()).await;
    soon(placed.insert(client.local().id(), Cbor(order))).await?;
    assert_eq!(totals.get("cents"), Some(42));
    assert_eq!(placed.get(&client.local().id()), Some(Cbor(Order { cents: 42 })));
    Ok(())
}

/// Compiles only if the prelude has none of these names: one that two globs import is ambiguous.
macro_rules! assert_not_in_prelude {
    ($module:ident: $($name:ident)*) => {
        #[allow(dead_code, non_camel_case_types, unused_imports, reason = "only has to compile")]
        mod $module {
            mod program {
                $(pub(super) struct $name;)*
            }
            use mosaik::prelude::*;
            use program::*;
            $(const _: $name = $name;)*
        }
    };
}

assert_not_in_prelude!(std_prelude:
    AsMut AsRef AsyncFn AsyncFnMut AsyncFnOnce Box Clone Copy Default DoubleEndedIterator Drop Eq
    Err ExactSizeIterator Extend Fn FnMut FnOnce From FromIterator Future Into IntoFuture
    IntoIterator Iterator None Ok Option Ord PartialEq PartialOrd Result Send Sized Some String Sync
    ToOwned ToString TryFrom TryInto Unpin Vec
);
assert_not_in_prelude!(std_names:
    Arc BTreeMap BTreeSet Barrier BinaryHeap Builder Bytes Cell Command Context Cow Debug Display
    Duration Entry Error ErrorKind File Hash HashMap HashSet Instant Mutex Once OnceLock Ordering
    Path PathBuf Pin Poll Range Rc Read Receiver RefCell RwLock Sender SocketAddr SystemTime
    VecDeque Weak Write
);
assert_not_in_prelude!(crates_and_modules:
    bytes collections futures json prelude serde smol stream tokio tracing
);
assert_not_in_prelude!(blanket_traits: Datum FutureExt SinkExt StreamExt Wait);

/// Both methods would be ambiguous if the prelude had `Wait` or `Datum`.
#[test]
fn it_adds_no_method_to_other_types() {
    trait Ours: Sized {
        fn wait(self) -> bool {
            true
        }
        fn encode(&self) -> bool {
            true
        }
    }
    impl<T> Ours for T {}
    assert!(std::future::ready(()).wait());
    assert!(7_u8.encode());
}
