use alloc::{vec, vec::Vec};

use super::*;
use crate::reach::Reachability;

const ROUTE: Route =
    Route { gateway: Ipv4Addr::new(10, 0, 0, 1), local: Ipv4Addr::new(10, 0, 0, 2) };
const OUTER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(198, 18, 0, 1), 0x1234);

struct Host {
    mapper: Mapper,
    reach: Reachability,
    now: Instant,
}

impl Host {
    /// A node on port 0x1130 that peers found closed, behind a NAT.
    fn closed(config: Config) -> Self {
        let interfaces = [(ROUTE.local, 0x1130).into()].into();
        let reach =
            Reachability { open: Some(false), nat: true, interfaces, ..Reachability::default() };
        Self { mapper: Mapper::new(config, Rng::new([0; 32])), reach, now: Instant::from_millis(0) }
    }

    /// A node that got a mapping by PCP and is open by it.
    fn mapped() -> Self {
        let mut host = Self::closed(Config::default());
        let request = host.begin();
        assert_eq!(host.hear(&granted(&request)), [Operation::Mapped(Some(OUTER))]);
        host.reach.open = Some(true);
        assert_eq!(host.step(Event::Changed), []);
        host
    }

    fn step(&mut self, event: Event) -> Vec<Operation> {
        let mut out = Outbox::new();
        self.mapper.handle(Env { now: self.now, reach: &self.reach }, event, &mut out);
        out.drain().collect()
    }

    fn hear(&mut self, packet: &[u8]) -> Vec<Operation> {
        self.step(Event::Packet(Some(packet.into())))
    }

    /// The first packet of a round that is due.
    fn begin(&mut self) -> Vec<u8> {
        assert_eq!(self.step(Event::Changed), [Operation::FindRoute]);
        sent(&self.step(Event::Route(Some(ROUTE))))
    }

    /// Leaves all tries of PCP and NAT-PMP unanswered.
    fn silence(&mut self) -> Vec<Operation> {
        for _ in 1..2 * TRIES {
            sent(&self.step(Event::Packet(None)));
        }
        self.step(Event::Packet(None))
    }

    /// Goes to the next deadline, and returns its second.
    fn wait(&mut self) -> u64 {
        self.now = self.mapper.deadline().expect("a deadline");
        self.now.as_millis() / 1_000
    }
}

fn sent(actions: &[Operation]) -> Vec<u8> {
    let [Operation::Exchange(ROUTE, packet, _)] = actions else { panic!("{actions:?}") };
    packet.clone()
}

/// PCP's answer, which grants `OUTER` for ten minutes.
fn granted(request: &[u8]) -> Vec<u8> {
    [
        &[2, 0x81, 0, 0, 0, 0, 2, 88][..],
        &[0; 16],
        &request[24..42],
        &[0x12, 0x34],
        &OUTER.ip().to_ipv6_mapped().octets(),
    ]
    .concat()
}

#[test]
fn reach_24_only_a_closed_node_behind_a_nat_asks() {
    let asks = |eager, change: fn(&mut Reachability)| {
        let mut host = Host::closed(Config { eager, upnp: true });
        change(&mut host.reach);
        !host.step(Event::Changed).is_empty()
    };
    assert!(asks(false, |_| ()) && asks(true, |it| (it.open, it.nat) = (None, false)));
    assert!(!asks(false, |it| it.open = None) && !asks(false, |it| it.open = Some(true)));
    assert!(
        !asks(false, |it| it.nat = false) && !asks(false, |it| it.stated = [OUTER.into()].into())
    );
    assert!(!asks(true, |it| it.mode = RelayMode::Only));
    let mut public = Host::closed(Config { eager: true, upnp: true });
    public.reach.interfaces = [OUTER.into()].into();
    assert_eq!(public.step(Event::Route(Some(Route { local: *OUTER.ip(), ..ROUTE }))), []);
}

#[test]
fn reach_24_a_lease_is_renewed_at_half_and_ends_unanswered() {
    let mut host = Host::mapped();
    assert_eq!(host.wait(), 300);
    let request = host.begin();
    assert_eq!(request[42..44], [0x12, 0x34], "the same port again");
    assert_eq!(host.hear(&granted(&request)), []);
    for second in [600, 615, 645, 705, 825] {
        assert_eq!(host.wait(), second);
        host.begin();
        assert_eq!(host.silence(), []);
    }
    assert_eq!((host.wait(), host.step(Event::Changed)), (900, vec![Operation::Mapped(None)]));
}

#[test]
fn reach_24_a_failed_check_or_a_move_does_not_wait_for_the_renewal() {
    let mut host = Host::mapped();
    host.reach.open = Some(false);
    let request = host.begin();
    host.hear(&granted(&request));
    assert_eq!(host.step(Event::Changed), [], "once");
    host.reach.interfaces.clear();
    assert_eq!(host.step(Event::Changed), [Operation::FindRoute]);
    assert_eq!(host.step(Event::Route(None)), [Operation::Mapped(None)]);
}

#[test]
fn reach_24_an_older_gateway_is_asked_by_nat_pmp() {
    let mut host = Host::closed(Config::default());
    host.begin();
    assert_eq!(sent(&host.hear(&[0, 0x81, 0, 1, 0, 0, 0, 9])), [0, 0]);
    let request = sent(&host.hear(&[0, 0x80, 0, 0, 0, 0, 0, 9, 198, 18, 0, 1]));
    assert_eq!(request, [0, 1, 0, 0, 0x11, 0x30, 0x11, 0x30, 0, 0, 0x1c, 0x20]);
    let for_ever = [0, 0x81, 0, 0, 0, 0, 0, 9, 0x11, 0x30, 0x12, 0x34, 255, 255, 255, 255];
    assert_eq!((host.hear(&for_ever), host.wait()), (vec![Operation::Mapped(Some(OUTER))], 3_600));
    assert_eq!(sent(&host.step(Event::Shutdown)), [0, 1, 0, 0, 0x11, 0x30, 0, 0, 0, 0, 0, 0]);
}

#[test]
fn reach_24_upnp_yields_to_what_the_gateway_can_do() {
    let mut host = Host::closed(Config { eager: false, upnp: true });
    host.begin();
    assert!(matches!(host.silence()[..], [Operation::UpnpAdd(..)]));
    host.step(Event::Upnp(Err(Failure::Refused(UPNP_PORT_TAKEN))));
    let [Operation::UpnpAdd(_, asked)] =
        host.step(Event::Upnp(Err(Failure::Refused(UPNP_PERMANENT_ONLY))))[..]
    else {
        panic!("a third try")
    };
    assert!(asked.seconds == 0 && asked.outer.port() != 0x1130);
    host.step(Event::Upnp(Ok(*OUTER.ip())));
    assert_eq!(host.step(Event::Shutdown), [Operation::UpnpDelete(ROUTE, asked.outer.port())]);
}

#[test]
fn an_answer_that_is_cut_off_or_foreign_maps_nothing() {
    let good = granted(&Host::closed(Config::default()).begin());
    let changed = [0, 1, 3, 24, 36, 40, 54].map(|at| {
        let mut packet = good.clone();
        packet[at] ^= 1;
        packet
    });
    for packet in (0..good.len()).map(|length| good[..length].to_vec()).chain(changed) {
        let mut host = Host::closed(Config::default());
        host.begin();
        assert_eq!(sent(&host.hear(&packet)), packets::PMP_ADDRESS);
    }
}
