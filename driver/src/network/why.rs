//! `network.why("name")`: the reasons why a stream, a function or a group has its peers, or none.

use mosaik_proto::{
    groups::GroupKey,
    why::{Question, What, Why},
};

use super::Network;

impl Network {
    /// Explains why a stream, a function or a group of this name has its peers, or none: nobody there, another
    /// type, refused by whom and for what, out of reach. Print the answer, or look at its
    /// [topics](Why::topics). For a group or collection, the answer includes why it is blocked.
    ///
    /// The name is that given to `with_stream_id` or `with_function_id`, that of the datum type (`SensorReading`), the secret from
    /// which a group's key was made, or an id. The answer comes from what the node knows: no peer is
    /// asked. Cancel safe. Once the node has ended, the answer is empty.
    pub async fn why(&self, name: impl AsRef<str>) -> Why {
        let name = name.as_ref();
        let key = GroupKey::from_secret(name);
        let shared = &self.shared;
        let groups = self.groups.registry.named(&key, name);
        let question = Question { name: name.to_owned(), groups, key: key.trace() };
        let mut why =
            shared.ask(move |node, now| node.why(now, &question)).await.unwrap_or_else(|| {
                let mut nothing = Why::default();
                name.clone_into(&mut nothing.name);
                nothing
            });
        for topic in &mut why.topics {
            if let What::Joined(group) = &topic.what {
                topic.problem = self.groups.registry.problem(group);
            }
        }
        why
    }
}
