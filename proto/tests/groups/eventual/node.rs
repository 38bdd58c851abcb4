//! Eventual collections inside whole nodes, as a custom event loop drives them.

use std::time::Duration;

use mosaik_proto::{
    Core as _, Outbox,
    eventual::{Config, Input, Report, Write, collection_id},
    groups::GroupKey,
    ids::GroupId,
    inspect::{Cause, Role, Topic},
    node::{Action, Event, Output},
    streams::Predicate,
    why::{Question, Reason, What, Why},
};
use mosaik_testkit::{net::Nodes, peers::clock};

use super::{cluster::config, insert, large};
use crate::SECOND;

struct World {
    nodes: Nodes,
    id: GroupId,
    /// The nodes whose replica has closed, and those that have stopped.
    closed: Vec<usize>,
    stopped: Vec<usize>,
}

impl World {
    /// Starts nodes that know each other through the first, and opens a replica on each.
    fn new(configs: Vec<Config>) -> Self {
        let (delay, id) = (Duration::from_millis(1), collection_id(&configs[0].key, &"map".into()));
        // All nodes have the same seed, which must not give them the same replica id.
        let nodes = Nodes::new(&["a", "b", "c"][..configs.len()], 1, delay, 2 * delay);
        let mut world = Self { nodes, id, closed: Vec::new(), stopped: Vec::new() };
        for (at, config) in configs.into_iter().enumerate() {
            let entry = world.nodes.edit(at, |draft| draft.add_group(id));
            world.feed(at, entry);
            world.input(at, Input::Open(Box::new(config)));
            if at > 0 {
                world.feed(at, world.nodes.dial(0));
            }
        }
        world.run(SECOND);
        world
    }

    fn input(&mut self, at: usize, input: Input) {
        self.feed(at, Event::Eventual { collection: self.id, input });
    }

    fn write(&mut self, at: usize, write: Write) {
        self.input(at, Input::Write(vec![write]));
    }

    fn feed(&mut self, at: usize, event: Event) {
        let mut out = Outbox::new();
        self.nodes.cores[at].handle(clock(self.nodes.now), event, &mut out);
        for output in out.drain() {
            match output {
                Output::Action(Action::Stopped) => self.stopped.push(at),
                Output::Action(action) => self.nodes.execute(at, &action),
                Output::Eventual { report: Report::Closed, .. } => self.closed.push(at),
                _ => {}
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.nodes.now + time;
        while let Some((at, event)) = self.nodes.next_event(end) {
            self.feed(at, event);
        }
    }

    fn len(&self, at: usize) -> usize {
        self.nodes.cores[at].eventual(&self.id).unwrap().content().len()
    }

    fn why(&self, at: usize) -> Why {
        let question =
            Question { name: "map".into(), groups: vec![self.id], ..Question::default() };
        self.nodes.cores[at].why(clock(self.nodes.now), &question)
    }

    fn topic(&self, at: usize) -> Topic {
        let mut topic = Topic::new(Role::Eventual, self.id, "Map");
        self.nodes.cores[at].inspect_topic(clock(self.nodes.now), &mut topic);
        topic
    }
}

#[test]
fn members_find_each_other_and_reconnect() {
    let mut world = World::new(vec![config(false); 3]);
    world.nodes.lose_links(2);
    (0..3).for_each(|at| world.write(at, large(at, 300_000)));
    world.run(SECOND);
    assert_eq!([0, 1, 2].map(|at| world.len(at)), [3; 3]);
    let (why, topic) = (world.why(1), world.topic(1));
    assert_eq!((why.topics.len(), why.topics[0].what), (1, What::Replicates(world.id)));
    assert!(why.reasons().eq([&Reason::Connected; 2]), "{why}");
    assert_eq!((topic.count, topic.backlog, topic.partners.len()), (3, 0, 2));
    assert_eq!(world.nodes.cores[1].members().count(), 2);
}

#[test]
fn evt_22_a_node_delivers_its_last_write_before_it_stops() {
    let mut world = World::new(vec![config(false); 2]);
    world.write(1, large("a", 1_000_000));
    let tombstone = world.nodes.entries[1].depart(clock(world.nodes.now).wall);
    world.feed(1, Event::Shutdown(tombstone));
    assert!(world.closed.is_empty() && world.stopped.is_empty());
    world.run(SECOND);
    assert_eq!((world.len(0), &world.closed, &world.stopped), (1, &vec![1], &vec![1]));
    assert_eq!(world.nodes.cores[0].members().count(), 0, "a member that left is not dialled");
}

#[test]
fn evt_31_both_ends_explain_a_refusal() {
    let mut strict = config(false);
    strict.require = Predicate::new(|_| false);
    let mut world = World::new(vec![strict, config(false)]);
    world.write(1, insert("a", "1"));
    world.run(SECOND);
    assert_eq!(world.len(0), 0);
    for (at, text) in [(0, "refused by this node"), (1, "refused by the peer")] {
        assert!(world.why(at).to_string().contains(text), "{}", world.why(at));
        assert_eq!(world.topic(at).obstacles[0].cause, Cause::Rule);
    }
}

#[test]
fn evt_30_a_group_with_the_same_key_and_types_has_another_id() {
    let (key, types) = (GroupKey::from_secret("key"), "map".into());
    assert_ne!(collection_id(&key, &types), key.group_of(&types));
}
