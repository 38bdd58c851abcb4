//! Remote administration: backups, their limit, and the removal of a member.

use std::{
    future::ready,
    io,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{
    FutureExt, TryStreamExt,
    future::{BoxFuture, try_join_all},
};
use mosaik::{
    Bytes, GroupId,
    backup::Progress,
    collections::Map,
    json::{Administration, Audience},
    proto::streams::Predicate,
    tickets::{Hs256, Jwt, JwtTicketBuilder, Revocation, Revocations},
};
use mosaik_operator::internal::{
    Console, Goal,
    remote::{BACKUPS, Error, IDLE, Remote},
};
use mosaik_sim::{
    Action, CheckError, Cluster, Fault, HostId, Role, Workload,
    level2::{Host, World},
};

use crate::{
    failover::paths,
    support::{Node, SECOND, run},
};

/// Several times what a call has in flight.
const VALUES: u32 = 30;
const VALUE_BYTES: usize = 64 * 1024;

/// The terminal of an administrator.
pub(crate) struct Terminal {
    node: Node,
    lines: Mutex<Vec<String>>,
    /// The user's answer to a plan.
    answer: Mutex<Option<BoxFuture<'static, Result<(), String>>>>,
}

impl Terminal {
    pub(crate) fn on(node: &Node) -> Self {
        Self { node: node.clone(), lines: Mutex::default(), answer: Mutex::default() }
    }

    pub(crate) fn remote(&self, server: &Node) -> Remote<'_> {
        let node = Some(server.host.peer_id());
        Remote {
            console: self,
            network: &self.node.network,
            node,
            members: Predicate::everybody(),
            group: None,
            timeout: 30 * SECOND,
        }
    }

    fn take_lines(&self) -> String {
        std::mem::take(&mut *self.lines.lock().unwrap()).join("\n")
    }
}

impl Console for Terminal {
    fn now(&self) -> Duration {
        self.node.now()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        self.node.host.sleep(duration).boxed()
    }

    fn entropy(&self) -> [u8; 32] {
        unreachable!("a remote command does not use the control channel")
    }

    fn out(&self, line: &str) {
        self.lines.lock().unwrap().push(line.into());
    }

    fn err(&self, line: &str) {
        self.out(line);
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        self.answer.lock().unwrap().take().unwrap_or_else(|| ready(Ok(())).boxed())
    }

    fn waiting(&self, _: &str) -> Box<dyn Send + '_> {
        Box::new(())
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        Box::new(drop)
    }
}

/// Starts `N` nodes, of which the first `servers` have a data directory.
pub(crate) fn start<const N: usize>(servers: usize) -> (Cluster, [Node; N]) {
    let mut cluster = Cluster::with_world(World::new(1));
    let nodes = std::array::from_fn(|number| {
        let host = cluster.add_node(Role::Client, move |builder| {
            let host = Host::current();
            let builder = builder.with_bootstrap(host.endpoint_of(HostId(0)));
            let builder = builder.with_secret_key(host.key()).with_founders(servers);
            if number < servers { builder.with_data_dir("/data") } else { builder }
        });
        cluster.world().volume(host);
        Node { network: cluster.start(host), host: cluster.world().host(host) }
    });
    (cluster, nodes)
}

fn fill(cluster: &mut Cluster, server: &Node) -> Map<u32, String> {
    let map = Map::new(&server.network, "stock");
    run(cluster, async {
        map.when().online().await;
        for key in 0..VALUES {
            map.insert(key, "x".repeat(VALUE_BYTES)).await.unwrap();
        }
    });
    map
}

