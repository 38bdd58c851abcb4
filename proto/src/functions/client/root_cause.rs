//! FUN-20: finds the refusal behind a call that timed out without a handler.

use crate::{
    authorization::Stage,
    functions::{context::Cx, handlers::Caller},
    support::refusals::{By, Refusal},
};

/// Returns the refusal that keeps a caller from its handlers, if there is one.
pub(super) fn refusal(caller: &Caller, cx: &mut Cx<'_>) -> Option<Refusal> {
    let (catalog, paths) = (cx.env.catalog, cx.env.paths);
    if caller.handlers.keys().any(|peer| *peer == catalog.local_id() || paths.get(peer).is_some()) {
        // The call waited for a busy handler.
        return None;
    }
    let of_link = caller.handlers.keys().find_map(|peer| Refusal::of_peer(paths, peer));
    of_link.or_else(|| Some(Refusal::of_network(paths)?.1)).or_else(|| {
        if !caller.handlers.is_empty() || caller.demands.validators.is_empty() {
            return None;
        }
        let serving = catalog.peers().filter(|entry| entry.serves(&caller.function));
        let codes =
            serving.filter_map(|entry| cx.check_handler(&caller.demands, entry, Stage::New).err());
        codes.map(|code| Refusal { by: By::Us, code }).find(|it| it.remedy().is_some())
    })
}
