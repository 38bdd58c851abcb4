//! [`Access`], which decides and audits what each peer does through one `Api`.
//!
//! The functions of a name admit only its audience and the holders of a right on it, so the core ends
//! open calls. What depends on the operation or its arguments is checked when a request is parsed.

mod refusals;

use std::sync::Arc;

use mosaik_driver::{Datum, Network, functions::handler::Builder, internal::control::responder};
use mosaik_proto::{
    discovery::PeerEntry,
    tickets::TicketValidator,
    time::{Now, UnixMillis},
};

use self::refusals::Refusals;
use crate::{
    audience::Audience,
    audit::{Audit, AuditEntry, Caller},
    error::{ErrorKind, Result},
    memory::Spawn,
    operations::{Kind, Verb},
    rights::claims::{Grant, NameValidator},
    wire::{self, Description, Function, KIND, REVOKE},
};

/// The access policy: the peers that are allowed each kind of request.
#[derive(Clone, Default)]
pub(crate) struct Policy {
    pub(crate) readers: Audience,
    pub(crate) writers: Audience,
    pub(crate) creators: Audience,
    pub(crate) gateways: Audience,
    /// Accepts the tickets whose claims grant names. Without it, the audiences have all names.
    pub(crate) rights: Option<Arc<dyn TicketValidator>>,
}

pub(crate) struct Access {
    pub(crate) policy: Policy,
    /// The clock by which the core checks tickets too.
    clock: Box<dyn Fn() -> Now + Send + Sync>,
    audit: Audit,
    refusals: Arc<Refusals>,
}

/// The sender of a request.
pub(crate) struct Identity<'a> {
    pub(crate) peer: &'a PeerEntry,
    subject: Option<String>,
    /// `None` if the `Api` has no rights per name.
    grant: Option<Grant>,
}

impl Policy {
    /// Returns false if every peer may do everything.
    pub(crate) fn can_refuse(&self, has_store: bool) -> bool {
        self.rights.is_some()
            || !self.readers.is_anybody()
            || !self.writers.is_anybody()
            || has_store && !self.creators.is_anybody()
    }

    pub(crate) const fn lets_anybody_write(&self) -> bool {
        self.rights.is_none() && (self.writers.is_anybody() || self.creators.is_anybody())
    }

    /// Returns the audience of an operation, and what it is called.
    const fn audience(&self, kind: Kind, writes: bool) -> (&Audience, &'static str) {
        match kind {
            _ if !writes => (&self.readers, "readers"),
            Kind::Names => (&self.creators, "creators"),
            _ => (&self.writers, "writers"),
        }
    }
}

impl Access {
    pub(crate) fn new(policy: Policy, network: &Network, spawn: &Spawn) -> Self {
        let local = network.local();
        Self {
            policy,
            clock: Box::new(responder(network).clock()),
            audit: Audit::with_spawn(local.clone(), Arc::clone(spawn)),
            refusals: Arc::new(Refusals::new(local.clone(), Arc::clone(spawn))),
        }
    }

