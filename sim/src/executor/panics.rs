//! Notices the panics that a node or tokio catches, and that a test would otherwise pass with.
//!
//! It takes a panic hook, because tokio has no stable way to report the panic of a detached task.

use std::{
    cell::RefCell,
    panic::{self, PanicHookInfo},
    ptr,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
};

use mosaik_driver::internal::PanicScope;

use crate::{failure::Failure, net::HostId};

/// The address of the hook that records panics, or zero if it has to be installed.
static HOOK: AtomicUsize = AtomicUsize::new(0);
/// The number of [`HookUser`]s. It is locked while the hook is changed.
static USERS: Mutex<usize> = Mutex::new(0);

thread_local! {
    /// The reporter of the simulated process that this thread runs.
    static REPORTER: RefCell<Option<Reporter>> = const { RefCell::new(None) };
}

/// The panics of one world.
#[derive(Default)]
pub(super) struct Panics {
    first: OnceLock<String>,
    /// Parts of the messages of deliberate panics.
    allowed: Mutex<Vec<String>>,
    allows_access_checks: AtomicBool,
}

/// Records the panics of one process.
#[derive(Clone)]
pub(super) struct Reporter {
    pub(super) panics: Arc<Panics>,
    pub(super) host: Option<HostId>,
}

impl Panics {
    pub(super) fn allow(&self, text: String) {
        self.allowed.lock().unwrap_or_else(PoisonError::into_inner).push(text);
    }

    pub(super) fn allow_in_access_checks(&self) {
        self.allows_access_checks.store(true, SeqCst);
    }

    pub(super) fn result(&self) -> Result<(), Failure> {
        self.first.get().map_or(Ok(()), |what| Err(Failure::Crash(what.clone())))
    }
}

impl Reporter {
    /// Records the panics of `work`, whoever catches them.
    pub(super) fn watch<R>(&self, work: impl FnOnce() -> R) -> R {
        struct Leave(Option<Reporter>);
        impl Drop for Leave {
            fn drop(&mut self) {
                REPORTER.set(self.0.take());
            }
        }
        install_hook();
        let _leave = Leave(REPORTER.replace(Some(self.clone())));
        work()
    }

    /// Records the panics of this thread from now on.
    pub(super) fn watch_thread(&self) {
        REPORTER.set(Some(self.clone()));
    }

    fn record(&self, panic: &PanicHookInfo<'_>) {
        let payload = panic.payload();
        let message = payload.downcast_ref::<&str>().copied();
        let message = message.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
        let message = message.unwrap_or("(no message)");
        let allowed = self.panics.allowed.lock().unwrap_or_else(PoisonError::into_inner);
        let is_expected = match PanicScope::current() {
            Some(PanicScope::AccessCheck) => self.panics.allows_access_checks.load(SeqCst),
            scope => scope == Some(PanicScope::TypeProbe),
        };
        if is_expected || allowed.iter().any(|text| message.contains(text)) {
            return;
        }
        let process = self.host.map_or_else(|| "the test".into(), |host| host.to_string());
        let place = panic.location().map(|place| format!(" at {place}")).unwrap_or_default();
        self.panics.first.get_or_init(|| {
            format!(
                "code of {process} panicked{place}: {message}\n\
                 If that is deliberate, pass the message to `allow_panics`."
            )
        });
    }
}

/// A world that relies on the hook.
pub(super) struct HookUser(());

impl HookUser {
    /// Notices if the program has put the hook aside with `take_hook`, which does not drop it.
    pub(super) fn new() -> Self {
        let mut users = USERS.lock().unwrap_or_else(PoisonError::into_inner);
        // Looking removes the hook for a moment, in which another world could miss a panic.
        if *users == 0 && !std::thread::panicking() {
            let current = panic::take_hook();
            if ptr::from_ref(&*current).addr() != HOOK.load(SeqCst) {
                HOOK.store(0, SeqCst);
            }
            panic::set_hook(current);
        }
        *users += 1;
        Self(())
    }
}

impl Drop for HookUser {
    fn drop(&mut self) {
        *USERS.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
    }
}

/// Wraps the panic hook, and does so again if the program has replaced it.
fn install_hook() {
    if HOOK.load(SeqCst) != 0 || std::thread::panicking() {
        return;
    }
    let _users = USERS.lock().unwrap_or_else(PoisonError::into_inner);
    if HOOK.load(SeqCst) == 0 {
        let hook = Hook { previous: panic::take_hook() };
        let hook = Box::new(move |panic: &PanicHookInfo<'_>| hook.call(panic));
        let address = ptr::from_ref(&*hook).addr();
        panic::set_hook(hook);
        HOOK.store(address, SeqCst);
    }
}

struct Hook {
    previous: Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>,
}

impl Hook {
    fn call(&self, panic: &PanicHookInfo<'_>) {
        if let Ok(Some(reporter)) = REPORTER.try_with(|reporter| reporter.borrow().clone()) {
            reporter.record(panic);
        }
        (self.previous)(panic);
    }
}

impl Drop for Hook {
    fn drop(&mut self) {
        HOOK.store(0, SeqCst);
    }
}
