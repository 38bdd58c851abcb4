//! Tests attested nodes over months of simulated time.

use std::{
    fs,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::FutureExt as _;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use mosaik::{
    proto::time::UnixMillis,
    tdx::{Collateral, Collaterals, Policy, Quote, TdxTicket, Verifier},
    tickets::{Expiration, Tdx, Ticket, WatchedFile},
};
use mosaik_fixtures::tdx::{DAY, Machine, Maker, NOW, Published};
use mosaik_sim::{
    Fault, HostId,
    level2::{Host, World},
};
use mosaik_testkit::{TempDir, alone::in_own_process};

fn collateral(issued: u64) -> String {
    let next = issued + 30 * DAY;
    Maker::default().collateral(&Published {
        issued,
        next,
        next_lists: next,
        ..Published::default()
    })
}

fn ticket(host: &Host, network: &mosaik::NetworkId) -> Ticket {
    let now = host.now().wall.0;
    let (from, end) = (UnixMillis(now - 60_000), Expiration::at(UnixMillis(now + 6 * DAY * 1_000)));
    let report_data = TdxTicket::report_data(&host.peer_id(), network, from, end);
    let quote = Maker::default().quote(&Machine { report_data, ..Machine::default() });
    (&TdxTicket::new(Quote::parse(&quote).expect("a quote"), from, end)).into()
}

/// Runs two nodes that admit only attested peers and stream to each other, and returns the first
/// day on which a subscription closes. Each day is a jump of the wall clocks and two seconds of
/// virtual time. `publish` returns the new contents of the collateral file for a day and its time.
fn first_outage(days: u64, publish: impl Fn(u64, u64) -> Option<String>) -> Option<u64> {
    let (mut world, dir) = (World::new(31), TempDir::new());
    let start = mosaik_sim::EPOCH.0 / 1_000;
    dir.write("collateral", collateral(start - 60));
    let outages = Arc::new(Mutex::new(Vec::new()));
    for (name, other) in [("a", HostId(1)), ("b", HostId(0))] {
        let (path, outages) = (dir.join("collateral"), Arc::clone(&outages));
        world.spawn_node(name, move |host| {
            let (path, outages) = (path.clone(), Arc::clone(&outages));
            async move {
                let store = Collaterals::new();
                let file = WatchedFile::collateral(path, &store).expect("valid collateral");
                let verifier =
                    Verifier::new(Policy::default(), store).trusting_root(Maker::default().root());
                let attested =
                    Tdx::new().require_mrtd(Machine::default().mrtd).with_verifier(verifier);
                let network = host.network("attested").require_ticket(attested.clone());
                let network = network.build().await.expect("a node");
                host.spawn(file.watch(&network));
                let renew = || {
                    network.discovery().replace_ticket(ticket(&host, network.local().network_id()))
                };
                renew().expect("the ticket fits");
                let producer = network.streams().producer::<u64>().require_ticket(attested);
                let producer = producer.build().expect("a producer");
                let _consumer = network.streams().consume::<u64>();
                network.discovery().dial(host.endpoint_of(other)).await;
                producer.when().subscribed().await;
                let closed = producer.when().unsubscribed().boxed().shared();
                host.spawn(closed.clone());
                outages.lock().expect("no panic").push(closed);
                loop {
                    host.sleep(Duration::from_secs(6)).await;
                    renew().expect("the ticket fits");
                }
            }
        });
    }
    world.run_for(Duration::from_secs(2)).expect("no checker fails");
    assert_eq!(outages.lock().expect("no panic").len(), 2, "both nodes are subscribed");
    (1..=days).find(|day| {
        (0..2).for_each(|host| world.inject(Fault::Jump(HostId(host), (DAY as i64 - 2) * 1_000)));
        publish(*day, start + day * DAY).into_iter().for_each(|text| dir.write("collateral", text));
        world.run_for(Duration::from_secs(2)).expect("no checker fails");
        outages.lock().expect("no panic").iter().any(|closed| closed.peek().is_some())
    })
}

/// TDX-04: renewals keep every link, and bad files between them change nothing.
#[test]
fn no_link_is_cut_in_ninety_days_with_renewed_collateral() {
    let publish = |day, now| match day % 21 {
        0 => Some(collateral(now - 60)),
        3 => Some(collateral(now).replace(r#"DataNumber\":20"#, r#"DataNumber\":99"#)),
        6 => Some(collateral(now)[..5_000].to_owned()),
        9 => Some(collateral(now - 29 * DAY)),
        12 => Some(Maker::new(6).collateral(&Published { evaluation: 99, ..Published::default() })),
        // This edition becomes valid only two days later.
        15 => Some(collateral(now + 2 * DAY)),
        _ => None,
    };
    assert_eq!(first_outage(90, publish), None);
}

#[test]
fn links_are_cut_when_collateral_is_not_renewed() {
    assert_eq!(first_outage(31, |_, _| None), Some(30));
}

/// Records the expiry gauge of the simulated platform.
struct Expiry(Arc<AtomicU64>);

impl Recorder for Expiry {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        assert_eq!(key.name(), "mosaik.tdx.collateral.expiry.seconds");
        assert!(
            key.labels().map(|label| (label.key(), label.value())).eq([("fmspc", "f00102030405")])
        );
        Arc::clone(&self.0).into()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[test]
fn expiry_is_exported_and_logged_a_week_ahead() -> anyhow::Result<()> {
    if !in_own_process(module_path!(), "expiry_is_exported_and_logged_a_week_ahead") {
        return Ok(());
    }
    let (dir, gauge) = (TempDir::new(), Arc::new(AtomicU64::new(0)));
    tracing_subscriber::fmt().with_writer(fs::File::create(dir.join("log"))?).init();
    metrics::set_global_recorder(Expiry(Arc::clone(&gauge)))
        .map_err(|_| anyhow::anyhow!("taken"))?;
    let store = Collaterals::from(Collateral::parse(&collateral(NOW))?);
    let report = |seconds: u64| {
        store.report_expiry(UnixMillis((NOW + seconds) * 1_000));
        let log = fs::read_to_string(dir.join("log")).expect("the log");
        let expiry = f64::from_bits(gauge.load(Ordering::Relaxed)) as u64;
        ((expiry - NOW) / DAY, log.matches("WARN").count(), log.matches("ERROR").count())
    };
    assert_eq!(report(23 * DAY - 60), (30, 0, 0));
    assert_eq!(report(23 * DAY), (30, 1, 0));
    assert_eq!(report(23 * DAY + 3_000), (30, 1, 0));
    assert_eq!(report(23 * DAY + 3_600), (30, 2, 0));
    assert_eq!(report(30 * DAY), (30, 2, 1));
    store.insert(Collateral::parse(&collateral(NOW + 30 * DAY))?)?;
    assert_eq!(report(30 * DAY + 1), (60, 2, 1));
    Ok(())
}
