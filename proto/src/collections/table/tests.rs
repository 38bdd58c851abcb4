use alloc::collections::BTreeMap;

use proptest::{collection::vec, option, prelude::*};

use super::*;

fn word() -> impl Strategy<Value = Blob> {
    vec(0_u8..3, 0..3).prop_map(Blob::from)
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        (word(), option::of(word())).prop_map(|(key, value)| Condition::Is(key, value)),
        word().prop_map(Condition::Present),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (word(), word()).prop_map(|(key, value)| Step::Set(key, value)),
        (word(), word()).prop_map(|(key, value)| Step::Update(key, value)),
        (word(), word()).prop_map(|(key, value)| Step::Lend(key, value, Lease::For(1))),
        word().prop_map(Step::Renew),
        word().prop_map(Step::Remove),
    ]
}

/// A reference model built on `BTreeMap`. A lease is represented by its command index.
#[derive(Clone, Default)]
struct Model(BTreeMap<Blob, (Blob, Option<u64>)>);

impl Model {
    fn apply(&mut self, command: Command, at: u64) -> Exchanged {
        let map = &mut self.0;
        match command {
            Command::Insert(pairs) => {
                map.extend(pairs.into_iter().map(|(key, value)| (key, (value, None))));
            }
            Command::Remove(keys) => map.retain(|key, _| !keys.contains(key)),
            Command::Clear => map.clear(),
            Command::Transact { when, then, or_else } => {
                let holds = when.iter().all(|condition| match condition {
                    Condition::Is(key, value) => map.get(key).map(|it| &it.0) == value.as_ref(),
                    Condition::Present(key) => map.contains_key(key),
                    _ => {
                        unreachable!("not generated")
                    }
                });
                for step in if holds { then } else { or_else } {
                    match step {
                        Step::Set(key, value) => drop(map.insert(key, (value, None))),
                        Step::Update(key, value) => {
                            map.entry(key).and_modify(|it| it.0 = value);
                        }
                        Step::Lend(key, value, _) => drop(map.insert(key, (value, Some(at)))),
                        Step::Renew(key) => {
                            if let Some((_, Some(since))) = map.get_mut(&key) {
                                *since = at;
                            }
                        }
                        Step::Remove(key) => drop(map.remove(&key)),
                    }
                }
                return if holds { Exchanged::Yes } else { Exchanged::No };
            }
            Command::End(keys) => {
                let over = |key: &Blob, since| keys.contains(&(key.clone(), Index(since)));
                map.retain(|key, (_, leased)| !leased.is_some_and(|since| over(key, since)));
            }
            Command::EnableVersions => unreachable!("not generated"),
        }
        Exchanged::Yes
    }
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        8 => vec((word(), word()), 0..4).prop_map(Command::Insert),
        4 => vec(word(), 0..3).prop_map(Command::Remove),
        1 => Just(Command::Clear),
        6 => (condition(), vec(step(), 0..3), vec(step(), 0..3)).prop_map(
            |(when, then, or_else)| Command::Transact { when: Vec::from([when]), then, or_else }
        ),
        2 => vec((word(), (0..30_u64).prop_map(Index)), 0..3).prop_map(Command::End),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The table behaves like the reference model, and replaying its reported changes yields the
    /// same map.
    #[test]
    fn a_table_is_a_sorted_map(commands in vec(command(), 0..30)) {
        let (mut table, mut told) = (Table::default(), BTreeMap::new());
        let mut model = Model::default();
        for (at, command) in (1..).zip(commands) {
            let (copy, before) = (table.clone(), model.clone());
            let expected = model.apply(command.clone(), at);
            let exchanged = table.apply(command, Index(at), |change| {
                assert_eq!(told.get(&change.at), change.before.as_ref());
                assert_ne!(change.before, change.after);
                match change.after {
                    Some(value) => told.insert(change.at, value),
                    None => told.remove(&change.at),
                };
            });
            let same = |table: &Table, model: &Model| {
                table.iter().eq(model.0.iter().map(|(key, (value, _))| (key, value)))
                    && model.0.iter().all(|(key, (_, since))| {
                        table.leased(key).map(|leased| leased.since.0) == *since
                    })
                    && table.len() == model.0.len()
            };
            prop_assert_eq!(exchanged, expected);
            prop_assert!(same(&table, &model));
            prop_assert!(table.iter().eq(&told));
            prop_assert!(same(&copy, &before), "a copy stays as it was");
        }
        let mut bytes = Vec::new();
        table.encoder().write(&mut bytes);
        prop_assert_eq!(Table::decode(&mut Decoder::of(&bytes)), Ok(table));
    }
}

