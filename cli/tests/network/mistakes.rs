//! Makes each common mistake with real nodes, and checks the log, `Network::why`, `mosaik why` and
//! `mosaik top`. Each row runs in a process of its own, because a process has one log.

pub(super) mod scenes;

use std::{
    any::Any,
    env, io,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use futures::future::LocalBoxFuture;
use mosaik::Network;
use mosaik_testkit::{Process, child_role, eventually, eventually_async};

use crate::host::Host;

/// One mistake, and what explains it.
struct Row {
    name: &'static str,
    make: fn(&Host) -> LocalBoxFuture<'_, Scene>,
    /// The words of a line that is logged.
    log: &'static [&'static str],
    /// How many nodes log that line.
    lines: usize,
    /// The name that is passed to `why`.
    asked: &'static str,
    /// Words in the answer of `Network::why`.
    why: &'static [&'static str],
    /// The exit code of `mosaik why`, and words in its output.
    cli: Option<(i32, &'static [&'static str])>,
    /// The same for `mosaik top`.
    top: Option<(i32, &'static [&'static str])>,
    /// True if the command that the log names is run at the end.
    recovers: bool,
}

/// The running nodes and handles of a row.
struct Scene {
    /// The node on which `Network::why` is called.
    asked: Option<Network>,
    _kept: Box<dyn Any>,
}

const MISTAKE: &str = "WARN mosaik_driver::event_loop::verdict_log: probable mistake";
const WAITING: &str = "INFO mosaik_driver::event_loop::verdict_log: still waiting for a peer";

/// Defines rows, each named after its function in `scenes`. Omitted fields are not checked.
macro_rules! rows {
    ($($name:ident { $($field:ident: $value:expr),* $(,)? })*) => {
        &[$(Row {
            name: stringify!($name),
            make: |host| Box::pin(scenes::$name(host)),
            $($field: $value,)*
            ..UNCHECKED
        }),*]
    };
}

const UNCHECKED: Row = Row {
    name: "",
    make: |_| unreachable!(),
    log: &[],
    lines: 1,
    recovers: false,
    asked: "",
    why: &[],
    cli: None,
    top: None,
};

