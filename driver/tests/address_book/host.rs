//! Tests of the host address book, with real files and processes.

use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::Command,
    sync::mpsc::channel,
};
#[cfg(unix)]
use std::{
    fs::Permissions,
    io::Write,
    net::SocketAddr,
    os::unix::fs::{MetadataExt, PermissionsExt},
    thread,
};

use mosaik_driver::internal::book::{Books, HostBook, ProcessBook, Publication, Record};
use mosaik_proto::{NetworkId, PeerId};
use mosaik_testkit::{Process, TempDir, blocking::eventually, timeout};

use super::{AddressBook as _, addrs, listener, net, peer, record, report_of, subscribe};

const CHILD: &str = "MOSAIK_TEST_BOOK_CHILD";

/// A temporary directory for one test. The book's subdirectory is not created in advance.
struct Dir(TempDir);

impl Dir {
    fn new() -> Self {
        Self(TempDir::new_in(env!("CARGO_TARGET_TMPDIR")))
    }

    fn book(&self) -> PathBuf {
        self.0.join("book")
    }

    fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(self.book()).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().into_string().unwrap()).collect()
    }

    /// Creates a locked file, as a live publisher would.
    #[cfg(unix)]
    fn plant(&self, name: &str, text: &[u8]) -> File {
        let mut file = File::create(self.book().join(name)).unwrap();
        file.write_all(text).unwrap();
        file.lock().unwrap();
        file
    }
}

/// Starts another process, which keeps a record published until it is killed.
fn start_publisher(dir: &Path, n: u8) -> Process {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", "host::child_process", "--nocapture"]);
    let process = Process::start("publisher", command.env(CHILD, format!("{n}:{}", dir.display())));
    process.wait_for_line("published");
    process
}

/// The main function of [`start_publisher`], not a test. It publishes a listed and an unlisted
/// record, and leaves a temporary file behind.
#[test]
fn child_process() {
    let Ok(order) = env::var(CHILD) else { return };
    let (n, dir) = order.split_once(':').unwrap();
    let n: u8 = n.parse().unwrap();
    let book = HostBook::at(dir);
    let _listed = book.publish(record(n, [1000 + u16::from(n)], Some(net())));
    let _unlisted = book.publish(record(n + 1, [1001 + u16::from(n)], None));
    book.flush();
    let unfinished =
        File::create(Path::new(dir).join(format!("{}-{n:016x}.new", peer(n)))).unwrap();
    unfinished.lock().unwrap();
    println!("published");
    // Wait until the parent kills this process or exits.
    drop(io::stdin().lines().next());
}

#[test]
fn a_node_of_another_process_is_reported() {
    let dir = Dir::new();
    let book = HostBook::at(dir.book());
    let (_look, reports) = subscribe(&book);
    let _other = start_publisher(&dir.book(), 1);
    assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(1, 1001)));
    // A later subscription finds it too.
    let (_look, reports) = subscribe(&book);
    assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(1, 1001)));
    assert_eq!(book.resolve(&peer(1)), addrs([1001]));
    assert_eq!(book.resolve(&peer(2)), addrs([1002]), "unlisted");
    book.flush();
    assert!(reports.try_recv().is_err(), "unlisted nodes and duplicates are not reported");
}

#[test]
fn records_of_a_killed_process_are_deleted_and_not_reported() {
    let dir = Dir::new();
    let mut other = start_publisher(&dir.book(), 1);
    assert_eq!(dir.files().len(), 3);
    let book = HostBook::at(dir.book());
    assert_eq!(book.resolve(&peer(1)), addrs([1001]));
    other.kill();
    assert_eq!(dir.files().len(), 3);
    assert_eq!(book.resolve(&peer(1)), addrs([]), "a dead record is ignored before it is deleted");

    let mut restarted = start_publisher(&dir.book(), 5);
    let (look, reports) = subscribe(&book);
    assert_eq!(
        reports.recv_timeout(timeout()),
        Ok(report_of(5, 1005)),
        "no other peer is reported"
    );
    assert_eq!(dir.files().len(), 3, "only the live process's file remains");
    drop(look);
    restarted.kill();
}