#[test]
fn adm_06_backups_have_a_limit_and_a_lost_client_frees_its_place() {
    let (mut cluster, [server, stalled, other]) = start(1);
    let administrators = Audience::only([stalled.host.peer_id(), other.host.peer_id()]);
    let _served = Administration::serve(&server.network, administrators).unwrap();
    let _map = fill(&mut cluster, &server);
    for _ in 0..BACKUPS {
        let (terminal, server) = (Terminal::on(&stalled), server.clone());
        stalled.host.spawn(async move {
            let (mut remote, mut sink) = (terminal.remote(&server), io::sink());
            let mut backup = remote.backup_to_pipe(&mut sink, false).boxed();
            assert!(futures::poll!(&mut backup).is_pending());
            std::future::pending::<()>().await;
        });
    }
    cluster.run_for(5 * SECOND).unwrap();

    // The stalled backups are still running, so the node has not read them into memory.
    let terminal = Terminal::on(&other);
    let mut remote = terminal.remote(&server);
    let mut bytes = Vec::new();
    let begun = other.now();
    let error = run(&mut cluster, remote.backup_to_pipe(&mut bytes, false)).unwrap_err();
    assert!(error.to_string().contains("4 backups, which is its limit"), "{error}");
    assert!(bytes.is_empty() && other.now() - begun < SECOND);
    assert_eq!(run(&mut cluster, remote.groups(Some(Goal::Online))).unwrap().len(), 1);

    cluster.crash(stalled.host.id());
    cluster.run_for(30 * SECOND).unwrap();
    let manifest = run(&mut cluster, remote.backup_to_pipe(&mut bytes, false)).unwrap();
    assert_eq!(manifest.bytes, bytes.len() as u64);
    assert!(bytes.len() > VALUES as usize * VALUE_BYTES);
    assert!(terminal.take_lines().ends_with("to standard output."));
}

#[test]
fn adm_09_a_backup_that_is_not_read_frees_its_place() {
    let (mut cluster, [server, client]) = start(1);
    let _served =
        Administration::serve(&server.network, Audience::only(client.host.peer_id())).unwrap();
    let _map = fill(&mut cluster, &server);
    let terminal = Terminal::on(&client);
    let back_up = async || terminal.remote(&server).backup_to_pipe(&mut io::sink(), false).await;
    run(&mut cluster, async {
        let mut stalled = [(); BACKUPS].map(|()| Box::pin(back_up()));
        for backup in &mut stalled {
            assert!(futures::poll!(backup).is_pending());
        }
        client.host.sleep(IDLE - 5 * SECOND).await;
        assert!(back_up().await.unwrap_err().to_string().contains("its limit"));
        let [resumed, cancelled @ ..] = &mut stalled;
        resumed.await.unwrap();

        client.host.sleep(10 * SECOND).await;
        try_join_all([back_up(), back_up()]).await.unwrap();
        for backup in cancelled {
            let error = backup.await.unwrap_err();
            assert!(error.to_string().contains("was not read for 60s"), "{error}");
        }
    });
}

#[test]
fn adm_09_a_command_that_waits_silently_is_not_cancelled() {
    let (mut cluster, [server, client]) = start(1);
    let _served =
        Administration::serve(&server.network, Audience::only(client.host.peer_id())).unwrap();
    let _map = fill(&mut cluster, &server);
    let terminal = Terminal::on(&client);
    let timeout = 2 * IDLE;
    let mut remote = Remote { timeout, ..terminal.remote(&server) };
    let begun = client.now();
    // A single member is never redundant.
    let error = run(&mut cluster, remote.groups(Some(Goal::Redundant))).unwrap_err();
    assert!(client.now() - begun >= timeout - SECOND, "{error}");
}

#[test]
fn adm_02_a_backup_ends_with_its_ticket() {
    let (mut cluster, [server, client]) = start(1);
    let key = Hs256::new([7; 32]);
    let revocations = Revocations::new();
    let validator = Jwt::with_key(key.clone()).revocations(&revocations);
    let _served = Administration::serve(&server.network, Audience::with_ticket(validator)).unwrap();
    let issuer = JwtTicketBuilder::new(key).expires_in(3_600 * SECOND);
    let ticket = issuer.build_at(&client.host.peer_id(), client.host.now().wall);
    client.network.discovery().add_ticket(ticket).unwrap();
    let _map = fill(&mut cluster, &server);

    let terminal = Terminal::on(&client);
    let (mut remote, mut sink) = (terminal.remote(&server), io::sink());
    let error = run(&mut cluster, async {
        let mut backup = remote.backup_to_pipe(&mut sink, false).boxed();
        assert!(futures::poll!(&mut backup).is_pending());
        client.host.sleep(SECOND).await;
        revocations.revoke(Revocation::peer(&client.host.peer_id())).unwrap();
        client.host.sleep(2 * SECOND).await;
        backup.await.unwrap_err()
    });
    assert!(matches!(&error, Error::Refused(why) if why.contains("revoked")), "{error}");
}