/// INS-05, INS-06, INS-07, INS-08, INS-09
#[allow(clippy::needless_update, reason = "some rows set every field")]
const ROWS: &[Row] = rows! {
    no_mistake {}
    added_field {
        log: &["WARN", "Order", "different fields"],
        asked: "Order",
        why: &["different fields"],
        cli: Some((1, &["type mismatch", "with the same type"])),
    }
    swapped_fields {
        log: &["WARN", "readings", "`struct { quantity, price }`", "`struct { price, quantity }`"],
        lines: 2,
        asked: "readings",
        why: &["`struct { quantity, price }` in this program"],
        cli: Some((1, &["type mismatch", "struct { quantity, price }"])),
        top: Some((1, &["type mismatch"])),
    }
    other_integer_type {
        log: &["WARN", "price", "`request` is", "`i64`", "`u64`"],
        lines: 2,
        asked: "price",
        why: &["`request` is `i64` in this program"],
        cli: Some((1, &["type mismatch", "`i64`"])),
        top: Some((1, &["type mismatch"])),
    }
    variant_inserted_into_command {
        log: &["ERROR", "`enum { Charge, Deposit }` in this program but `enum { Deposit }`"],
        asked: "secret of the ledger",
        why: &["`enum { Charge, Deposit }` in this program"],
        cli: Some((1, &["type mismatch", "enum { Charge, Deposit }"])),
        top: Some((1, &["enum { Charge, Deposit }"])),
    }
    mistyped_stream {
        log: &[MISTAKE, "`reading` is consumed here", "did you mean `readings`?"],
        asked: "reading",
        why: &["no producer", "did you mean `readings`?"],
        cli: Some((1, &["it has no producer. Did you mean `readings`?"])),
        top: Some((0, &["no producer"])),
    }
    mistyped_function {
        log: &[MISTAKE, "`prise` is called here", "did you mean `price`?"],
        asked: "prise",
        why: &["no handler", "did you mean `price`?"],
        cli: Some((1, &["it has no handler. Did you mean `price`?"])),
    }
    mistyped_network {
        log: &[WAITING, "`readings` is consumed here", "same network name", "Shop"],
        asked: "readings",
        why: &["no other node of this network is known", "same network name"],
        cli: Some((1, &["wrong network"])),
    }
    secret_on_one_side {
        log: &["WARN", "network secret mismatch", "refused by the peer"],
        asked: "readings",
        why: &["network secret"],
        cli: Some((1, &["secret mismatch"])),
    }
    mistyped_tag {
        log: &[WAITING, "`readings` is consumed here", "does not pass this node's `require`"],
        asked: "readings",
        why: &["does not pass this node's `require`"],
        cli: Some((1, &["requirement not met"])),
    }
    json_value {}
    both_ends_on_one_node {
        log: &[WAITING, "`readings` is consumed here", "`with_own(true)`"],
        asked: "readings",
        why: &["`with_own(true)`"],
        cli: Some((1, &["on one node", "`with_own(true)`"])),
        top: Some((0, &["needs with_own"])),
    }
    no_confirm {
        log: &[MISTAKE, "`readings`", "call `confirm()`"],
        asked: "readings",
        why: &["call `confirm()`"],
        cli: Some((1, &["stuck consumer", "at stock", "call `confirm()`"])),
        top: Some((1, &["call `confirm()`"])),
    }
    no_confirm_in_a_queue {
        log: &["WARN", "probable mistake: the workers of a queue", "call `confirm()`"],
    }
    network_dropped {
        log: &["WARN", "its last `Network` was dropped"],
    }
    handler_dropped {
        log: &[WAITING, "`price` is called here", "no handler"],
        asked: "price",
        why: &["no handler"],
        cli: Some((1, &["it has no handler"])),
    }
    blocking_handler {
        log: &["WARN", "event loop", "move blocking or long work to other threads"],
    }
    application_errors {
        asked: "price",
        why: &["the last 3 calls have all returned an application error"],
        cli: Some((1, &["calls fail", "at till"])),
        top: Some((1, &["calls fail"])),
    }
    other_value_type {
        log: &[MISTAKE, "`stock`", "same types of a collection"],
        lines: 2,
        asked: "stock",
        why: &["accept writes separately"],
        cli: Some((1, &["type mismatch", "Open a collection with the same types"])),
        top: Some((1, &["type mismatch"])),
    }
    other_signature {
        log: &[MISTAKE, "`Ledger`", "same `signature()`"],
        lines: 2,
        asked: "secret of the ledger",
        why: &["different state machine"],
        cli: Some((1, &["type mismatch", "same `signature()`"])),
    }
    apply_panics {
        log: &["ERROR", "the state machine failed", "panicked"],
        asked: "secret of the ledger",
        why: &["panicked"],
        cli: Some((1, &["panicked"])),
    }
    jobs_exit_without_shutdown {
        asked: "stock",
        why: &["this node is in the group"],
        cli: Some((0, &["`stock` works"])),
        top: Some((0, &[])),
    }
    wrong_claim_of_consumer {
        log: &[MISTAKE, "`readings` is consumed here", "refused by the peer", "issuer"],
        asked: "readings",
        why: &["refused by the peer", "issuer"],
        cli: Some((1, &["no valid ticket", "issuer"])),
    }
    wrong_claim_of_producer {
        log: &[MISTAKE, "`readings` is consumed here", "refused by this node", "issuer"],
        asked: "readings",
        why: &["rejects this node's tags or ticket"],
        cli: Some((1, &["no valid ticket", "issuer"])),
    }
    ticket_of_another_node {
        log: &[MISTAKE, "`readings` is consumed here", "refused by the peer", "ticket"],
        asked: "readings",
        why: &["refused by the peer", "ticket"],
        cli: Some((1, &["no valid ticket"])),
    }
    ticket_file_missing {}
    diskless_majority_restarted {
        log: &["WARN", "mosaik recover", "the writes that only they had"],
        asked: "secret of the ledger",
        why: &["mosaik recover"],
        cli: Some((1, &["no quorum", "mosaik recover"])),
        recovers: true,
    }
    majority_of_a_cache_restarted {
        log: &["WARN", "mosaik recover", "lossy cache resumes by itself"],
        asked: "secret of the ledger",
        why: &["resumes by itself in about"],
        cli: Some((1, &["no quorum", "Wait: ", "resumes by itself in about"])),
    }
};

