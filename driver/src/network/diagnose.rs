//! `network.why("name")`: diagnoses why a stream, function or group is or is not connected to
//! peers.

use std::collections::BTreeSet;

use mosaik_proto::{
    groups::GroupKey,
    ids::UniqueId,
    node::NodeCore,
    reach::Way,
    time::Now,
    why::{Question, What, Why},
};

use super::Network;

impl Network {
    /// Explains why the stream, function or group with this name is or is not connected to each
    /// peer: for example no peer has it, the types differ, one side refused the other, or the peer
    /// is unreachable. For a group or collection, it also explains why writes are blocked. If no
    /// peer has a stream or function of this name, it suggests a similar one. Print the result, or
    /// read its [topics](Why::topics).
    ///
    /// `name` is the name given to `with_stream_id` or `with_function_id`, the name of the item
    /// type (`SensorReading`), the name of a corridor or of one of its streams, the secret that a
    /// group's key was derived from, or an id.
    ///
    /// The result uses only local knowledge, so this does not wait for any peer. It is empty once
    /// the node has shut down. Cancel safe.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network) {
    /// println!("{}", network.why("SensorReading").await);
    /// # }
    /// ```
    pub async fn why(&self, name: impl AsRef<str>) -> Why {
        let name = name.as_ref();
        let key = GroupKey::from_secret(name);
        let shared = &self.shared;
        let mut groups = self.groups().registry.named(&key, name);
        groups.extend(self.eventual().named(&key, name));
        let question = Question { name: name.to_owned(), groups, key: key.trace() };
        let mut in_zones = shared.zones(|zones| zones.ids_of(&name.into()));
        in_zones.extend(self.streams().registry.with_alias(name));
        let mut why = shared
            .query(move |node, now| diagnose(node, now, &question, &in_zones))
            .await
            .unwrap_or_else(|| {
                let mut nothing = Why::default();
                name.clone_into(&mut nothing.name);
                nothing
            });
        why.over_tcp = self.reporter.reach.status.read(|status| {
            status.links.iter().filter(|(_, way)| **way == Way::Tcp).map(|it| *it.0).collect()
        });
        for topic in &mut why.topics {
            if let What::Joined(group) = &topic.what {
                let lines =
                    self.groups().registry.problem(group).into_iter().chain(topic.problem.take());
                topic.problem = lines.reduce(|problem, recovery| format!("{problem}\n{recovery}"));
            } else if let What::Replicates(collection) = &topic.what {
                let problem = self.eventual().fault(collection).or_else(|| topic.problem.take());
                let lines = problem.into_iter().chain(self.eventual().warning(collection));
                topic.problem = lines.reduce(|problem, warning| format!("{problem}\n{warning}"));
            } else if let What::Consumes(id) | What::Serves(id) = &topic.what {
                let mut handles = self.streams().registry.topics();
                handles.extend(self.functions().registry.topics());
                let problem =
                    handles.into_iter().filter(|it| it.id == *id).find_map(|it| it.problem);
                topic.problem = problem.map(|(_, text)| text).or_else(|| topic.problem.take());
            }
        }
        why
    }
}

/// Answers a question, including the streams and functions whose ids derive from a zone.
fn diagnose(node: &NodeCore, now: Now, question: &Question, in_zones: &BTreeSet<UniqueId>) -> Why {
    let mut why = node.why(now, question);
    for id in in_zones {
        let topics =
            node.why(now, &Question { name: id.to_string(), ..Question::default() }).topics;
        why.topics.extend(topics.into_iter().filter(|topic| topic.what != What::Nothing));
    }
    if why.topics.len() > 1 {
        why.topics.retain(|topic| topic.what != What::Nothing);
    }
    why
}
