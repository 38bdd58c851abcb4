//! A blocking client for one command, with errors that say what to do.

use std::{error::Error, time::Duration};

use clap::Args;
use mosaik::{
    Network, PeerId,
    json::{
        self, Client, Description, ErrorKind, Kind,
        internal::{Reason, Verb, is_delegate_accepted},
    },
};
use tokio::runtime::Runtime;

use crate::{
    connect::{self, Guest, Stay},
    format,
    process::{self, FAILED, Failure, Fallible, NO_ANSWER, PROBLEM, UNKNOWN_OUTCOME},
};

/// The default timeout for a call, for a batch of an import, and for resuming a stream.
pub(super) const SLOW_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a client needs to tell a refused connection from an outage.
const REFUSAL_TIME: Duration = Duration::from_secs(3);
/// The timeout for listing the names that an error suggests.
const SUGGESTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The options that select the nodes to ask.
#[derive(Args)]
pub(crate) struct Nodes {
    /// Ask only the node with this id, or with an id that starts like this
    #[arg(long, value_name = "ID", value_parser = id_prefix)]
    node: Option<String>,
    #[command(flatten)]
    pub(crate) options: connect::Options,
    #[command(flatten)]
    pub(crate) members: connect::Members,
}

/// The options of a command that may write to a store.
#[derive(Args)]
pub(super) struct Writer {
    /// A write to a store takes effect once, however often it is run with this text [default: random]
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    pub(super) nodes: Nodes,
}

/// A connection to the nodes that serve JSON access.
pub(super) struct Session {
    pub(super) client: Client,
    options: connect::Options,
    // The guest needs the runtime to leave, so it is dropped first.
    pub(super) guest: Guest,
    pub(super) runtime: Runtime,
}

/// An exposed name that has been found.
pub(super) struct Target<'a> {
    pub(super) session: Session,
    pub(super) name: &'a str,
    pub(super) kind: Kind,
}

impl Nodes {
    pub(super) fn connect(&self, stay: Stay) -> Fallible<Session> {
        self.pin(self.join(stay)?)
    }

    /// Connects, and waits for a node that serves `name`. A refusal is audited as one of `verb`.
    pub(super) fn find<'a>(&self, name: &'a str, verb: Verb, stay: Stay) -> Fallible<Target<'a>> {
        let mut session = self.join(stay)?;
        if session.guest.is_delegate() && !self.accept_delegate(&session, name)? {
            session.guest.rejoin_as_principal(&self.options)?;
            session.client = self.client(&session.guest)?;
        }
        let session = self.pin(session)?;
        let kind = session.runtime.block_on(session.client.kind_for(name, verb));
        let kind = kind.map_err(|error| session.explain_first(&error))?;
        Ok(Target { session, name, kind })
    }

    /// Returns true if `--node` is given.
    pub(crate) const fn has_node(&self) -> bool {
        self.node.is_some()
    }

    /// Waits for the node that `--node` names.
    pub(crate) async fn chosen(&self, network: &Network) -> Result<Option<PeerId>, Failure> {
        let Some(prefix) = &self.node else { return Ok(None) };
        self.find_node(network, prefix, self.options.timeout()).await.map(Some)
    }

    fn join(&self, stay: Stay) -> Fallible<Session> {
        let runtime = process::runtime(1)?;
        let guest = Guest::join(runtime.handle(), &self.options, stay)?;
        Ok(Session { client: self.client(&guest)?, options: self.options.clone(), guest, runtime })
    }

    fn client(&self, guest: &Guest) -> Fallible<Client> {
        Ok(self.members.client(guest)?.with_timeout(self.options.timeout()))
    }

    /// Returns false if these nodes refuse the guest.
    fn accept_delegate(&self, session: &Session, name: &str) -> Result<bool, Failure> {
        let timeout = self.options.timeout().max(REFUSAL_TIME);
        let mut client = session.client.clone().with_timeout(timeout);
        if let Some(prefix) = &self.node {
            // A guest that the seeds refuse would never find the node.
            let is_shut_out = async {
                let kind = client.kind(name).await;
                kind.is_err_and(|it| it.kind() == ErrorKind::NotPermitted) && session.is_alone()
            };
            let node = session.runtime.block_on(async {
                tokio::select! {
                    biased;
                    true = is_shut_out => None,
                    node = self.find_node(&session.guest.network, prefix, timeout) => Some(node),
                }
            });
            let Some(node) = node else { return Ok(false) };
            client = client.with_node(node?);
        }
        let accepted = session.runtime.block_on(is_delegate_accepted(&client, name));
        accepted.map_err(|error| session.explain_first(&error))
    }

    /// Applies `--node`.
    fn pin(&self, mut session: Session) -> Fallible<Session> {
        if let Some(node) = session.runtime.block_on(self.chosen(&session.guest.network))? {
            session.client = session.client.with_node(node);
        }
        Ok(session)
    }

    async fn find_node(
        &self,
        network: &Network,
        prefix: &str,
        timeout: Duration,
    ) -> Result<PeerId, Failure> {
        let deadline = tokio::time::sleep(timeout);
        tokio::pin!(deadline);
        loop {
            let changed = network.discovery().catalog_changed();
            let known: Vec<_> = network.discovery().catalog().peers().map(|it| it.id()).collect();
            let found: Vec<_> =
                known.iter().filter(|id| id.to_string().starts_with(prefix)).collect();
            match found[..] {
                [] => (),
                [id] => return Ok(*id),
                _ => {
                    let text = format!("--node is ambiguous; use one of {}", format::list(found));
                    return Err(Failure::new(FAILED, text));
                }
            }
            tokio::select! {
                _ = changed => (),
                () = &mut deadline => {
                    let hint = match known.is_empty() {
                        true => self.options.no_nodes_hint(),
                        false => format!("Known: {}", format::long_list(known.iter().map(format::short))),
                    };
                    return Err(Failure::new(NO_ANSWER, format!("no node has the id {prefix}. {hint}")));
                }
            }
        }
    }
}