#[test]
fn adm_03_other_requests_are_not_understood() {
    let (mut cluster, [server, client]) = start(1);
    let _served =
        Administration::serve(&server.network, Audience::only(client.host.peer_id())).unwrap();
    let caller = client.network.functions().caller::<Bytes, Bytes, ()>();
    let caller = caller.with_function_id("mosaik.admin").build();
    // CBOR of `{"command": COMMAND, "group": null, "timeout": {"secs": 1, "nanos": 0},
    // "may_decline": false}`
    let request = |command: &str| {
        let name = [&[0x60 + command.len() as u8], command.as_bytes()].concat();
        let rest = b"\x65group\xf6\x67timeout\xa2\x64secs\x01\x65nanos\x00\x6bmay_decline\xf4";
        Bytes::from([b"\xa4\x67command", &name[..], rest].concat())
    };
    for (request, expected) in [
        (request("Members"), "found no groups"),
        (request("Retire"), "does not understand"),
        (request("Recover"), "does not understand"),
        (Bytes::new(), "does not understand"),
    ] {
        let frames: Vec<_> = run(&mut cluster, caller.stream(request).try_collect()).unwrap();
        let response = String::from_utf8_lossy(&frames.concat()).into_owned();
        assert!(response.contains(expected), "{response}");
    }
}

#[test]
fn adm_07_a_backup_that_is_cut_off_leaves_the_earlier_file() {
    let (mut cluster, [server, client]) = start(1);
    let administrators = Audience::only(client.host.peer_id());
    let served = Administration::serve(&server.network, administrators).unwrap();
    let _map = fill(&mut cluster, &server);
    let volume = cluster.world().volume(client.host.id());
    let results = Arc::new(Mutex::new(Vec::new()));
    let (terminal, sent) = (Terminal::on(&client), Arc::clone(&results));
    client.host.spawn(async move {
        let file = Path::new("/backup/latest");
        let mut remote = terminal.remote(&server);
        let first = remote.backup(file, false).await;
        let mut second = remote.backup(file, false).boxed();
        assert!(futures::poll!(&mut second).is_pending());
        terminal.sleep(SECOND).await;
        drop(served);
        let second = second.await;
        let files = mosaik::proto::host::fs::read_dir("/backup").unwrap().count();
        sent.lock().unwrap().push((first, second, files));
    });
    cluster.wait_until(|| !results.lock().unwrap().is_empty());
    let (first, second, files) = results.lock().unwrap().remove(0);
    assert!(matches!(second, Err(Error::Lost(_))), "{second:?}");
    assert_eq!(volume.read("/backup/latest").unwrap().len() as u64, first.unwrap().bytes);
    assert_eq!(files, 1);
}

#[test]
fn adm_10_a_node_that_is_cut_off_is_the_last_choice() {
    for victim in 0..3 {
        let (mut cluster, [a, b, c, client]) = start(3);
        let (servers, hosts) = ([&a, &b, &c], [HostId(0), HostId(1), HostId(2)]);
        let serve = |node: &Node| {
            Administration::serve(&node.network, Audience::only(client.host.peer_id())).unwrap()
        };
        let served = servers.map(serve);
        let maps = servers.map(|node| Map::<u8, u8>::new(&node.network, "stock"));
        run(&mut cluster, async {
            maps[0].when().online().await;
            maps[0].insert(1, 1).await.unwrap();
        });
        cluster.run_for(2 * SECOND).unwrap();
        cluster.world().inject(Fault::Cut(paths(hosts[victim], &hosts)));
        cluster.run_for(15 * SECOND).unwrap();
        let terminal = Terminal::on(&client);
        let answering = async || {
            let mut remote = Remote { node: None, ..terminal.remote(&a) };
            remote.members().await.unwrap();
            remote.node.unwrap()
        };
        let victim_id = servers[victim].host.peer_id();
        for _ in 0..10 {
            assert_ne!(run(&mut cluster, answering()), victim_id);
        }
        let _only = served.into_iter().nth(victim);
        assert_eq!(run(&mut cluster, answering()), victim_id);
    }
}

