//! The history of client requests to groups, for the linearizability check.

use std::collections::BTreeMap;

use mosaik_proto::{ids::GroupId, raft::Lineage, time::Instant};

use crate::linearize::{self, Bounds, Effort, Register, RegisterOp, RegisterRet};

/// Identifies a request in a [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asked(usize);

#[derive(Debug)]
struct Question {
    group: GroupId,
    key: u8,
    client: u64,
    op: RegisterOp,
    begun: u64,
    answer: Option<(u64, RegisterRet, Lineage)>,
}

/// The requests of all clients, with their responses.
#[derive(Debug, Default)]
pub struct History {
    questions: Vec<Option<Question>>,
    clients: u64,
}

/// The size of a history that passed the linearizability check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Judged {
    /// The number of requests that received a response.
    pub answered: usize,
    /// The number of commands whose outcome is unknown.
    pub unknown: usize,
}

impl History {
    /// Allocates a new client id.
    pub const fn client(&mut self) -> u64 {
        self.clients += 1;
        self.clients
    }

    /// Records that a client sent a request.
    pub fn asked(
        &mut self,
        (group, key): (GroupId, u8),
        client: u64,
        op: RegisterOp,
        at: Instant,
    ) -> Asked {
        let question = Question { group, key, client, op, begun: at.as_nanos(), answer: None };
        self.questions.push(Some(question));
        Asked(self.questions.len() - 1)
    }

    /// Records the response to a request, and the lineage that served it.
    pub fn answered(&mut self, id: Asked, at: Instant, answer: RegisterRet, of: Lineage) {
        if let Some(question) = &mut self.questions[id.0] {
            question.answer = Some((at.as_nanos(), answer, of));
        }
    }

    /// Removes a request that is known to have had no effect.
    pub fn refused(&mut self, id: Asked) {
        self.questions[id.0] = None;
    }

    /// Checks that the responses from one lineage are linearizable. A request without a response
    /// may have taken effect at any later time.
    ///
    /// # Errors
    /// Fails with a counterexample if they are not, or if the search exceeds its limits.
    pub fn judge(&self, group: GroupId, lineage: Lineage) -> Result<Judged, String> {
        let mut keys: BTreeMap<u8, linearize::History<Register>> = BTreeMap::new();
        for question in self.questions.iter().flatten().filter(|one| one.group == group) {
            let ended = question.answer.as_ref();
            if ended.is_some_and(|(_, _, of)| *of != lineage) {
                continue;
            }
            let history = keys.entry(question.key).or_default();
            let id = history.begun(question.client, question.op, question.begun);
            if let Some((at, answer, _)) = ended {
                history.ended(id, *answer, *at);
            }
        }
        let effort = linearize::check_each(&Register, &keys, &Bounds::default());
        let Effort { answered, unknown, .. } = effort.map_err(|complaint| complaint.to_string())?;
        Ok(Judged { answered, unknown })
    }
}