#[test]
fn one_key_has_a_separate_record_per_network_on_a_host() {
    let dir = Dir::new();
    let book = HostBook::at(dir.book());
    super::one_key_has_a_separate_record_per_network(&book, || book.flush());
}

/// A member that bootstraps a group only when it is alone must know when all books have been
/// scanned.
#[test]
fn a_subscription_signals_the_end_of_its_initial_scan() {
    // Use a random network, because other tests also publish in the process book.
    let (dir, network) = (Dir::new(), NetworkId::random());
    let other = HostBook::at(dir.book());
    let _listed = other.publish(record(1, [1], Some(network)));
    other.flush();
    let book = HostBook::at(dir.book());
    let (found, reports) = listener();
    let (through, looked) = channel();
    let looked_through = move || through.send(()).unwrap();
    let _look = book.subscribe(network, peer(9), found, Box::new(looked_through));
    looked.recv_timeout(timeout()).unwrap();
    assert_eq!(
        reports.try_recv(),
        Ok(report_of(1, 1)),
        "existing peers are reported before the scan ends"
    );
    assert!(looked.recv_timeout(timeout()).is_err(), "the callback runs once and is dropped");
}

#[tokio::test]
async fn disc_55_a_group_bootstraps_although_the_secrets_changed_during_the_first_scan() {
    let (dir, id) = (Dir::new(), NetworkId::random());
    let node = mosaik::Network::builder(id).with_addresses(([127, 0, 0, 1], 0));
    let node = node.with_books(Books::with_host_dir(dir.book())).build().await.unwrap();
    // All host books share one thread, so this callback delays the node's scan.
    let ((stall, stalled), (resume, resumed)) = (channel(), channel::<()>());
    let stall = Box::new(move || _ = stall.send(()).map(|()| resumed.recv()));
    let _stall = HostBook::at(dir.book()).subscribe(net(), peer(9), listener().0, stall);
    stalled.recv_timeout(timeout()).unwrap();

    let (found, listed) = listener();
    let _listing = ProcessBook::standard().look(id, peer(9), found);
    let map = mosaik::collections::Map::<u8, u8>::new(&node, "map");
    mosaik_testkit::eventually(|| listed.try_recv().is_ok()).await;
    node.admission().set_secrets(["h4Kq0v9ZpX2mWc7tRb1LsE8d"]).unwrap();
    // The event loop responds after it has handled the new secret.
    node.why("map").await;
    drop(resume);
    mosaik_testkit::soon(map.insert(1, 1)).await.unwrap();
}

#[test]
fn two_books_of_one_process_do_not_clash() {
    let dir = Dir::new();
    let (a, b) = (HostBook::at(dir.book()), HostBook::at(dir.book()));
    let (_look, reports) = subscribe(&b);
    let one = a.publish(record(1, [1], Some(net())));
    let two = b.publish(record(1, [2], Some(net())));
    a.flush();
    b.flush();
    assert_eq!(dir.files().len(), 2);
    assert_eq!(a.resolve(&peer(1)), addrs([1, 2]));
    assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(1, 1)), "a book skips its own files");

    one.update(record(1, [3], Some(net())));
    assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(1, 3)));
    drop(one);
    a.flush();
    assert_eq!(b.resolve(&peer(1)), addrs([2]));
    drop(two);
    b.flush();
    assert!(dir.files().is_empty());
}

#[test]
fn a_withdrawn_node_is_reported_again_when_it_is_back() {
    let dir = Dir::new();
    let (a, b) = (HostBook::at(dir.book()), HostBook::at(dir.book()));
    let (_look, reports) = subscribe(&b);
    for _ in 0..2 {
        let node = a.publish(record(1, [1], Some(net())));
        assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(1, 1)));
        drop(node);
        a.flush();
        // A second subscription forces a scan, and its report shows that the scan has finished.
        let marker = a.publish(record(2, [2], Some(NetworkId::from("marker"))));
        a.flush();
        let (found, marked) = listener();
        let _marking = b.look(NetworkId::from("marker"), peer(9), found);
        assert_eq!(marked.recv_timeout(timeout()), Ok(report_of(2, 2)));
        assert_eq!(reports.recv_timeout(timeout()), Ok(vec![peer(1).into()]), "it has left");
        drop(marker);
        a.flush();
    }
}

