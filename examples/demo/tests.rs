//! Runs the demonstration, and checks its verdict on prepared data.

mod verdict;

use std::{collections::BTreeSet, fs, process::Command};

use mosaik_testkit::{CommandOutput, TempDir};
use orderbook::book::{Book, Order, Side};

use self::verdict::{Replica, Verdict};

/// The demonstration, with all of its files in `dir`.
fn demo(dir: &TempDir) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_demo"));
    for variable in ["TMPDIR", "TMP", "HOME", "XDG_RUNTIME_DIR"] {
        command.env(variable, dir.path());
    }
    command
}

#[track_caller]
fn assert_empty(dir: &TempDir) {
    let files = Vec::from_iter(fs::read_dir(dir.path()).expect("a directory"));
    assert!(files.is_empty(), "left behind: {files:?}");
}

#[test]
fn the_demonstration_loses_nothing_whatever_the_variables_of_its_user() {
    let dir = TempDir::new();
    let mut command = demo(&dir);
    // A node would fail to start with any of these.
    command.env("MOSAIK_SECRET_FILE", dir.path().join("missing"));
    command.env("MOSAIK_BOOTSTRAP", ":").env("MOSAIK_LISTEN", "not an address");
    let output = CommandOutput::of(&mut command).success();
    for step in ["SIGKILL to the leader", "writes paused for", "has caught up"] {
        assert!(output.contains(step), "{output}");
    }
    assert!(output.ends_with(" orders acknowledged, 0 lost, 0 repeated"), "{output}");
    assert_empty(&dir);
}

/// These tests find the nodes in `/proc`.
#[cfg(target_os = "linux")]
mod ending_early {
    use std::{
        io::{BufRead as _, BufReader},
        os::unix::process::CommandExt as _,
        process::Stdio,
    };

    use mosaik_testkit::{ChildGuard, Process, blocking::eventually};

    use super::*;

    /// The ids of the running nodes whose directory is `name` in a demonstration in `dir`.
    fn nodes(dir: &TempDir, name: &str) -> Vec<String> {
        let prefix = format!("MOSAIK_DATA_DIR={}/", dir.path().display());
        let is_node = |pid: &String| {
            let variables = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            let variables = String::from_utf8_lossy(&variables);
            variables
                .split('\0')
                .any(|it| it.strip_prefix(&prefix).is_some_and(|it| it.contains(name)))
        };
        let entries = fs::read_dir("/proc").expect("procfs").flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).filter(is_node).collect()
    }

    fn running(dir: &TempDir) -> Process {
        let process = Process::start("demo", demo(dir).process_group(0));
        process.wait_for_line("is elected");
        assert!(!nodes(dir, "").is_empty());
        process
    }

    #[test]
    fn a_signal_leaves_no_process_and_no_file() {
        for signal in ["INT", "TERM", "HUP"] {
            let dir = TempDir::new();
            let process = running(&dir);
            // A terminal signals the whole process group.
            let group = format!("-{}", process.pid());
            CommandOutput::of(Command::new("kill").args(["-s", signal, "--", &group])).success();
            let output = process.finish();
            assert_eq!((output.code, output.err.trim()), (1, "error: interrupted"));
            assert_eq!(nodes(&dir, ""), [""; 0]);
            assert_empty(&dir);
        }
    }

    #[test]
    fn a_closed_output_leaves_no_process_and_no_file() {
        let dir = TempDir::new();
        let mut child = ChildGuard::spawn(demo(&dir).stdout(Stdio::piped())).unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        assert!(output.lines().any(|line| line.unwrap().contains("started three matchers")));
        assert_eq!(child.exited().code(), Some(1));
        assert_eq!(nodes(&dir, ""), [""; 0]);
        assert_empty(&dir);
    }

    #[test]
    fn the_nodes_end_with_a_killed_parent() {
        let dir = TempDir::new();
        running(&dir).kill();
        eventually(|| nodes(&dir, "").is_empty().then_some(()).ok_or("a node is still running"));
    }

    #[test]
    fn a_crashed_node_is_reported_with_the_logs() {
        let dir = TempDir::new();
        let process = running(&dir);
        CommandOutput::of(Command::new("kill").args(nodes(&dir, "/subscriber/"))).success();
        process.finish().fails(1, &["subscriber ended unexpectedly", "the log of matcher-1"]);
        assert_eq!(nodes(&dir, ""), [""; 0]);
        assert_empty(&dir);
    }
}

