//! The picture: the reports of all nodes put together, with the troubles that they show. Its fields are the JSON of
//! `mosaik top`.

mod diagnosis;
mod node;
mod scene;
mod subject;
mod trouble;

use serde::Serialize;

use self::scene::Scene;
pub(crate) use self::{
    node::Node,
    scene::Kind,
    subject::{Part, Subject},
    trouble::Trouble,
};
use crate::watch::Survey;

/// All watched networks at one moment.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Picture {
    pub(crate) networks: Vec<String>,
    pub(crate) troubles: Vec<Trouble>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) streams: Vec<Subject>,
    pub(crate) groups: Vec<Subject>,
    pub(crate) collections: Vec<Subject>,
    pub(crate) calls: Vec<Subject>,
}

impl Picture {
    pub(crate) fn of(surveys: &[Survey]) -> Self {
        let mut scenes: Vec<_> = surveys.iter().map(Scene::of).collect();
        scenes.sort_by(|a, b| a.network.cmp(&b.network));
        let mut picture = Self::default();
        for scene in &scenes {
            picture.networks.push(scene.network.clone());
            picture.nodes.extend(scene.nodes.values().map(|node| Node::of(scene, node)));
            picture.troubles.extend(diagnosis::of_nodes(scene, &scenes));
            for (key, ends) in &scene.topics {
                let mut subject = Subject::of(scene, key.kind, ends);
                let troubles = diagnosis::of_topic(scene, &scenes, key, &subject);
                subject.mark(troubles.iter().map(|trouble| trouble.cause).min());
                picture.troubles.extend(troubles);
                picture.subjects_mut(key.kind).push(subject);
            }
        }
        // Troubles come first, where a small window shows them.
        picture.troubles.sort_by(|a, b| (a.cause, &a.text).cmp(&(b.cause, &b.text)));
        picture.nodes.sort_unstable_by(|a, b| a.order().cmp(&b.order()));
        for kind in Kind::ALL {
            picture.subjects_mut(kind).sort_by(|a, b| a.order().cmp(&b.order()));
        }
        picture
    }

    pub(crate) fn subjects(&self, kind: Kind) -> &[Subject] {
        match kind {
            Kind::Stream => &self.streams,
            Kind::Group => &self.groups,
            Kind::Collection => &self.collections,
            Kind::Function => &self.calls,
        }
    }

    const fn subjects_mut(&mut self, kind: Kind) -> &mut Vec<Subject> {
        match kind {
            Kind::Stream => &mut self.streams,
            Kind::Group => &mut self.groups,
            Kind::Collection => &mut self.collections,
            Kind::Function => &mut self.calls,
        }
    }
}
