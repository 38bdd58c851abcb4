//! [`Origin`], which joins the group of a collection or a store.

use std::sync::Arc;

use mosaik_driver::{
    Network,
    groups::{Group, GroupBuilder, GroupKey, Groups, StateMachine},
};
use mosaik_proto::{PeerId, collections::Session, ids::StoreId};

use crate::{
    CollectionConfig,
    content::{Content, SessionNumber},
    delete::delete_for_cli,
    store_machine::StoreMachine,
    types::Types,
};

/// How a standalone collection or a store was opened. Handles keep it to open their name again. It
/// does not keep the node running.
pub(crate) struct Origin {
    groups: Groups,
    /// The id of the local node.
    pub(crate) peer: PeerId,
    id: StoreId,
    pub(crate) config: CollectionConfig,
    pub(crate) writes: bool,
}

impl Origin {
    pub(crate) fn new(
        network: &Network,
        id: StoreId,
        config: CollectionConfig,
        writes: bool,
    ) -> Arc<Self> {
        let groups = network.groups().clone();
        Arc::new(Self { groups, peer: network.local().id(), id, config, writes })
    }

    /// Returns the types of a collection, with the former names that the configuration lists.
    pub(crate) fn types<C: Content>(&self) -> Types {
        C::types().renamed(&self.config.renames)
    }

    /// Draws a random session number, which identifies the owner of ephemeral entries.
    pub(crate) fn session(&self) -> SessionNumber {
        let mut session = SessionNumber::default();
        session.copy_from_slice(&self.groups.draw().as_bytes()[..8]);
        Session::number_from(session)
    }

    pub(crate) fn join<M: StateMachine>(&self, machine: M) -> Group<M> {
        self.builder().with_state_machine(machine).join()
    }

    fn builder(&self) -> GroupBuilder<'_> {
        let config = self.config.clone();
        let builder = self.groups.with_key(GroupKey::from_secret(self.id));
        let builder = config.checks.into_iter().fold(builder, GroupBuilder::require_check);
        let builder = config.validators.into_iter().fold(builder, GroupBuilder::require_ticket);
        let builder = config.zone.iter().fold(builder, GroupBuilder::in_zone);
        let builder = config.founders.into_iter().fold(builder, GroupBuilder::with_founders);
        let builder = config.name.into_iter().fold(builder, GroupBuilder::with_name);
        let builder = if config.is_cache { builder.lossy_cache() } else { builder };
        if config.non_voting { builder.non_voting() } else { builder }
    }

    pub(crate) fn join_store(&self) -> Group<StoreMachine> {
        let group = self.join(StoreMachine::new(self.writes, self.session()));
        group.read(|machine| _ = machine.handles().when.set(group.when().clone()));
        group.read(|machine| _ = machine.handles().config.get_or_init(|| self.config.clone()));
        if self.writes {
            group.member().announce_session(group.read(StoreMachine::session));
        }
        group.on_delete_collection(delete_for_cli);
        group.register_collections();
        group
    }
}