#[test]
fn malformed_snapshots_are_rejected() {
    let pairs = |keys: &[u8]| {
        let mut bytes = Vec::new();
        keys.iter().for_each(|key| {
            let entry = (Blob::from(&[*key][..]), Blob::new(), None::<Leased>);
            wire::encode_into(&entry, &mut bytes);
        });
        bytes
    };
    assert!(Table::decode(&mut Decoder::of(&pairs(&[1, 2]))).is_ok());
    assert_eq!(Table::decode(&mut Decoder::of(&pairs(&[2, 1]))), Err(RestoreError::Order));
    assert_eq!(Table::decode(&mut Decoder::of(&pairs(&[1, 1]))), Err(RestoreError::Order));
    assert!(matches!(
        Table::decode(&mut Decoder::of(&pairs(&[1])[1..])),
        Err(RestoreError::Decode(_))
    ));
}

/// The commands in the logs of tables without versions.
#[derive(Serialize, Deserialize)]
enum PlainCommand {
    Insert(Vec<(Blob, Blob)>),
    Remove(Vec<Blob>),
    Clear,
    Transact { when: Vec<PlainCondition>, then: Vec<Step>, or_else: Vec<Step> },
    End(Vec<(Blob, Index)>),
}

#[derive(Serialize, Deserialize)]
enum PlainCondition {
    Is(Blob, Option<Blob>),
    Present(Blob),
}

fn plain_condition(condition: Condition) -> PlainCondition {
    match condition {
        Condition::Is(key, value) => PlainCondition::Is(key, value),
        Condition::Present(key) => PlainCondition::Present(key),
        _ => unreachable!("not generated"),
    }
}

fn set(key: &str, value: &str) -> Command {
    Command::Insert(Vec::from([(key.into(), value.into())]))
}

fn snapshot(table: &Table) -> Vec<u8> {
    let mut bytes = Vec::new();
    table.encoder().write(&mut bytes);
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// COL-10: a replica that goes through a snapshot after every command stays equal to one that does not.
    #[test]
    fn col_10_versions_survive_snapshots(commands in vec(command(), 0..20), enable in 0..20_u64) {
        let (mut direct, mut restored) = (Table::default(), Table::default());
        for (at, command) in (1..).zip(commands) {
            let command = if at == enable { Command::EnableVersions } else { command };
            direct.apply(command.clone(), Index(at), drop);
            restored.apply(command, Index(at), drop);
            restored = Table::decode(&mut Decoder::of(&snapshot(&restored))).expect("a snapshot");
            prop_assert_eq!(&restored, &direct);
            prop_assert_eq!(restored.digest(), direct.digest());
        }
    }

    /// COL-12: the commands that do not concern versions keep their encoding.
    #[test]
    fn col_12_plain_commands_keep_their_encoding(command in command()) {
        let plain = match command.clone() {
            Command::Insert(pairs) => PlainCommand::Insert(pairs),
            Command::Remove(keys) => PlainCommand::Remove(keys),
            Command::Clear => PlainCommand::Clear,
            Command::Transact { when, then, or_else } => {
                let when = when.into_iter().map(plain_condition).collect();
                PlainCommand::Transact { when, then, or_else }
            }
            Command::End(keys) => PlainCommand::End(keys),
            Command::EnableVersions => unreachable!("not generated"),
        };
        prop_assert_eq!(wire::encode(&command), wire::encode(&plain));
    }
}