impl Writer {
    pub(super) fn connect(&self, stay: Stay) -> Fallible<Session> {
        Ok(self.with_ids(self.nodes.connect(stay)?))
    }

    /// Connects, and waits for a node that serves `name`.
    pub(super) fn find<'a>(&self, name: &'a str, verb: Verb, stay: Stay) -> Fallible<Target<'a>> {
        Ok(self.writing(self.nodes.find(name, verb, stay)?))
    }

    /// Gives the writes to a target their ids.
    pub(super) fn writing<'a>(&self, target: Target<'a>) -> Target<'a> {
        Target { session: self.with_ids(target.session), ..target }
    }

    fn with_ids(&self, mut session: Session) -> Session {
        session.client = match &self.idempotency_key {
            Some(key) => session.client.with_idempotency_key(key),
            None => session.client.with_random_ids(),
        };
        session
    }
}

impl Session {
    pub(super) fn list(&self) -> Result<Vec<Description>, Failure> {
        self.runtime.block_on(self.client.list()).map_err(|error| self.explain_first(&error))
    }

    /// Returns the client for requests that may take long, unless the user has set a timeout.
    pub(super) fn patient_client(&self) -> Client {
        self.client.clone().with_timeout(self.options.timeout_or(SLOW_TIMEOUT))
    }

    /// Like [`explain`](Self::explain), for the first request, which also has to connect.
    pub(super) fn explain_first(&self, error: &json::Error) -> Failure {
        let is_alone = self.is_alone();
        match error.kind() {
            // A refused connection names its own cause.
            _ if is_alone && is_refusal(error) => {
                Failure::new(exit_code(error.kind()), error.message())
            }
            ErrorKind::Unavailable if is_alone => {
                Failure::new(NO_ANSWER, self.options.no_nodes_hint())
            }
            _ => self.explain(error),
        }
    }

    /// Adds the exit code and advice to an error.
    pub(super) fn explain(&self, error: &json::Error) -> Failure {
        let is_about_members =
            matches!(error.reason(), Some(Reason::MembersUnnamed | Reason::MemberRejected));
        let advice = match error.kind() {
            ErrorKind::UnknownName => self.suggest_names(),
            ErrorKind::NotPermitted if is_about_members => None,
            ErrorKind::NotPermitted => Some(format!(
                "`mosaik ls` shows what is permitted. This client's id is {}; pass --key and \
                 --ticket to use another identity",
                self.guest.id()
            )),
            _ => None,
        };
        let message = match advice {
            Some(advice) => format!("{}. {advice}", error.message()),
            None => error.message().replace("with the idempotency key ", "with --idempotency-key "),
        };
        Failure::new(exit_code(error.kind()), message)
    }