/// Three buy orders and two sell orders, which make two trades.
fn orders() -> Vec<Order> {
    let order =
        |side, number| Order { trader: format!("{side:?}"), number, side, quantity: 1, price: 1 };
    let buys = (1..=3).map(|number| order(Side::Buy, number));
    buys.chain((1..=2).map(|number| order(Side::Sell, number))).collect()
}

/// A replica that has the ids of `placed`, and whose book has got `applied`.
fn replica(placed: &[Order], applied: &[Order]) -> Replica {
    let mut book = Book::default();
    for order in applied {
        book.place(order.clone());
    }
    let ids: BTreeSet<_> = placed.iter().map(|it| (it.trader.clone(), it.number)).collect();
    Replica::new(&ids, &book)
}

/// Judges two correct replicas and this one, with a subscriber that got the trades at these indexes.
fn judge(last: Replica, received: &[usize]) -> Verdict {
    let correct = replica(&orders(), &orders());
    let received = Vec::from_iter(received.iter().map(|at| correct.fills[*at].clone()));
    Verdict::new(&orders(), &[correct.clone(), correct, last], &received)
}

#[track_caller]
fn assert_fails(verdict: &Verdict, text: &str) {
    assert!(!verdict.passes());
    assert_eq!(verdict.to_string(), format!("5 orders acknowledged, {text}"));
}

#[test]
fn complete_data_passes() {
    let verdict = judge(replica(&orders(), &orders()), &[0, 1]);
    assert!(verdict.passes());
    assert_eq!(verdict.to_string(), "5 orders acknowledged, 0 lost, 0 repeated");
}

#[test]
fn an_order_that_one_replica_lacks_is_lost() {
    let (all, rest) = (orders(), &orders()[1..]);
    for placed in [rest, &all] {
        let verdict = judge(replica(placed, rest), &[0, 1]);
        assert_fails(&verdict, "1 lost, 0 repeated, and the nodes disagree");
    }
}

#[test]
fn an_order_that_all_replicas_lack_is_lost() {
    let replica = replica(&orders()[1..], &orders()[1..]);
    let verdict = Verdict::new(&orders(), &vec![replica.clone(); 3], &replica.fills);
    assert_fails(&verdict, "1 lost, 0 repeated");
}

#[test]
fn an_order_that_takes_effect_twice_is_repeated() {
    // The second copy of the first order rests in the book, and that of the last one trades.
    for at in [0, 4] {
        let replica = replica(&orders(), &[&orders(), &orders()[at..=at]].concat());
        let verdict = Verdict::new(&orders(), &vec![replica.clone(); 3], &replica.fills);
        assert_fails(&verdict, "0 lost, 1 repeated");
    }
}

#[test]
fn a_repeated_order_does_not_hide_a_lost_one() {
    let rest = &orders()[1..];
    let replica = replica(rest, &[&rest[..1], rest].concat());
    let verdict = Verdict::new(&orders(), &vec![replica.clone(); 3], &replica.fills);
    assert_fails(&verdict, "1 lost, 1 repeated");
}

#[test]
fn the_subscriber_must_get_each_trade_once() {
    let correct = replica(&orders(), &orders());
    assert_fails(&judge(correct.clone(), &[1]), "1 lost, 0 repeated");
    assert_fails(&judge(correct, &[0, 0, 1]), "0 lost, 1 repeated");
}

#[test]
fn a_trade_that_no_replica_has_fails() {
    let replica = replica(&orders(), &orders());
    let mut received = replica.fills.clone();
    received[0].price += 1;
    let verdict = Verdict::new(&orders(), &[replica], &received);
    assert_fails(&verdict, "0 lost, 0 repeated, and the nodes disagree");
}

#[test]
fn a_run_without_orders_or_replicas_fails() {
    assert!(!Verdict::new(&[], &[replica(&[], &[])], &[]).passes());
    assert!(!Verdict::new(&orders(), &[], &[]).passes());
}
