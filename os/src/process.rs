//! The identity, monotonic clock and global variables of this process, which may be simulated.

use std::{
    sync::{Arc, LazyLock, OnceLock, PoisonError},
    time::{Duration, Instant},
};

use super::simulation::{self, System};

/// Returns the id of this process.
#[must_use]
pub fn id() -> u32 {
    simulation::current().map_or_else(std::process::id, |system| system.process_id())
}

/// Returns the time since an arbitrary moment that is fixed for this process.
#[must_use]
pub fn monotonic() -> Duration {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    simulation::current().map_or_else(|| ORIGIN.elapsed(), |system| system.monotonic())
}

/// Blocks the thread between two attempts of a blocking function. In a simulation this returns at
/// once, because nothing else can run before the function has returned.
pub fn pause(time: Duration) {
    if simulation::current().is_none() {
        std::thread::sleep(time);
    }
}

/// The process that created a value.
///
/// A test can use or drop the handles of a simulated node outside of the simulation. A value that
/// then uses paths must enter its process, or it would reach the real file system.
#[derive(Clone, Debug)]
pub struct Process(
    #[cfg_attr(not(feature = "simulation"), expect(dead_code))] Option<Arc<dyn System>>,
);

impl Process {
    /// Returns the process of the caller.
    #[must_use]
    pub fn current() -> Self {
        Self(simulation::current())
    }

    /// Runs `work` in this process.
    pub fn enter<R>(&self, work: impl FnOnce() -> R) -> R {
        #[cfg(feature = "simulation")]
        return simulation::enter(self.0.clone(), work);
        #[cfg(not(feature = "simulation"))]
        work()
    }
}

/// A `static` of which each simulated process has its own instance.
#[derive(Debug, Default)]
pub struct ProcessLocal<T>(OnceLock<Arc<T>>);

impl<T: Default + Send + Sync + 'static> ProcessLocal<T> {
    /// Creates a variable that starts with its type's default.
    #[must_use]
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Returns the instance of the caller's process.
    pub fn get(&'static self) -> Arc<T> {
        let Some(system) = simulation::current() else {
            return Arc::clone(self.0.get_or_init(Arc::default));
        };
        let mut locals = system.locals().lock().unwrap_or_else(PoisonError::into_inner);
        let address = std::ptr::from_ref(self).addr();
        let value = locals.entry(address).or_insert_with(|| Arc::<T>::default());
        Arc::clone(value).downcast().expect("a static has one type")
    }
}
