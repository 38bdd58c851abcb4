//! Links and partitions between the hosts of a cluster.

use super::*;

impl Cluster {
    pub(crate) fn link(&mut self, a: usize, b: usize) {
        let both = a != b && self.hosts[a].is_up() && self.hosts[b].is_up();
        if !both || self.net.is_cut(a, b) || self.net.link(a, b).is_some() {
            return;
        }
        self.introduce(a, b);
        let link = self.net.connect(a, b);
        let mut binding = [0; 32];
        binding[..8].copy_from_slice(&link.0.to_be_bytes());
        for (at, of) in [(a, b), (b, a)] {
            let side = if at < of { Side::Dialer } else { Side::Listener };
            let path = Path { link, rtt: us(1_000), side };
            self.hosts[at].paths.set(peer(of), Some(path));
            self.feed(at, CoreInput::Connected { peer: peer(of), link, binding });
        }
    }

    pub(crate) fn unlink(&mut self, a: usize, b: usize) {
        let Some(link) = self.net.link(a, b) else { return };
        self.net.disconnect(link);
        for (at, of) in [(a, b), (b, a)] {
            self.hosts[at].paths.set(peer(of), None);
            for end in self.net.ends(link, at) {
                self.net.close(end);
                self.wires.discard(|to| to == end);
                self.drained.remove(&end);
                let reason = DownReason::Lost;
                self.feed(at, CoreInput::ChannelDown { channel: end.1, reason });
            }
            self.feed(at, CoreInput::Disconnected { peer: peer(of) });
        }
    }

    /// Removes all partitions and connects every pair of hosts.
    pub(crate) fn heal(&mut self) {
        self.net.heal_all();
        pairs(self.hosts.len()).for_each(|(a, b)| self.link(a, b));
    }

    /// Cuts these hosts off from the others.
    pub(crate) fn partition(&mut self, side: &[usize]) {
        self.net.split(self.hosts.len(), side).into_iter().for_each(|(a, b)| self.unlink(a, b));
    }

    /// Connects these hosts to each other.
    pub(crate) fn join(&mut self, side: &[usize]) {
        for a in side {
            for b in side {
                self.net.heal(*a, *b);
                self.link(*a, *b);
            }
        }
    }

    /// Creates a connected cluster in which the hosts in `down` have not started yet.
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

    /// Creates isolated hosts that have each bootstrapped their own cluster, the last host first.
    pub(crate) fn rivals(seed: u64, hosts: usize, config: impl Fn(usize) -> GroupConfig) -> Self {
        let mut cluster = Self::apart(seed, hosts, config);
        cluster.crash_all(0..hosts);
        for at in (0..hosts).rev() {
            cluster.start(at);
            cluster.until("it leads alone", Duration::from_secs(10), |c| c.hosts[at].leads());
        }
        cluster
    }

    /// Creates isolated in-memory hosts that start together and each lead their own cluster.
    pub(crate) fn lonely(seed: u64, hosts: usize) -> Self {
        let mut cluster =
            Self::apart(seed, hosts, |_| GroupConfig { accepts_loss: true, ..config() });
        let all_lead = |cluster: &Self| cluster.hosts.iter().all(Host::leads);
        cluster.until("everybody leads alone", Duration::from_secs(10), all_lead);
        cluster
    }

    /// Puts the current records of two hosts into each other's catalogs.
    pub(crate) fn introduce(&mut self, a: usize, b: usize) {
        self.strangers.remove(&pair(a, b));
        self.send_record(b, a);
        self.send_record(a, b);
    }

    pub(super) fn known_to(&self, at: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|other| !self.strangers.contains(&pair(at, *other))).collect()
    }
}
