//! What a peer record says about the data of its node, and of peers that are gone.

use super::{Abilities, Draft};

/// GRP-164: says in this node's record that it has stored commands.
pub fn set_has_commands(draft: &mut Draft<'_>) {
    let abilities = draft.0.functions.abilities();
    if abilities.has(Abilities::KNOWN_DATA) {
        draft.set_abilities(abilities.and(Abilities::HAS_COMMANDS));
    }
}
