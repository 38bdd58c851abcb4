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
    /// Creates a node on port 0x1130 that is behind a NAT and not publicly reachable.
    fn closed(config: Config) -> Self {
        let interfaces = [(ROUTE.local, 0x1130).into()].into();
        let reach =
            Reachability { open: Some(false), nat: true, interfaces, ..Reachability::default() };
        Self { mapper: Mapper::new(config, Rng::new([0; 32])), reach, now: Instant::from_millis(0) }
    }

    /// Creates a node that is reachable through a PCP mapping.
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

    /// Starts an attempt that is due and returns its first packet.
    fn begin(&mut self) -> Vec<u8> {
        assert_eq!(self.step(Event::Changed), [Operation::FindRoute]);
        sent(&self.step(Event::Route(Some(ROUTE))))
    }

    /// Lets all PCP and NAT-PMP requests time out.
    fn silence(&mut self) -> Vec<Operation> {
        for _ in 1..2 * TRIES {
            sent(&self.step(Event::Packet(None)));
        }
        self.step(Event::Packet(None))
    }

    /// Advances to the next deadline and returns it in seconds.
    fn wait(&mut self) -> u64 {
        self.now = self.mapper.deadline().expect("a deadline");
        self.now.as_millis() / 1_000
    }
}

fn sent(actions: &[Operation]) -> Vec<u8> {
    let [Operation::Exchange(ROUTE, packet, _)] = actions else { panic!("{actions:?}") };
    packet.clone()
}

/// Builds a PCP response that grants `OUTER` for ten minutes.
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
fn reach_24_only_an_unreachable_node_behind_a_nat_requests_a_mapping() {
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
fn reach_24_a_lease_is_renewed_every_minute_until_it_expires() {
    let mut host = Host::mapped();
    assert_eq!(host.wait(), 60);
    let request = host.begin();
    assert_eq!(request[42..44], [0x12, 0x34], "the same port again");
    assert_eq!(host.hear(&granted(&request)), []);
    for second in [120, 135, 165, 225, 285, 345, 405, 465, 525, 585, 645] {
        assert_eq!(host.wait(), second);
        host.begin();
        assert_eq!(host.silence(), []);
    }
    assert_eq!((host.wait(), host.step(Event::Changed)), (660, vec![Operation::Mapped(None)]));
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
    assert_eq!(packets::epoch(&for_ever), Some(9));
    assert_eq!((host.hear(&for_ever), host.wait()), (vec![Operation::Mapped(Some(OUTER))], 60));
    assert_eq!(sent(&host.step(Event::Shutdown)), [0, 1, 0, 0, 0x11, 0x30, 0, 0, 0, 0, 0, 0]);
}

#[test]
fn reach_24_upnp_retries_with_another_port_and_a_permanent_lease() {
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
    assert_eq!(host.wait(), 120);
    assert_eq!(host.step(Event::Shutdown), [Operation::UpnpDelete(ROUTE, asked.outer.port())]);
}

#[test]
fn a_truncated_or_mismatched_response_is_ignored() {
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

#[test]
fn reach_24_an_open_network_maps_a_port_only_on_request() {
    let [open, private] = [true, false].map(|open| Event::Admission { open });
    let mut host = Host::closed(Config::default());
    assert!(host.step(open.clone()).is_empty() && host.step(Event::Changed).is_empty());
    assert_eq!(host.step(private), [Operation::FindRoute]);
    let mut eager = Host::closed(Config { eager: true, upnp: false });
    assert_eq!(eager.step(open.clone()), [Operation::FindRoute]);

    let mut opened = Host::mapped();
    let actions = opened.step(open);
    assert_eq!(actions[0], Operation::Mapped(None));
    assert_eq!(sent(&actions[1..])[4..8], [0; 4], "a lifetime of zero deletes the mapping");
    assert!(opened.step(Event::Packet(None)).is_empty() && opened.mapper.deadline().is_none());
}
