//! Members in processes of their own, with data directories.

use std::{env, process::Command};

use mosaik::{collections::Map, *};
use mosaik_testkit::{
    Process, TempDir,
    child_role::{self, answer, say},
    eventually_async,
};

/// The entry point of the child processes. For each number on its input, a member inserts that
/// number, and prints all keys of the map. It starts once the group can lose a member.
#[test]
fn role() -> anyhow::Result<()> {
    let Some((words, told)) = child_role::role() else { return Ok(()) };
    let runtime = tokio::runtime::Runtime::new()?;
    let builder = Network::builder(words[0].as_str()).with_data_dir(&words[1]);
    let node = runtime.block_on(builder.build())?;
    let config = CollectionConfig::default().with_founders(3);
    let map = Map::<u64, ()>::new_with_config(&node, "numbers", config);
    // A write whose leader dies has an unknown outcome, and this one is safe to repeat.
    let insert = |number| {
        runtime.block_on(eventually_async(async || map.insert(number, ()).await.is_ok()));
    };
    // A group has only one voter until its first write.
    insert(0);
    runtime.block_on(map.admin().redundant());
    say("redundant", ());
    for line in told {
        let number = line.parse()?;
        insert(number);
        say(&format!("after {number}"), Vec::from_iter(map.keys()));
    }
    Ok(())
}

fn insert(member: &mut Process, number: u64) -> Vec<u64> {
    member.say(&number.to_string());
    answer(member, &format!("after {number}"))
}

#[test]
fn a_map_survives_the_kill_of_each_member_and_of_all() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let dir = TempDir::new();
    let program = env::current_exe()?;
    let start = |index: usize| {
        let role = format!("{id} {index}");
        let mut command = child_role::configure(Command::new(&program), module_path!(), &role);
        Process::start(&role, command.current_dir(dir.path()))
    };
    let mut members = [0, 1, 2].map(start);
    for (index, number) in [(0, 1), (1, 2), (2, 3)] {
        for member in &members {
            answer::<()>(member, "redundant");
        }
        members[index].kill();
        assert_eq!(insert(&mut members[(index + 1) % 3], number), Vec::from_iter(0..=number));
        members[index] = start(index);
    }

    members.iter_mut().for_each(Process::kill);
    let mut members = [0, 1, 2].map(start);
    assert_eq!(insert(&mut members[0], 4), [0, 1, 2, 3, 4]);
    Ok(())
}
