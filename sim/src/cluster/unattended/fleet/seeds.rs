//! The seeds of a fleet, and their DNS names.

use std::time::Duration;

use super::Fleet;
use crate::{
    cluster::unattended::{
        program::{Program, Spec},
        setup::Discovery,
    },
    net::HostId,
    world::Fault,
};

#[derive(Default)]
pub(super) struct Seeds {
    /// The host behind each name.
    named: Vec<HostId>,
    dedicated: Vec<HostId>,
}

impl Fleet {
    pub(crate) fn seeds(&self) -> Vec<HostId> {
        self.seeds.named.clone()
    }

    /// Starts dedicated seeds on new hosts, in place of any earlier ones.
    pub(crate) fn start_dedicated_seeds(&mut self) {
        for host in std::mem::take(&mut self.seeds.dedicated) {
            self.note(format_args!("* Kill of the seed {host}"));
            self.world().kill(host);
        }
        for zone in 0..self.setup.seeds {
            let spec = Spec { is_writer: false, is_durable: false, zone };
            let host = self.install(Program { opens_map: false, ..self.program(spec) });
            self.world().inject(Fault::Start(host));
            self.seeds.dedicated.push(host);
        }
        self.publish_seeds();
    }

    /// Replaces a stopped writer with an empty host, which takes over its seed name.
    pub(crate) fn replace_seed(&mut self, old: HostId) -> HostId {
        let new = self.add(self.spec(old));
        if let Some(position) = self.writers.iter().position(|host| *host == old) {
            self.writers.swap_remove(position);
        }
        self.publish_seeds();
        new
    }

    pub(super) fn publish_seeds(&mut self) {
        let mut named = match self.setup.discovery {
            Discovery::WriterSeeds => self.writers.clone(),
            _ => self.seeds.dedicated.clone(),
        };
        named.truncate(self.setup.seeds);
        for (number, host) in named.iter().enumerate() {
            if self.seeds.named.get(number) != Some(host) {
                self.move_name(&name(number), *host, self.setup.dns_ttl);
            }
        }
        self.seeds.named = named;
    }

    fn move_name(&mut self, name: &str, to: HostId, ttl: Duration) {
        self.note(format_args!("* {name} is {to}"));
        for host in self.running() {
            self.world().cache_dns(host, name, ttl);
        }
        self.set_dns(name, to);
    }
}

pub(super) fn name(number: usize) -> String {
    format!("seed-{number}.example")
}
