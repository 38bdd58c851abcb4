//! Watches the inputs of [`decide`], and can hide one of them from it.

use alloc::{collections::BTreeSet, vec::Vec};

use crate::groups::lifecycle::{Census, Decision, MemberState, ReplicaState, View, Waits, decide};

/// Sets one input to its default.
pub(super) type Mask = fn(&mut View);

/// The way in which all models call [`decide`].
#[derive(Default)]
pub(super) struct Probe {
    mask: Option<Mask>,
    is_recording: bool,
    first: Option<View>,
    /// The inputs that have had a second value.
    varied: BTreeSet<&'static str>,
}

impl Probe {
    pub(super) fn recording() -> Self {
        Self { is_recording: true, ..Self::default() }
    }

    pub(super) fn masking(mask: Mask) -> Self {
        Self { mask: Some(mask), ..Self::default() }
    }

    pub(super) fn decide(&mut self, mut view: View) -> Decision {
        if let Some(mask) = self.mask {
            mask(&mut view);
        }
        if self.is_recording {
            compare(self.first.get_or_insert_with(|| view.clone()), &view, |name, differs| {
                if differs {
                    self.varied.insert(name);
                }
            });
        }
        decide(&view)
    }

    pub(super) fn constant_inputs(&self) -> Vec<&'static str> {
        let first = self.first.as_ref().expect("a model has run");
        let mut names = BTreeSet::new();
        compare(first, first, |name, _| names.extend([name]));
        names.difference(&self.varied).copied().collect()
    }
}

/// Reports for each input whether it differs. A field that is missing here does not compile.
fn compare(a: &View, b: &View, mut report: impl FnMut(&'static str, bool)) {
    macro_rules! fields {
        ($a:expr, $b:expr, $name:ident: $($field:ident)*) => {{
            let $name { $($field),* } = $b;
            $(report(stringify!($name.$field), $a.$field != *$field);)*
        }};
    }
    fields!(a.replica, &b.replica, ReplicaState:
        last_write quorum accepts_loss is_expendable abandoned_by is_sole_voter has_stepped_down
        needs_new_id is_deleted_elsewhere has_stale_leader unused_restore replaced_by);
    fields!(a.waits, &b.waits, Waits:
        knows_cluster network seeds search stores zone members handshakes possible_voters
        fresh_search seed_confirmation unstated_founders);
    fields!(a.census, &b.census, Census:
        reachable unreachable awaited ready is_calling_roll lacks_founders);
    // Each peer is the `own` of another call.
    let View { own, peers: _, replica: _, waits: _, census: _, elapsed, is_forced } = b;
    fields!(a.own, own, MemberState:
        peer can_vote is_durable lineage holds leads follows established is_stopped is_reader_copy
        commands end parent inherited reluctance);
    report("elapsed", a.elapsed != *elapsed);
    report("is_forced", a.is_forced != *is_forced);
}