/// A reader never sees a missing or partial record during an update. On Windows, it may see two versions.
#[cfg(unix)]
#[test]
fn updates_are_atomic() {
    let dir = Dir::new();
    let (writer, reader) = (HostBook::at(dir.book()), HostBook::at(dir.book()));
    let many = |n: u16| Record {
        peer: peer(1),
        addrs: (1..=20).map(|i| SocketAddr::from(([127, 0, 0, 1], 100 * n + i))).collect(),
        network: Some(net()),
    };
    let node = writer.publish(many(0));
    writer.flush();
    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for n in 1..=300 {
                node.update(many(n));
                writer.flush();
            }
        });
        while !writing.is_finished() {
            let seen: Vec<_> = reader.resolve(&peer(1)).iter().map(SocketAddr::port).collect();
            assert_eq!(seen.len(), 20);
            assert_eq!(seen[19] - seen[0], 19, "one version: {seen:?}");
        }
    });
    assert_eq!(reader.resolve(&peer(1)), many(300).addrs);
    assert_eq!(dir.files().len(), 1);
    let file = dir.book().join(&dir.files()[0]);
    assert_eq!(fs::metadata(file).unwrap().mode() & 0o777, 0o600);
    assert_eq!(fs::metadata(dir.book()).unwrap().mode() & 0o777, 0o700);
}

#[test]
fn another_network_namespace_has_another_loopback() {
    let dir = Dir::new();
    let here = HostBook::in_namespace(dir.book(), "net:[1]");
    let there = HostBook::in_namespace(dir.book(), "net:[2]");
    let too = HostBook::in_namespace(dir.book(), "net:[1]");
    let _a = there.publish(record(1, [1], Some(net())));
    let _b = too.publish(record(2, [2], Some(net())));
    there.flush();
    too.flush();
    let (_look, reports) = subscribe(&here);
    assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(2, 2)));
    assert_eq!(here.resolve(&peer(1)), addrs([]));
    assert_eq!(dir.files().len(), 2, "the publisher is still alive");
    // Resolving by id still returns the non-loopback addresses, which may be reachable.
    let roaming = ([10, 9, 8, 7], 3).into();
    let mut record = record(3, [3], None);
    record.addrs.insert(roaming);
    let _c = there.publish(record);
    there.flush();
    assert_eq!(here.resolve(&peer(3)), [roaming].into());
    assert_eq!(there.resolve(&peer(3)).len(), 2);
}

#[cfg(unix)]
#[test]
fn foreign_and_malformed_files_are_skipped() {
    let dir = Dir::new();
    let book = HostBook::at(dir.book());
    let writer = HostBook::at(dir.book());
    let _node = writer.publish(record(2, [2], Some(net())));
    writer.flush();
    let name = |n: u8, i: u64| format!("{}-{i:016x}", peer(n));
    let good = format!("mosaik 1\npeer {}\nnetwork {}\n", peer(1), net());
    let netns = fs::read_link("/proc/self/ns/net").ok();
    let netns = netns.map_or_else(String::new, |id| format!("netns {}\n", id.display()));
    let good = good + &netns + "addr 127.0.0.1:77\n";
    let huge = good.clone() + &"addr 127.0.0.1:78\n".repeat(300);
    let _held = [
        dir.plant(&name(1, 1), b""),
        dir.plant(&name(1, 2), &[0xff; 100]),
        dir.plant(&name(1, 3), huge.as_bytes()),
        dir.plant(&name(1, 4), good.replace("mosaik 1", "mosaik 2").as_bytes()),
        dir.plant(&name(3, 5), good.as_bytes()),
        dir.plant(&(name(1, 6) + ".new"), good.as_bytes()),
        dir.plant("README", good.as_bytes()),
    ];
    // The book must not delete files that it did not create.
    fs::write(dir.book().join("notes.txt"), good.as_bytes()).unwrap();
    fs::create_dir(dir.book().join(name(1, 7))).unwrap();
    std::os::unix::fs::symlink("/etc/passwd", dir.book().join(name(1, 8))).unwrap();
    let pipe = Command::new("mkfifo").arg(dir.book().join(name(1, 9))).status();
    let before = dir.files().len();

    let (_look, reports) = subscribe(&book);
    assert_eq!(reports.recv_timeout(timeout()), Ok(report_of(2, 2)), "pipe: {pipe:?}");
    assert_eq!(book.resolve(&peer(1)), addrs([]));
    assert_eq!(dir.files().len(), before);

    let _good = dir.plant(&name(1, 10), good.as_bytes());
    assert_eq!(
        reports.recv_timeout(timeout()),
        Ok(report_of(1, 77)),
        "the test's own record is valid"
    );
    assert_eq!(book.resolve(&peer(1)), addrs([77]));
}