#[test]
fn col_10_a_version_is_the_index_of_the_last_write() {
    let mut table = Table::default();
    let step = |step| Command::of(Vec::new(), Vec::from([step]));
    let commands = [
        (set("a", "x"), None),
        (Command::EnableVersions, Some(2)),
        (set("b", "x"), Some(2)),
        (set("a", "x"), Some(4)),
        (Command::EnableVersions, Some(4)),
        (step(Step::Lend("a".into(), "y".into(), Lease::For(1))), Some(6)),
        (step(Step::Renew("a".into())), Some(6)),
        (step(Step::Update("a".into(), "y".into())), Some(8)),
        (Command::Clear, None),
        (set("a", "x"), Some(10)),
        (step(Step::Remove("a".into())), None),
    ];
    for (at, (command, expected)) in (1..).zip(commands) {
        table.apply(command, Index(at), drop);
        assert_eq!(table.version(b"a"), expected.map(Index), "after command {at}");
        let holds = |version| table.holds(&Condition::Version("a".into(), Index(version)));
        assert!((0..12).all(|version| holds(version) == (Some(version) == expected)));
    }
}

#[test]
fn col_12_versioned_data_is_not_read_as_plain_data() {
    let mut table = Table::default();
    table.apply(Command::EnableVersions, Index(1), drop);
    assert!(wire::decode_first::<Blob>(&snapshot(&table)).is_err());
    assert!(wire::decode::<PlainCommand>(&wire::encode(&Command::EnableVersions)).is_err());
    assert!(wire::decode::<PlainCondition>(&wire::encode(&Condition::HasVersions)).is_err());
}

#[test]
fn writing_an_equal_value_keeps_one_copy() {
    let (mut table, mut indexed) = (Table::default(), None);
    for at in [Index(1), Index(2)] {
        let pair = (Blob::from("key"), Blob::from(&[7; 100][..]));
        table.apply(Command::Insert(Vec::from([pair])), at, |change| indexed = change.after);
    }
    assert!(core::ptr::eq(&table.get(b"key").unwrap()[..], &indexed.unwrap()[..]));
}

/// Inserts a key if it was absent in `seen` at the index `seen_at`. Keys are equal without their slashes.
fn claim(table: &mut Table, key: &str, (seen, seen_at): (&Table, u64), at: u64) -> Exchanged {
    let hash = KeyHash::new(key.trim_end_matches('/').parse().unwrap(), key.as_bytes());
    let lookup = Lookup { key: hash, at: Index(seen_at), digest: seen.digest() };
    let when = Vec::from([Condition::Absent(key.into(), lookup), Condition::Adds([hash].into())]);
    table.apply(Command::of(when, [Step::Set(key.into(), Blob::new())].into()), Index(at), drop)
}

#[test]
fn col_58_a_lookup_holds_until_an_equal_key_may_have_been_added() {
    let (mut table, empty) = (Table::default(), Table::default());
    assert_eq!(claim(&mut table, "1", (&empty, 0), 1), Exchanged::Yes);
    assert_eq!(claim(&mut table, "1/", (&empty, 0), 2), Exchanged::Undecided);
    assert_eq!(claim(&mut table, "1", (&empty, 0), 3), Exchanged::No);
    assert_eq!(claim(&mut table, "2", (&empty, 0), 4), Exchanged::Yes);
    table.apply(set("3/", ""), Index(5), drop);
    assert_eq!(claim(&mut table, "3", (&empty, 4), 6), Exchanged::Undecided, "an unlisted key");
    assert_eq!(claim(&mut table, "4", (&empty, 9), 7), Exchanged::Undecided, "another history");
    table.apply(Command::Clear, Index(8), drop);
    let mut bytes = Vec::new();
    table.encoder().write(&mut bytes);
    let mut restored = Table::decode(&mut Decoder::of(&bytes)).unwrap();
    assert!(restored.is_guarded() && restored.digest() == table.digest());
    assert_eq!(claim(&mut restored, "3", (&empty, 4), 9), Exchanged::Undecided);
    assert_eq!(claim(&mut restored, "3", (&empty, 8), 10), Exchanged::Yes);
}

#[test]
fn col_58_a_lookup_outlasts_a_generation_of_keys_but_not_two() {
    let (mut table, empty) = (Table::default(), Table::default());
    let claims = (1..=20_000).map(|at| claim(&mut table, &alloc::format!("{at}"), (&empty, 0), at));
    assert_eq!(claims.take_while(|it| *it == Exchanged::Yes).count(), 2 * 8_192);
}