    fn is_alone(&self) -> bool {
        self.guest.network.discovery().catalog().peers().next().is_none()
    }

    fn suggest_names(&self) -> Option<String> {
        let client = self.client.clone().with_timeout(SUGGESTION_TIMEOUT);
        let listed = self.runtime.block_on(client.list()).ok()?;
        Some(format!("Available names: {}", format::long_list(listed.iter().map(|it| &it.name))))
    }
}

impl Target<'_> {
    pub(super) fn has(&self, verb: Verb) -> bool {
        verb.of(self.kind).is_some()
    }

    /// Returns the first of `verbs` that this kind has.
    pub(super) fn choose(&self, verbs: &[Verb]) -> Result<Verb, Box<dyn Error>> {
        let found = verbs.iter().copied().find(|verb| self.has(*verb));
        found.ok_or_else(|| self.lacks(verbs[0].name()))
    }

    /// Returns the error for an operation that this kind does not have.
    pub(super) fn lacks(&self, wanted: &str) -> Box<dyn Error> {
        let Self { name, kind, .. } = self;
        let known = format::long_list(kind.operations().iter().map(|it| it.verb.name()));
        format!(
            "`{name}` is of the kind {kind}, which has no `{wanted}`; its operations are {known}"
        )
        .into()
    }

    /// Runs an operation whose response is one line.
    pub(super) fn request(&self, verb: Verb, arguments: &str) -> Result<String, Failure> {
        let Session { client, runtime, .. } = &self.session;
        let line = runtime.block_on(client.request_one(self.name, verb.name(), arguments));
        line.map_err(|error| self.explain(verb, &error))
    }

    /// Like [`Session::explain`], and notices if the node lacks what this version has for the kind.
    pub(super) fn explain(&self, verb: Verb, error: &json::Error) -> Failure {
        let mut failure = self.session.explain(error);
        let Some(known) = verb.of(self.kind) else { return failure };
        let is_older = match error.reason() {
            Some(Reason::UnknownOperation) => true,
            // A batch takes fewer arguments than its operation.
            Some(Reason::UnknownArgument) if verb != Verb::Put => {
                known.arguments.iter().any(|argument| error.field() == Some(argument.name))
            }
            _ => false,
        };
        if is_older {
            failure.message += ". The serving node runs an older version of mosaik";
        }
        failure
    }
}

/// Returns true if a connection or a call was refused.
const fn is_refusal(error: &json::Error) -> bool {
    use Reason::{
        InvalidTicket, MemberRejected, NotAdmitted, NotInAudience, Refused, TicketNeeded,
    };
    matches!(
        error.reason(),
        Some(MemberRejected | NotAdmitted | InvalidTicket | TicketNeeded | NotInAudience | Refused)
    )
}

/// Returns the exit code for a kind of error.
const fn exit_code(kind: ErrorKind) -> u8 {
    match kind {
        ErrorKind::Invalid | ErrorKind::TooLarge | ErrorKind::NotPermitted => FAILED,
        ErrorKind::UnknownName | ErrorKind::Unavailable => NO_ANSWER,
        ErrorKind::NotFound
        | ErrorKind::Conflict
        | ErrorKind::Application
        | ErrorKind::Full
        | ErrorKind::Unconvertible => PROBLEM,
        _ => UNKNOWN_OUTCOME,
    }
}

/// Parses `--node`. A shorter prefix could be a host name, such as `db`.
fn id_prefix(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let digits = text.parse::<PeerId>().map_or_else(|_| text.to_lowercase(), |id| id.to_string());
    let is_prefix = digits.len() >= 4 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_prefix.then_some(digits).ok_or(
        "expected a node's id or at least its first 4 digits, as in `mosaik ls` or `mosaik key id DIR`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        manual_tests::{json_errors, read},
        process::EXIT_CODES,
    };

    #[test]
    fn the_manual_has_the_exit_codes() {
        for row in json_errors() {
            assert_eq!(exit_code(row.kind), row.exit_code, "{:?}", row.kind);
        }
        let page = read("docs/reference/errors.md");
        for code in EXIT_CODES.lines().skip(1).filter_map(|line| line.split_whitespace().next()) {
            assert!(page.contains(&format!("\n| {code} |")), "errors.md lacks exit code {code}");
        }
    }
}