/// The number of rows that run at once.
const PARALLEL_ROWS: usize = 6;

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

#[test]
fn ins_05_each_mistake_is_explained() {
    let next = AtomicUsize::new(0);
    let run_rows = || {
        while let Some(row) = ROWS.get(next.fetch_add(1, Ordering::Relaxed)) {
            start(row.name).long_run().wait_for_line("the row has passed");
        }
    };
    thread::scope(|scope| {
        for _ in 0..PARALLEL_ROWS {
            scope.spawn(run_rows);
        }
    });
}

/// The entry point of the process of a row, or of a node that a row starts.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn role() {
    let Some((words, _input)) = child_role::role() else { return };
    tracing_subscriber::fmt().with_writer(|| Recorder).init();
    let host = Host::new();
    match words[0].as_str() {
        "job" => scenes::short_job(host, &words[1]).await,
        "member" => {
            let _member = scenes::member(&host, &words[1], words[2].parse().unwrap()).await;
            std::future::pending::<()>().await;
        }
        name => ROWS.iter().find(|row| row.name == name).expect("a row").check(&host).await,
    }
}

impl Row {
    async fn check(&self, host: &Host) {
        let scene = (self.make)(host).await;
        if !self.log.is_empty() {
            eventually(|| lines(self.log) >= self.lines).await;
        }
        if let Some(node) = &scene.asked {
            eventually_async(async || {
                let why = node.why(self.asked).await.to_string();
                if self.why.iter().all(|text| why.contains(text)) { Ok(()) } else { Err(why) }
            })
            .await;
        }
        // The CLI finds a group by the type of its state machine too.
        let why = format!("why {}", self.asked.replace("secret of the ledger", "Ledger"));
        for (command, expected) in [(why.as_str(), self.cli), ("top --once", self.top)] {
            if let Some((code, texts)) = expected {
                host.expect_output(command, code, texts).await;
            }
        }
        assert!(self.log.is_empty() || lines(self.log) == self.lines, "each node logs it once");
        assert!(self.log.contains(&MISTAKE) || lines(&[MISTAKE]) == 0, "there is no evidence");
        assert_eq!(lines(&[WAITING, "incompatible type change"]), 0);
        assert_eq!(lines(&["secret of the ledger"]), 0);
        if self.recovers {
            let log = String::from_utf8_lossy(&LOG.lock().expect("not poisoned")).into_owned();
            let command = log.split('`').rfind(|it| it.starts_with("mosaik recover "));
            let command = command.and_then(|it| it.strip_prefix("mosaik ")).expect("a command");
            host.expect_output(&format!("{command} --yes"), 0, &["recovered"]).await;
            eventually(|| lines(&["quorum restored"]) == 1).await;
        }
        println!("the row has passed");
    }
}

impl Scene {
    fn new(asked: &Network, kept: impl Any) -> Self {
        Self { asked: Some(asked.clone()), _kept: Box::new(kept) }
    }

    fn empty() -> Self {
        Self { asked: None, _kept: Box::new(()) }
    }
}

fn start(role: &str) -> Process {
    let command = Command::new(env::current_exe().expect("the test binary has a path"));
    Process::start(role, &mut child_role::configure(command, module_path!(), role))
}

/// Returns the number of logged lines that contain all of these words.
fn lines(words: &[&str]) -> usize {
    let log = LOG.lock().expect("not poisoned");
    let has_words = |line: &&str| words.iter().all(|word| line.contains(word));
    String::from_utf8_lossy(&log).lines().filter(has_words).count()
}

/// Records the log, and prints it for the report of a failure.
struct Recorder;

impl io::Write for Recorder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        eprint!("{}", String::from_utf8_lossy(bytes));
        LOG.lock().expect("not poisoned").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
