//! An order pipeline on three hosts with default settings. Members, producers and workers are killed
//! at random and all at once, and every acknowledged order has its effect exactly once.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use mosaik::{
    collections::{CollectionConfig, Queue, Step, Store},
    proto::rng::Rng,
    *,
};
use mosaik_testkit::{Process, TempDir};
use tokio::time::sleep;

use crate::support::{Hosts, child_role, hosts};

/// The port of the members, each in its own network namespace.
const PORT: u16 = 4_000;
/// The role and the host of each process.
const PROCESSES: [(&str, u8); 6] =
    [("member", 0), ("member", 1), ("member", 2), ("producer", 0), ("worker", 1), ("worker", 2)];
const PRODUCER: usize = 3;
/// The orders that must be acknowledged between two kills.
const ORDERS: usize = 15;

/// The entry point of the child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        let [role, dir, address, run, seeds @ ..] = words else { panic!("no role: {words:?}") };
        let builder = Network::builder("orders").with_bootstrap(seeds);
        let mut builder =
            builder.with_addresses(address.parse::<SocketAddr>().expect("an address"));
        let mut config = CollectionConfig::default();
        if *role == "member" {
            builder = builder.with_data_dir(dir);
        } else {
            config = config.non_voting();
        }
        let node = runtime.block_on(builder.build()).expect("a node");
        let shop = <Store>::writer_with_config(&node, "shop", config);
        let task = match *role {
            "producer" => runtime.spawn(produce(shop.clone(), run.parse().expect("a number"))),
            "worker" => runtime.spawn(work(shop.clone())),
            _ => runtime.spawn(async {}),
        };
        for request in told {
            task.abort();
            runtime.block_on(report(&shop, &request));
        }
    });
}

async fn open(shop: &Store) -> Queue<u64> {
    loop {
        shop.when().online().await;
        match shop.queue("jobs").await {
            Ok(queue) => return queue,
            Err(_) => sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Places orders, and prints each that is acknowledged.
async fn produce(shop: Store, run: u64) {
    let jobs = open(&shop).await;
    let orders = shop.set::<u64>("orders");
    for order in run << 32..u64::MAX {
        let placing = shop.transact().then(&orders, Step::Insert(order, ()));
        if placing.then(&jobs, order.into()).await.is_ok() {
            println!("acknowledged {order}");
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Ships orders slowly enough that a kill finds the worker with jobs.
async fn work(shop: Store) {
    let mut worker = open(&shop).await.worker(4);
    while let Some(job) = worker.next().await {
        let shop = shop.clone();
        tokio::spawn(async move {
            sleep(Duration::from_millis(100)).await;
            let shipped = shop.vec::<u64>("shipped");
            // After an error, the job has been confirmed or is delivered again.
            let _ = shop.transact().then(&shipped, *job).confirming(&job).await;
        });
    }
}

async fn report(shop: &Store, request: &str) {
    let jobs = open(shop).await;
    shop.admin().redundant().await;
    if request == "drained" {
        while shop.sync().await.is_err() || !jobs.is_empty() {
            sleep(Duration::from_millis(50)).await;
        }
    }
    let orders: Vec<u64> = shop.set("orders").iter().collect();
    let shipped: Vec<u64> = shop.vec("shipped").iter().collect();
    child_role::say(request, (orders, shipped));
}

struct Pipeline {
    /// Declared first, so that the processes end before their hosts and directories are removed.
    processes: [Option<Process>; PROCESSES.len()],
    hosts: Hosts,
    dir: TempDir,
    starts: u64,
    acknowledged: BTreeSet<u64>,
}

impl Pipeline {
    fn start(&mut self, number: usize) {
        let (role, host) = PROCESSES[number];
        let seeds = [0, 1, 2].map(|host| format!("{}:{PORT}", self.hosts.addr(host))).join(" ");
        let address = (self.hosts.addr(host), if role == "member" { PORT } else { 0 });
        let dir = self.dir.join(number.to_string());
        self.starts += 1;
        let address = SocketAddr::from(address);
        let words = format!("{role} {} {address} {} {seeds}", dir.display(), self.starts);
        let mut command = child_role::command(module_path!(), Some((&self.hosts, host)), &words);
        command.env("MOSAIK_RUNTIME_DIR", self.dir.join(format!("run{host}")));
        self.processes[number] = Some(Process::start(&words, &mut command));
    }

    /// Sends SIGKILL to all of `numbers` before it waits for any.
    fn kill(&mut self, numbers: &[usize]) {
        numbers.iter().for_each(|number| self.process(*number).signal("KILL"));
        self.await_orders(0);
        numbers.iter().for_each(|number| self.processes[*number] = None);
    }

    /// Waits until the producer has printed `count` more acknowledgements, and records all.
    fn await_orders(&mut self, count: usize) {
        let mut wanted = None;
        let orders = self.process(PRODUCER).find("orders", |lines| {
            let orders = lines.iter().filter_map(|line| line.strip_prefix("acknowledged "));
            let orders = Vec::from_iter(orders.map(|it| it.parse::<u64>().expect("a number")));
            (orders.len() >= *wanted.get_or_insert(orders.len() + count)).then_some(orders)
        });
        self.acknowledged.extend(orders);
    }

    /// Returns the orders and the shipments of a member.
    fn ask(&mut self, member: usize, request: &str) -> (BTreeSet<u64>, Vec<u64>) {
        self.process(member).say(request);
        child_role::answer(self.process(member), request)
    }

    fn process(&mut self, number: usize) -> &mut Process {
        self.processes[number].as_mut().expect("the process is running")
    }
}

#[test]
fn every_acknowledged_order_ships_exactly_once() {
    let Some(hosts) = hosts(3) else { return };
    let mut pipeline = Pipeline {
        processes: Default::default(),
        hosts,
        dir: TempDir::new(),
        starts: 0,
        acknowledged: BTreeSet::new(),
    };
    let all = Vec::from_iter(0..PROCESSES.len());
    all.iter().for_each(|number| pipeline.start(*number));
    pipeline.ask(0, "redundant");

    let mut victims: Vec<_> = all.chunks(1).chain([&all[..]]).collect();
    Rng::new(*NetworkId::random().as_bytes()).shuffle(&mut victims);
    println!("the order of the kills: {victims:?}");
    for numbers in victims {
        pipeline.await_orders(ORDERS);
        pipeline.kill(numbers);
        numbers.iter().for_each(|number| pipeline.start(*number));
    }
    pipeline.await_orders(ORDERS);
    pipeline.kill(&[PRODUCER]);

    for member in 0..3 {
        let (orders, mut shipped) = pipeline.ask(member, "drained");
        shipped.sort_unstable();
        assert_eq!(shipped, Vec::from_iter(orders.iter().copied()), "member {member}");
        let lost: Vec<_> = pipeline.acknowledged.difference(&orders).collect();
        assert!(lost.is_empty(), "member {member} lacks the acknowledged orders {lost:?}");
    }
}
