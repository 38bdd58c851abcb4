//! Tests streams that require TDX attestation, using the simulated hardware in `mosaik_fixtures::tdx`.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, SystemTime},
};

use mosaik::{
    tdx::{
        Collateral, MeasurementsCriteria, NetworkTdxError, NetworkTdxExt, NetworkTdxOps, Policy,
        ProviderError, QuoteProvider, TICKET_CLASS, TdxTicket, Verifier,
    },
    tickets::{Expiration, Tdx, Ticket},
    *,
};
use mosaik_fixtures::tdx::{DAY, Machine, Maker, Published};
use mosaik_sim::{Cluster, Fault};
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Data1, discover_all, is_ready, nodes, simulated_nodes::Nodes, streams::assert_delivers,
};

/// A quote provider for a simulated TDX machine, which counts its quotes.
#[derive(Default)]
struct Hardware {
    machine: Machine,
    quotes: AtomicU32,
}

impl QuoteProvider for Hardware {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        self.quotes.fetch_add(1, Ordering::Relaxed);
        let report_data = *report_data;
        Ok(Maker::default().quote(&Machine { report_data, ..self.machine.clone() }))
    }
}

/// Returns a validator that accepts the image of the simulated machines.
fn attested() -> Tdx {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
    let (issued, next) = (now - DAY, now + DAY);
    let published = Published { issued, next, next_lists: next, ..Published::default() };
    let maker = Maker::default();
    let collateral = Collateral::parse(&maker.collateral(&published)).expect("collateral");
    let verifier = Verifier::new(Policy::default(), collateral.into());
    let image = Machine::default();
    Tdx::baseline(MeasurementsCriteria::default().require_mrtd(image.mrtd))
        .with_verifier(verifier.trusting_root(maker.root()))
}

/// Starts connected nodes whose wall clocks show the real time, with which quotes are dated.
fn nodes_in_the_present<const N: usize>(sim: &mut Cluster) -> [driver::Network; N] {
    let nodes = sim.unconnected();
    let offset_ms = tickets::now().ahead_of(sim.wall());
    for host in sim.world().hosts() {
        sim.world().inject(Fault::Jump(host, offset_ms));
    }
    sim.wait(discover_all(&nodes));
    nodes
}

fn quotes(network: &driver::Network) -> NetworkTdxOps {
    network.tdx().with_provider(Hardware::default())
}

#[test]
fn only_a_node_with_its_own_quote_is_admitted() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1, n2] = nodes_in_the_present(&mut sim);
    let producer = n0.streams().producer::<Data1>().require_ticket(attested()).build()?;
    let mut consumer = n1.streams().consume::<Data1>();
    let _thief = n2.streams().consume::<Data1>();
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed());

    let end = quotes(&n1).install_own_ticket()?;
    assert!(end > Expiration::in_6h() && end < Expiration::in_n_hours(25));
    sim.wait(assert_delivers(&producer, &mut consumer, Data1("in".into())));

    // The ticket is public: it travels in the entry of its owner.
    let stolen: Vec<Ticket> = n1.discovery().me().tickets().values().cloned().collect();
    assert_eq!(stolen.len(), 1);
    n2.discovery().add_ticket(stolen[0].clone())?;
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed().minimum_of(2));

    let other = Machine { mrtd: [1; 48], ..Machine::default() };
    let other = Hardware { machine: other, ..Hardware::default() };
    n2.tdx().with_provider(other).install_own_ticket()?;
    sim.assert_pending(Duration::from_secs(2), producer.when().subscribed().minimum_of(2));
    quotes(&n2).install_own_ticket()?;
    sim.wait(producer.when().subscribed().minimum_of(2));
    Ok(())
}

#[test]
fn a_ticket_is_renewed_until_shutdown() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = nodes_in_the_present(&mut sim);
    let producer = n0.streams().producer::<Data1>().require_ticket(attested()).build()?;
    let _consumer = n1.streams().consume::<Data1>();
    let keeping = quotes(&n1).with_lifetime(Duration::from_secs(4)).keep_ticket();
    let keeping = sim.spawn(keeping);
    sim.wait(producer.when().subscribed());
    let cut = sim.spawn(producer.when().unsubscribed());
    let begin = || {
        let me = n1.discovery().me();
        let ticket = me.tickets_of(TICKET_CLASS).next().expect("a ticket");
        TdxTicket::try_from(ticket).expect("a quote").valid_from()
    };
    let first = begin();
    // The third ticket is issued when the first has expired.
    // Virtual time advances no faster than real time, so a busy machine cannot make a renewal late.
    let start = sim.now();
    while begin().0 < first.0 + 4_000 || sim.now().since(start) < Duration::from_secs(5) {
        assert!(sim.now().since(start) < Duration::from_secs(10), "the ticket is not renewed");
        let step = Duration::from_millis(250);
        std::thread::sleep(step);
        sim.pass(step);
    }
    assert!(!is_ready(cut), "renewal leaves no gap");
    sim.wait(n1.shutdown());
    sim.wait(keeping)?;
    Ok(())
}

#[tokio::test]
async fn the_first_quote_is_retried_until_the_quote_service_is_up() -> anyhow::Result<()> {
    struct Booting(AtomicU32);

    impl QuoteProvider for Booting {
        fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
            match self.0.fetch_add(1, Ordering::Relaxed) {
                0 => Err(ProviderError::Unavailable("the quote is empty".into())),
                1 => Err(ProviderError::Busy),
                _ => Hardware::default().quote(report_data),
            }
        }
    }

    let [node] = nodes().await;
    tokio::spawn(node.tdx().with_provider(Booting(AtomicU32::new(0))).keep_ticket());
    eventually(|| node.discovery().me().tickets_of(TICKET_CLASS).count() == 1).await;
    Ok(())
}

#[tokio::test]
async fn without_hardware_there_is_an_error() -> anyhow::Result<()> {
    let n = Network::new(NetworkId::random()).await?;
    let past = quotes(&n).ticket_with_expiration(Expiration::already_expired());
    assert!(matches!(past, Err(NetworkTdxError::ExpirationInThePast)));
    assert!(quotes(&n).available());
    if tdx::local().is_err() {
        let missing = n.tdx().ticket();
        assert!(matches!(missing, Err(NetworkTdxError::Provider(_))), "{missing:?}");
        soon(n.tdx().keep_ticket()).await.expect_err("no first ticket");
    }
    Ok(())
}