#[test]
fn adm_05_a_member_is_removed_only_by_the_plan_that_was_confirmed() {
    let (mut cluster, [a, b, lost, client]) = start(3);
    let _served = Administration::serve(&a.network, Audience::only(client.host.peer_id())).unwrap();
    let open = |name| [&a, &b, &lost].map(|node| Map::<u8, u8>::new(&node.network, name));
    let terminal = Terminal::on(&client);
    let mut remote = terminal.remote(&a);
    let [[first, _b1, _c1], [second, _b2, _c2]] = [open("first"), open("second")];
    run(&mut cluster, async {
        for map in [&first, &second] {
            map.when().online().await;
            map.insert(1, 1).await.unwrap();
        }
        remote.groups(Some(Goal::Redundant)).await.unwrap();
    });
    let peer = lost.host.peer_id();
    cluster.crash(lost.host.id());

    *terminal.answer.lock().unwrap() = Some(ready(Err("cancelled".into())).boxed());
    let declined = run(&mut cluster, remote.remove_member(&peer.to_string())).unwrap_err();
    assert_eq!(declined.to_string(), "cancelled");
    assert!(terminal.take_lines().starts_with(&format!("This removes the voter {peer} from:")));

    // While the user reads the plan, another administrator removes the voter from one group.
    let (other, server) = (Terminal::on(&client), a.clone());
    let interfere = async move {
        let mut remote = Remote { group: Some("second".into()), ..other.remote(&server) };
        remote.remove_member(&peer.to_string()).await.map_err(|error| error.to_string())
    };
    *terminal.answer.lock().unwrap() = Some(interfere.boxed());
    let outdated = run(&mut cluster, remote.remove_member(&peer.to_string())).unwrap_err();
    assert!(outdated.to_string().contains("changed since the plan"), "{outdated}");
    let listing = run(&mut cluster, remote.members()).unwrap();
    assert_eq!(
        listing.groups.iter().map(|group| group.voters().count()).collect::<Vec<_>>(),
        [3, 2]
    );
    assert!(listing.addresses.contains_key(&peer), "{listing:?}");

    run(&mut cluster, remote.remove_member(&peer.to_string())).unwrap();
    assert!(terminal.take_lines().ends_with(": removed"));
    let groups = run(&mut cluster, remote.groups(None)).unwrap();
    assert!(groups.iter().all(|group| group.voters().count() == 2), "{groups:?}");
}

/// Every host adds keys to one map.
struct Orders;

impl Orders {
    fn open(node: &mosaik_sim::Node) -> Map<u64, ()> {
        Map::<u64, ()>::writer_with_config(node.network(), "orders", node.config())
    }
}

impl Workload for Orders {
    async fn run(&self, node: mosaik_sim::Node) {
        let orders = Self::open(&node);
        loop {
            node.next_operation(4 * SECOND).await;
            let write = node.begin_write();
            let result = orders.insert(write.id(), ()).await;
            write.finish(&result);
        }
    }

    async fn check(&self, node: mosaik_sim::Node) -> Result<(), CheckError> {
        let orders = Self::open(&node);
        let read = node.begin_read();
        orders.sync().await?;
        read.check_content(orders.keys());
        Ok(())
    }
}

#[test]
fn the_runbook_works_with_remote_commands() {
    let builder = Cluster::builder(1).with_clients(1).with_administrators().with_workload(Orders);
    let mut cluster = builder.start_nodes().unwrap();
    for action in [Action::Deploy, Action::Replace, Action::Backup] {
        // The operator decides for each action whether it is remote.
        while !cluster.report().pairs.contains(&(action, "--remote".into())) {
            cluster.apply(action).unwrap();
        }
    }
    cluster.apply(Action::Restore).unwrap();
    cluster.verify().unwrap();
    assert!(cluster.report().acknowledged > 0);
}

#[test]
fn adm_16_a_remote_wait_returns_the_corrupt_stores() {
    let (mut cluster, [server, client]) = start(1);
    let _served =
        Administration::serve(&server.network, Audience::only(client.host.peer_id())).unwrap();
    let map = fill(&mut cluster, &server);
    let volume = cluster.world().volume(server.host.id());
    let closed = GroupId::from("closed");
    let [original, copy] = [*map.group_id(), closed].map(|id| format!("/data/{id}"));
    for file in volume.files() {
        let Ok(name) = file.strip_prefix(&original) else { continue };
        let mut bytes = volume.read(&file).unwrap();
        if name.extension().is_some_and(|it| it == "wal") {
            bytes.fill(0xff);
        }
        volume.write(Path::new(&copy).join(name), bytes).unwrap();
    }

    let terminal = Terminal::on(&client);
    let mut remote = terminal.remote(&server);
    let groups = run(&mut cluster, remote.online_and_corrupt_groups()).unwrap();
    let blocked: Vec<_> = groups.iter().map(|group| (group.id, group.blocked.is_some())).collect();
    assert_eq!(blocked, [(*map.group_id(), false), (closed, true)]);
}
