//! `mosaik::stop_signal` in a process of its own.

use crate::support::child_role::{self, answer, say};

/// The entry point of a child process whose start lasts until the test lets it continue.
#[test]
fn role() {
    child_role::run(|runtime, _, told| {
        runtime.block_on(async {
            let stop = mosaik::stop_signal();
            say("starting", true);
            told.recv().expect("a line from the parent");
            say("stopping", tokio::spawn(stop).await.expect("no panic").is_ok());
        });
    });
}

#[test]
fn a_signal_before_the_first_poll_is_not_lost() {
    for signal in ["TERM", "INT"] {
        let mut child = child_role::start(module_path!(), None, "program");
        assert!(answer::<bool>(&child, "starting"));
        child.signal(signal);
        child.say("go on");
        assert!(answer::<bool>(&child, "stopping"), "SIG{signal}");
        assert!(child.exited().success(), "SIG{signal}: {}", child.log());
    }
}