    /// Checks the tickets of a request's sender.
    pub(crate) fn identify<'a>(&self, peer: &'a PeerEntry) -> Identity<'a> {
        let grant = self.grant(peer);
        let audiences = [&self.policy.writers, &self.policy.readers];
        let mut validators = audiences.into_iter().filter_map(Audience::validator);
        let subject = match &grant {
            Some(grant) => grant.subject.clone(),
            None => validators.find_map(|it| Grant::of(peer, it, self.now()).subject),
        };
        Identity { peer, subject, grant }
    }

    pub(crate) fn lists_gateway(&self, peer: &PeerEntry) -> bool {
        self.policy.gateways.includes_at(peer, self.now())
    }

    /// Admits to a function of a name only the peers that may use it, and observes the others.
    pub(crate) fn restrict<'a, Req: Datum, Res: Datum, E: Datum>(
        self: &Arc<Self>,
        mut handler: Builder<'a, Req, Res, E>,
        name: &str,
        kind: Kind,
        function: Function,
    ) -> Builder<'a, Req, Res, E> {
        let writes = function != Function::Read;
        let (audience, _) = self.policy.audience(kind, writes);
        if audience.is_anybody() && self.policy.rights.is_none() {
            return handler;
        }
        let access = Arc::clone(self);
        let observed = name.to_owned();
        // This predicate comes first, because one that fails ends the check.
        handler = audience.restrict(handler.require(move |peer| {
            access.observe(peer, &observed, kind, function);
            true
        }));
        match self.policy.rights.clone() {
            Some(validator) => {
                handler.require_ticket(NameValidator { validator, name: name.into(), writes })
            }
            None => handler,
        }
    }

    /// Begins the audit entry of a request that a function has admitted.
    pub(crate) fn begin(
        &self,
        caller: &Identity<'_>,
        name: &str,
        function: Function,
        request: &wire::Request,
    ) -> AuditEntry {
        let caller = caller.for_audit();
        // A reader must not be able to fill the log with attempts at destructive operations.
        let is_served = |verb: &Verb| verb.writes() == (function == Function::Write);
        if let Some(verb) = request.verb().filter(is_served) {
            return self.audit.begin(caller, name, verb, &request.arguments);
        }
        // The operation of a wait is empty, and any other text may be anything.
        let known = [KIND, REVOKE].into_iter().find(|known| *known == request.operation);
        let other = if request.operation.is_empty() { "wait" } else { "unknown" };
        self.audit.begin_other(caller, known.unwrap_or(other), name)
    }

    /// JSON-58: audits a request whose client reports that it was refused, if this node does refuse it.
    /// Returns the right that is missing, if that is the cause.
    pub(crate) fn on_report(
        &self,
        peer: &PeerEntry,
        name: &str,
        kind: Kind,
        request: &wire::Request,
    ) -> Option<String> {
        let verb = request.verb();
        let admits = |writes| self.admits(peer, name, kind, writes);
        if verb.map_or_else(|| admits(false) || admits(true), |verb| admits(verb.writes())) {
            return None;
        }
        self.refusals.forget(peer, name, None);
        let caller = self.identify(peer);
        let writes = verb.is_some_and(Verb::writes);
        let missing = verb.and_then(|verb| caller.check(name, verb, &request.arguments).err());
        let (audience, _) = self.policy.audience(kind, writes);
        let missing = missing.filter(|_| audience.includes_at(peer, self.now()));
        let missing = missing.map(|error| error.message().to_owned());
        let reason = missing.clone().unwrap_or_else(|| self.why_refused(peer, kind, writes));
        let function = if writes { Function::Write } else { Function::Read };
        self.begin(&caller, name, function, request).refuse(&reason);
        missing
    }

    /// Returns the names and operations that a peer may use (JSON-01).
    pub(crate) fn narrow(&self, peer: &PeerEntry, mut names: Vec<Description>) -> Vec<Description> {
        let Policy { readers, writers, creators, .. } = &self.policy;
        let [reads, writes, creates] =
            [readers, writers, creators].map(|it| it.includes_at(peer, self.now()));
        names.retain_mut(|Description { kind, operations, .. }| {
            let writes = if *kind == Kind::Names { creates } else { writes };
            let is_permitted = |verb: Verb| if verb.writes() { writes } else { reads };
            operations.retain(|operation| operation.parse().is_ok_and(is_permitted));
            !operations.is_empty()
        });
        let caller = self.identify(peer);
        self.audit.begin_other(caller.for_audit(), "ls", "").finish(&Ok(()));
        match caller.grant {
            Some(grant) => grant.rights.narrow(names),
            None => names,
        }
    }

    /// Returns true if the peer passes the requirements that [`restrict`](Self::restrict) sets.
    fn admits(&self, peer: &PeerEntry, name: &str, kind: Kind, writes: bool) -> bool {
        self.policy.audience(kind, writes).0.includes_at(peer, self.now())
            && self.grant(peer).is_none_or(|grant| grant.rights.has(name, writes))
    }

    fn grant(&self, peer: &PeerEntry) -> Option<Grant> {
        self.policy.rights.as_deref().map(|validator| Grant::of(peer, validator, self.now()))
    }

    fn now(&self) -> UnixMillis {
        (self.clock)().wall
    }

    /// Notes whether the core is about to refuse a call. It runs in the event loop.
    fn observe(self: &Arc<Self>, peer: &PeerEntry, name: &str, kind: Kind, function: Function) {
        let writes = function != Function::Read;
        if self.admits(peer, name, kind, writes) {
            return self.refusals.forget(peer, name, Some(function));
        }
        self.refusals.note(peer, name, function, || {
            let caller = self.identify(peer).for_audit();
            let reason = self.why_refused(peer, kind, writes);
            let audit = self.audit.clone();
            let name = name.to_owned();
            let is_certain = !self.admits(peer, &name, kind, !writes);
            let log = move || audit.begin_other(caller, function.name(), &name).refuse(&reason);
            refusals::Refusal { is_certain, log: Box::new(log) }
        });
    }

    fn why_refused(&self, peer: &PeerEntry, kind: Kind, writes: bool) -> String {
        match self.policy.audience(kind, writes) {
            (audience, _) if audience.includes_at(peer, self.now()) => {
                "no valid ticket grants this right".into()
            }
            (_, role) => format!("the caller is not among the {role}"),
        }
    }
}

impl Identity<'_> {
    /// Decides a request that a function has admitted (JSON-51).
    pub(crate) fn check(&self, name: &str, verb: Verb, arguments: &str) -> Result<()> {
        let Some(Grant { rights, malformed, .. }) = &self.grant else { return Ok(()) };
        rights.check(name, verb, arguments).map_err(|error| match malformed {
            Some(claim) if error.kind() == ErrorKind::NotPermitted => error.with_hint(&format!(
                "The ticket's `{claim}` claim is malformed, and grants nothing"
            )),
            _ => error,
        })
    }

    fn for_audit(&self) -> Caller {
        Caller::Peer { id: self.peer.id(), subject: self.subject.clone() }
    }
}