#[cfg(unix)]
#[test]
fn an_unsafe_directory_is_rejected() {
    let dir = Dir::new();
    let path = dir.book();
    let book = HostBook::at(&path);
    let empty = || fs::read_dir(&path).unwrap().next().is_none();
    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o770)).unwrap();
    let _node = book.publish(record(1, [1], Some(net())));
    book.flush();
    assert!(empty());

    if std::os::unix::fs::chown(&path, Some(12345), None).is_ok() {
        fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();
        book.flush();
        assert!(empty());
    }
    fs::remove_dir(&path).unwrap();
    fs::create_dir(dir.0.join("elsewhere")).unwrap();
    std::os::unix::fs::symlink("elsewhere", &path).unwrap();
    book.flush();
    assert!(empty());

    fs::remove_file(&path).unwrap();
    fs::write(&path, "a file").unwrap();
    book.flush();
    assert_eq!(book.resolve(&peer(1)), addrs([]));

    fs::remove_file(&path).unwrap();
    book.flush();
    assert_eq!(HostBook::at(&path).resolve(&peer(1)), addrs([1]), "mended");
}

#[test]
fn deleted_records_are_rewritten() {
    let dir = Dir::new();
    let book = HostBook::at(dir.book());
    let _node = book.publish(record(1, [1], None));
    book.flush();
    let reader = HostBook::at(dir.book());
    assert_eq!(reader.resolve(&peer(1)), addrs([1]));
    fs::remove_dir_all(dir.book()).unwrap();
    assert_eq!(reader.resolve(&peer(1)), addrs([]));
    eventually(|| reader.resolve(&peer(1)) == addrs([1]));
}

#[test]
fn hundreds_of_nodes_publish_without_waiting() {
    let dir = Dir::new();
    let book = HostBook::at(dir.book());
    let id = |i: u16| PeerId::from_bytes(std::array::from_fn(|b| i.to_le_bytes()[b % 2]));
    // The number of write calls of this thread, where the system reports it.
    let writes = || {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        counters.lines().find(|line| line.starts_with("syscw")).map(str::to_owned)
    };
    let before = writes();
    let nodes: Vec<Publication> = (0..400)
        .map(|i| book.publish(Record { peer: id(i), addrs: addrs([i + 1]), network: None }))
        .collect();
    assert_eq!(writes(), before, "another thread writes the files");
    book.flush();
    assert_eq!(dir.files().len(), 400);

    // Another process would see the same; half of the records are listed now.
    let reader = HostBook::at(dir.book());
    let (_look, reports) = subscribe(&reader);
    for (i, node) in (0..).zip(&nodes).step_by(2) {
        node.update(Record { peer: id(i), addrs: addrs([i + 1]), network: Some(net()) });
    }
    let mut seen = BTreeMap::new();
    eventually(|| {
        let news = reports.try_iter().flatten();
        seen.extend(news.map(|news| (news.id, news.addrs)));
        seen.len() == 200
    });
    assert_eq!(reader.resolve(&id(1)), addrs([2]));
    drop(nodes);
    book.flush();
    assert!(dir.files().is_empty());
}
