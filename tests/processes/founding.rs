//! What a process with default settings waits for before it starts a group (GRP-180, GRP-182).

use std::{io, time::Duration};

use mosaik::{
    Network,
    collections::{Error, Map},
    groups::{Blocked, Rejection, with_deadline},
};
use mosaik_testkit::{Process, RuntimeDir, blocking::eventually, unique};

use crate::support::child_role;

const SECRETS: [&str; 2] = ["h4Kq0v9ZpX2mWc7tRb1LsE8d", "Zr8Tn2Lw5QxV0cKb7MfY3sHd"];

/// A node whose argument is its secret, if it has one, or `reader`. It repeats each input line once that is done.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
        let _entered = runtime.enter();
        let builder = Network::builder(words[0]).with_addresses(([127, 0, 0, 1], 0));
        let is_reader = words.last() == Some(&"reader");
        let secrets = &words[1..words.len() - usize::from(is_reader)];
        let builder = secrets.iter().fold(builder, |it, secret| it.with_secret(*secret));
        let node = runtime.block_on(async { builder.build().await }).expect("a node");
        if is_reader {
            let copy = Map::<u8, u8>::reader(&node, "map");
            for line in told {
                let key = line.strip_prefix("see ").and_then(|it| it.parse().ok()).expect("a key");
                eventually(|| copy.try_contains_key(&key) == Ok(true));
                println!("done {line}");
            }
            return;
        }
        let map = Map::<u8, u8>::new(&node, "map");
        let awaits_members =
            || matches!(map.admin().status().blocked, Some(Blocked::AwaitingMembers(_)));
        for line in told {
            match line.split_once(' ').map(|(word, number)| (word, number.parse::<u8>())) {
                Some(("put", Ok(key))) => runtime.block_on(async {
                    map.when().online().await;
                    map.insert(key, key).await.expect("committed");
                }),
                Some(("hurry", Ok(key))) => {
                    // Far shorter than the wait for a member that is only silent.
                    let write = with_deadline(Duration::from_secs(20), || map.insert(key, key));
                    runtime.block_on(write).expect("committed");
                }
                Some(("hold", Ok(count))) => eventually(|| map.len() == usize::from(count)),
                _ => {
                    // Longer than the search and the bootstrap delay.
                    let write = with_deadline(Duration::from_secs(8), || map.insert(9, 9));
                    let error = runtime.block_on(write).expect_err("it waits");
                    assert!(error.to_string().contains("suspended process"), "{error}");
                    assert!(awaits_members());
                }
            }
            println!("done {line}");
        }
    });
}

fn start(dir: &RuntimeDir, words: &str) -> Process {
    dir.start("node", &mut child_role::command(module_path!(), None, words))
}

/// Gives an order, and waits until it is done.
fn order(process: &mut Process, line: &str) {
    process.say(line);
    process.wait_for_line(&format!("done {line}"));
}

/// Starts a process that has written to the map, and is suspended.
fn suspended(dir: &RuntimeDir, words: &str) -> Process {
    let mut first = start(dir, words);
    order(&mut first, "put 1");
    first.signal("STOP");
    first
}

#[test]
fn grp_182_a_suspended_process_is_awaited_until_it_answers() {
    let dir = RuntimeDir::new();
    let mut first = suspended(&dir, "shop");
    let mut second = start(&dir, "shop");
    order(&mut second, "wait");
    first.signal("CONT");
    order(&mut second, "put 2");
    order(&mut first, "hold 2");
    order(&mut second, "hold 2");
}

#[test]
fn grp_182_a_suspended_process_is_awaited_until_it_ends() {
    let dir = RuntimeDir::new();
    let words = format!("shop {}", SECRETS[0]);
    let mut first = suspended(&dir, &words);
    let mut second = start(&dir, &words);
    order(&mut second, "wait");
    first.kill();
    order(&mut second, "put 2");
}

#[test]
fn grp_183_a_program_that_is_killed_runs_again_without_a_wait_beside_a_reader() {
    let dir = RuntimeDir::new();
    let mut reader = start(&dir, "shop reader");
    for run in 1..=4 {
        let mut program = start(&dir, "shop");
        order(&mut program, &format!("hurry {run}"));
        if run % 2 == 0 {
            order(&mut reader, &format!("see {run}"));
        }
        program.kill();
    }
}

#[test]
fn disc_83_a_process_with_another_secret_or_network_is_not_awaited() {
    let dir = RuntimeDir::new();
    let others = ["shop".to_owned(), format!("shop {}", SECRETS[0]), format!("lab {}", SECRETS[1])];
    let mut others = others.map(|words| start(&dir, &words));
    for other in &mut others {
        order(other, "put 1");
        other.signal("STOP");
    }
    order(&mut start(&dir, &format!("shop {}", SECRETS[1])), "put 2");
}

#[tokio::test]
async fn grp_180_a_node_that_may_meet_other_hosts_joins_groups_but_starts_none_without_founders() {
    let name = unique("shop");
    let builder = || Network::builder(name.as_str()).with_secret(SECRETS[0]);
    let node = builder().build().await.expect("a node");
    let map = Map::<u8, u8>::new(&node, "map");
    for _ in 0..2 {
        let error = map.insert(1, 1).await.expect_err("no founders");
        assert!(matches!(error, Error::Refused(_, Rejection::UnstatedFounders)), "{error}");
        assert!(error.to_string().contains("MOSAIK_FOUNDERS"), "{error}");
    }

    let founder = builder().with_founders(1).build().await.expect("a node");
    let original = Map::<u8, u8>::new(&founder, "map");
    original.insert(2, 2).await.expect("committed");
    map.when().online().await;
    map.insert(1, 1).await.expect("it has joined");
    assert_eq!(map.len(), 2);
}
