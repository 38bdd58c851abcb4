//! A service that exposes each kind of handle, in a process of its own.

use std::{collections::BTreeSet, env, io, net::SocketAddr, process::Command, sync::Mutex};

use mosaik::{
    Datum, Network,
    collections::{Map, Store, eventual},
    driver::book::Books,
    json::{Api, Audience},
    tickets::{Hs256, Jwt},
};
use mosaik_testkit::{Process, eventually_async};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::host::Host;

/// The key of the tickets that permit writes to `guarded`.
pub(crate) const OPERATORS: [u8; 32] = [7; 32];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    cents: u32,
    count: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Mail {
    to: String,
}

/// A running service in the network `shop`. It is killed on drop.
pub(crate) struct Service {
    process: Process,
    pub(crate) id: String,
    /// The value for `--bootstrap`.
    pub(crate) seed: String,
}

impl Service {
    /// Starts a service with the data directory `name`, and waits until it serves all names. It
    /// joins the other services of `host`.
    pub(crate) fn start(host: &Host, name: &str) -> Self {
        Self::with_env(host, name, &[])
    }

    /// Starts a service for clients that have another runtime directory, and pass `--open-access`.
    pub(crate) fn start_open(host: &Host, name: &str) -> Self {
        Self::with_env(host, name, &[("MOSAIK_OPEN_ACCESS", "on")])
    }

    fn with_env(host: &Host, name: &str, variables: &[(&str, &str)]) -> Self {
        let mut command = Command::new(env::current_exe().expect("the test binary has a path"));
        command.envs(variables.iter().copied());
        command.args(["--exact", "data::service::process", "--ignored", "--nocapture"]);
        command.env("APP_DATA", host.0.join(name)).env("APP_BOOK", host.0.join("book"));
        let process = Process::start(name, &mut command);
        let seed =
            process.find_next("its address", |line| Some(line.strip_prefix("ready ")?.to_owned()));
        let (id, _) = seed.split_once('@').expect("PEER@ADDRESS");
        Self { process, id: id.into(), seed }
    }

    /// Shuts the service down gracefully.
    pub(crate) fn stop(self) {
        self.process.finish();
    }
}

/// The entry point of a service process. Its second thread keeps the connections alive while the
/// first converts a large batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "started by other tests"]
async fn process() {
    let [Ok(dir), Ok(book)] = ["APP_DATA", "APP_BOOK"].map(env::var) else { return };
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let builder = Network::builder("shop")
        .with_data_dir(dir)
        .with_addresses(SocketAddr::from(([127, 0, 0, 1], 0)))
        .with_books(Books::with_host_dir(book));
    let network = builder.build().await.unwrap();
    let shop = Store::new(&network, "shop");
    let api = Api::new(&network).readers(Audience::anybody()).writers(Audience::anybody());
    let api = with_collections(api, &network, &shop).await;
    tokio::spawn(with_functions(with_stream(api, &network), &network).serve().unwrap());

    let operators = Audience::with_ticket(Jwt::with_key(Hs256::new(OPERATORS)));
    let guarded = Api::new(&network).readers(Audience::anybody()).writers(operators);
    tokio::spawn(guarded.with("guarded", shop.cell::<u32>("guarded")).serve().unwrap());

    let addr = network.local().addr();
    println!("\nready {}@{}", addr.id, addr.addrs.first().unwrap());
    tokio::task::spawn_blocking(|| io::stdin().lines().count()).await.unwrap();
    network.shutdown().await;
}

async fn with_collections(api: Api, network: &Network, shop: &Store) -> Api {
    // On a busy machine, the first election can take longer than a write waits for a leader.
    let mails = eventually_async(async || shop.queue::<Mail>("mails").await).await;
    let events = eventually_async(async || shop.log::<String>("events").await).await;
    let ratios = shop.map::<String, f64>("ratios");
    let initial = [("a", 0.5), ("b", f64::NAN), ("c", 2.0)];
    let entries = || initial.map(|(key, ratio)| (key.to_owned(), ratio));
    eventually_async(async || ratios.extend(entries()).await).await;
    api.with("stock", shop.map::<String, Item>("stock"))
        .with("notes", shop.map::<String, String>("notes"))
        .with("numbers", shop.map::<i64, (u128, f64)>("numbers"))
        .with("pairs", shop.map::<(String, u32), f64>("pairs"))
        .with("ratios", ratios)
        .with("tags", shop.set::<String>("tags"))
        .with("steps", shop.vec::<i64>("steps"))
        .with("motto", shop.cell::<String>("motto"))
        .with("founder", shop.once::<String>("founder"))
        .with("visits", shop.counter("visits"))
        .with("tasks", shop.priority_queue::<u32, String, String>("tasks"))
        .with("mails", mails)
        .with("events", events)
        .with("scores", eventual::Map::<String, u64>::new(network, "scores"))
        .with("seen", eventual::Set::<String>::new(network, "seen"))
        .with("chat", eventual::Vec::<String>::new(network, "chat"))
        .with("banner", eventual::Cell::<String>::new(network, "banner"))
        .with("likes", eventual::Counter::new(network, "likes"))
        .with("till", shop.lock("till"))
        .with("frozen", Map::<String, String>::reader(network, "frozen"))
}

/// Exposes `readings` for `pub` and `tail`.
fn with_stream(api: Api, network: &Network) -> Api {
    let producer = network
        .streams()
        .producer::<f64>()
        .with_stream_id("readings")
        .build()
        .expect("a new stream");
    let network = network.clone();
    api.with("readings", producer).with_tail("readings", move || {
        network.streams().consumer::<f64>().with_stream_id("readings").with_own(true).build()
    })
}

fn with_functions(api: Api, network: &Network) -> Api {
    let api = with_function(api, network, "price", |items: Vec<u32>| async move {
        let sum: u64 = items.iter().copied().map(u64::from).sum();
        if items.is_empty() { Err("the basket is empty".into()) } else { Ok(sum) }
    });
    let api = with_function(api, network, "fail", |text: String| async { Err::<(), _>(text) });
    let api =
        with_function(api, network, "stuck", |(): ()| std::future::pending::<Result<(), _>>());
    // Counts the guests that were connected during any call.
    let discovery = network.discovery().clone();
    let seen = Mutex::new(BTreeSet::new());
    with_function(api, network, "guests", move |(): ()| {
        let mut seen = seen.lock().expect("no panic");
        seen.extend(discovery.catalog().guests().map(|guest| guest.id()));
        std::future::ready(Ok(seen.len()))
    })
}

fn with_function<Req, Res, Fut>(
    api: Api,
    network: &Network,
    name: &str,
    function: impl Fn(Req) -> Fut + Send + Sync + 'static,
) -> Api
where
    Req: Datum + Serialize + DeserializeOwned + Sync,
    Res: Datum + Serialize + DeserializeOwned + Sync,
    Fut: Future<Output = Result<Res, String>> + Send + 'static,
{
    let handler = network.functions().handler::<Req, Res, String>().with_function_id(name);
    // The function is served for as long as the process runs.
    std::mem::forget(handler.serve(move |request, _| function(request)).expect("a new function"));
    let caller = network.functions().caller::<Req, Res, String>().with_function_id(name);
    api.with(name, caller.with_own(true).build())
}
