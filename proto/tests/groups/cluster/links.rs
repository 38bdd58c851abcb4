//! Links and partitions between the hosts of a cluster.

use super::*;

impl Cluster {
    pub(crate) fn link(&mut self, a: usize, b: usize) {
        let both = a != b && self.hosts[a].is_up() && self.hosts[b].is_up();
        if !both || self.cut.contains(&pair(a, b)) || self.links.contains_key(&pair(a, b)) {
            return;
        }
        self.introduce(a, b);
        self.next_link += 1;
        let number = self.next_link;
        self.links.insert(pair(a, b), number);
        let mut binding = [0; 32];
        binding[..8].copy_from_slice(&number.to_be_bytes());
        let link = LinkId(number);
        for (at, of) in [(a, b), (b, a)] {
            let side = if at < of { Side::Dialer } else { Side::Listener };
            let path = Path { link, rtt: us(1_000), side };
            self.hosts[at].paths.set(peer(of), Some(path));
            self.feed(at, Event::Connected { peer: peer(of), link, binding });
        }
    }

    pub(crate) fn unlink(&mut self, a: usize, b: usize) {
        if self.links.remove(&pair(a, b)).is_none() {
            return;
        }
        for (at, of) in [(a, b), (b, a)] {
            let mine = |end: &End, other: &End| end.0 == at && other.0 == of;
            let lost: Vec<End> =
                self.ends.iter().filter(|(end, other)| mine(end, other)).map(|(e, _)| *e).collect();
            self.hosts[at].paths.set(peer(of), None);
            for end in lost {
                self.ends.remove(&end);
                self.wires.remove(&end);
                self.drained.remove(&end);
                let reason = DownReason::Lost;
                self.feed(at, Event::ChannelDown { channel: end.1, reason });
            }
            self.feed(at, Event::Disconnected { peer: peer(of) });
        }
    }

    /// Links everybody with everybody.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        for a in 0..self.hosts.len() {
            (a + 1..self.hosts.len()).for_each(|b| self.link(a, b));
        }
    }

    /// Cuts these hosts off from the others.
    pub(crate) fn partition(&mut self, side: &[usize]) {
        for a in 0..self.hosts.len() {
            for b in a + 1..self.hosts.len() {
                if side.contains(&a) != side.contains(&b) {
                    self.unlink(a, b);
                    self.cut.insert((a, b));
                }
            }
        }
    }

    /// These hosts can be linked with each other.
    pub(crate) fn join(&mut self, side: &[usize]) {
        for a in side {
            for b in side {
                self.cut.remove(&pair(*a, *b));
                self.link(*a, *b);
            }
        }
    }

    /// Linked hosts, except for those in `down`, which have not started yet.
    pub(crate) fn without(
        seed: u64,
        hosts: usize,
        down: &[usize],
        config: impl Fn(usize) -> GroupConfig,
    ) -> Self {
        let mut cluster = Self::apart(seed, hosts, config);
        cluster.crash_all(down.iter().copied());
        cluster.heal();
        cluster
    }

    /// Isolated hosts that each lead their own lineage. The last host has the oldest.
    pub(crate) fn rivals(seed: u64, hosts: usize, config: impl Fn(usize) -> GroupConfig) -> Self {
        let mut cluster = Self::apart(seed, hosts, config);
        cluster.crash_all(0..hosts);
        for at in (0..hosts).rev() {
            cluster.start(at);
            cluster.until("it leads alone", Duration::from_secs(10), |c| c.hosts[at].leads());
        }
        cluster
    }

    /// Puts two hosts into each other's catalogs.
    pub(crate) fn introduce(&mut self, a: usize, b: usize) {
        if self.strangers.remove(&pair(a, b)) {
            for (at, of) in [(a, b), (b, a)] {
                let entry = self.hosts[of].entry.signed().clone();
                self.hosts[at].catalog.set(entry);
                self.feed(at, Event::PeerChanged(peer(of)));
            }
        }
    }

    pub(super) fn known_to(&self, at: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|other| !self.strangers.contains(&pair(at, *other))).collect()
    }
}
