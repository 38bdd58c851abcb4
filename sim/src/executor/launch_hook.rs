//! Lets a scenario obtain the networks that a program builds for itself.

use std::sync::Arc;

use mosaik_driver::Network;

use super::{host::Host, shared_state::LaunchHook};

impl Host {
    /// Calls `hook` with each network that the current process builds from now on. It replaces the
    /// previous hook, and is dropped when the process ends.
    pub(crate) fn on_launch(&self, hook: impl Fn(&Network) + Send + Sync + 'static) {
        self.set_launch_hook(Some(Arc::new(hook)));
    }

    pub(super) fn set_launch_hook(&self, mut hook: Option<LaunchHook>) {
        // The old hook is dropped outside the lock, because what it holds may use the kernel.
        self.kernel
            .with(|state| std::mem::swap(&mut state.hosts[self.id.0].launch_hook, &mut hook));
    }

    pub(super) fn call_launch_hook(&self, network: &Network) {
        if let Some(hook) = self.kernel.with(|state| state.hosts[self.id.0].launch_hook.clone()) {
            hook(network);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
        time::Duration,
    };

    use crate::{Fault, executor::World};

    #[test]
    fn a_hook_sees_the_networks_of_one_process() {
        let mut world = World::new(1);
        let id = world.add_node("node", |host| async move {
            let _network = host.network("hooks").build().await.unwrap();
            host.stopping().await;
        });
        world.run_for(Duration::from_secs(1)).unwrap();
        assert!(!world.is_running(id));

        let calls = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&calls);
        let host = world.host(id);
        world.inject(Fault::Start(id));
        world.host(id).on_launch(move |network| {
            assert_eq!(network.local().id(), host.peer_id());
            counter.fetch_add(1, Relaxed);
        });
        for _ in 0..2 {
            world.run_for(Duration::from_secs(1)).unwrap();
            assert_eq!(calls.load(Relaxed), 1);
            world.inject(Fault::Crash(id));
            world.inject(Fault::Start(id));
        }
    }
}
