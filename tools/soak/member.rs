//! A durable group member, which `cargo sim soak` runs as a child process.
//!
//! It reads requests from standard input and writes responses to standard output, one per line
//! (`mosaik_sim::soak::protocol`), until it is killed or its input ends.

use std::{
    error::Error,
    io::{BufRead, Write},
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use clap::Parser;
use mosaik::{
    discovery::EndpointAddr,
    groups::{
        ApplyContext, CommandError, Image, Member, SnapshotMachine, SnapshotSync, StateMachine,
    },
    *,
};
use mosaik_sim::soak::{
    Store,
    protocol::{Answer, Ask, Command, Update, VOTES},
};

/// A member of the group that the soak run uses.
#[derive(Parser, Debug)]
struct Options {
    /// The name of the network, from which the group's key is also derived
    #[arg(long)]
    network: String,
    /// The text from which this member's key is derived; the same text gives the same peer id
    #[arg(long)]
    secret: String,
    /// The address to listen at
    #[arg(long)]
    bind: IpAddr,
    /// The directory for the member's store
    #[arg(long)]
    dir: PathBuf,
    /// The minimum number of members needed to bootstrap the group.
    #[arg(long)]
    founders: usize,
}

/// The replicated state machine of the soak test. Commands are replicated as text.
#[derive(Debug, Default)]
struct Machine(Store);

/// A query to the state machine.
#[derive(Debug)]
enum Question {
    Value(u64),
    Swapped { client: u64, number: u64 },
    All,
}

/// The result of a query.
#[derive(Debug)]
enum QueryResponse {
    Value(Option<u64>),
    Swapped(Option<bool>),
    All(Box<Store>),
}

impl StateMachine for Machine {
    type Command = String;
    type Query = Question;
    type QueryResult = QueryResponse;
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik.soak")
    }

    fn apply(&mut self, command: String, _: &dyn ApplyContext) {
        self.0.apply(&command.parse().expect("a command of ours"));
    }

    fn query(&self, question: Question) -> QueryResponse {
        match question {
            Question::Value(key) => QueryResponse::Value(self.0.value(key)),
            Question::Swapped { client, number } => {
                QueryResponse::Swapped(self.0.swapped(client, number))
            }
            Question::All => QueryResponse::All(Box::new(self.0.clone())),
        }
    }

    fn state_sync(&self) -> Self::StateSync {
        SnapshotSync::default()
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self::default())
    }

    fn digest(&self) -> Option<Digest> {
        Some(Digest::from(self.0.to_string().as_str()))
    }
}

/// The snapshot is the text form of the key-value store.
impl SnapshotMachine for Machine {
    fn freeze(&self) -> Image {
        let store = self.0.clone();
        Image::later(move |bytes| bytes.extend_from_slice(store.to_string().as_bytes()))
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self(std::str::from_utf8(bytes)?.parse()?))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let filter = tracing_subscriber::EnvFilter::try_from_default_env();
    tracing_subscriber::fmt()
        .with_env_filter(filter.unwrap_or_else(|_| "warn".into()))
        .with_writer(std::io::stderr)
        .init();
    let options = Options::parse();
    let network = Network::builder(options.network.as_str())
        .with_secret_key(Digest::from(options.secret.as_str()))
        .with_open_access()
        .with_addresses([SocketAddr::new(options.bind, 0)])
        .with_discovery(discovery::Config::builder().no_auto_bootstrap())
        .build()
        .await?;
    say(&Answer::Address(network.local().addr().to_string()));
    let group = network
        .groups()
        .with_key(GroupKey::from_secret(options.network.as_str()))
        .with_state_machine(Machine::default())
        .with_data_dir(&options.dir)
        .with_founders(options.founders)
        .join();
    let group = Arc::new(group);
    tokio::spawn({
        let online = group.when().online();
        async move {
            online.await;
            say(&Answer::Online);
        }
    });
    let runtime = tokio::runtime::Handle::current();
    let asked = tokio::task::spawn_blocking(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            match line.parse() {
                Ok(ask) => handle_request(ask, &network, &group, &runtime),
                Err(error) => eprintln!("{error}"),
            }
        }
    });
    asked.await?;
    // Exit without waiting for background tasks.
    std::process::exit(0)
}

fn say(answer: &Answer) {
    let mut out = std::io::stdout().lock();
    // A write error means that the parent has exited, which also closes stdin.
    let _ = writeln!(out, "{answer}").and_then(|()| out.flush());
}

/// Starts handling a request. A command has been submitted to the group when this returns.
fn handle_request(
    ask: Ask,
    network: &Network,
    group: &Arc<Group<Machine>>,
    runtime: &tokio::runtime::Handle,
) {
    match ask {
        Ask::Known(address) => match address.parse::<EndpointAddr>() {
            Ok(address) => {
                let discovery = network.discovery().clone();
                runtime.spawn(async move { discovery.dial(address).await });
            }
            Err(error) => eprintln!("{address}: {error}"),
        },
        Ask::Execute(id, command) => {
            let (group, executed) = (Arc::clone(group), group.execute(command.to_string()));
            runtime.spawn(async move {
                let answer = match executed.await {
                    Ok(_) => Answer::Done(id, swapped(&group, &command).await),
                    Err(error) => failed(id, &error),
                };
                say(&answer);
            });
        }
        Ask::Read(id, key) => {
            let asked = group.query(Question::Value(key), Strong);
            runtime.spawn(async move {
                say(&match asked.await.map(|answer| answer.into()) {
                    Ok(QueryResponse::Value(value)) => Answer::Value(id, value),
                    Ok(other) => Answer::Refused(id, format!("{other:?}")),
                    Err(error) => Answer::Refused(id, error.to_string()),
                });
            });
        }
        Ask::Dump(id) => {
            let asked = group.query(Question::All, Strong);
            runtime.spawn(async move {
                say(&match asked.await.map(|answer| answer.into()) {
                    Ok(QueryResponse::All(store)) => Answer::Dump(id, store),
                    Ok(other) => Answer::Refused(id, format!("{other:?}")),
                    Err(error) => Answer::Refused(id, error.to_string()),
                });
            });
        }
        Ask::Status(id) => {
            let status = group.status();
            let is_mine = |voter: &Member| Some(voter.replica) == status.replica;
            let votes = if status.voters.iter().any(is_mine) { VOTES } else { "copies" };
            say(&Answer::Status(id, format!("{votes}: {status:?}")));
        }
    }
}

/// Queries the local state machine for the result of a swap that it has just applied.
async fn swapped(group: &Group<Machine>, command: &Command) -> Option<bool> {
    let Command { client, number, update, .. } = *command;
    if matches!(update, Update::Put(_)) {
        return None;
    }
    match group.query(Question::Swapped { client, number }, Weak).await.ok()?.into() {
        QueryResponse::Swapped(swapped) => swapped,
        QueryResponse::Value(_) | QueryResponse::All(_) => None,
    }
}

fn failed(id: u64, error: &CommandError<Machine>) -> Answer {
    match error {
        CommandError::Offline(_)
        | CommandError::Rejected(..)
        | CommandError::NoCommands
        | CommandError::Encoding(..)
        | CommandError::Decoding(..)
        | CommandError::MachineFailed(..)
        | CommandError::TooLarge(..) => Answer::Refused(id, error.to_string()),
        CommandError::Unknown(_) | CommandError::GroupTerminated => {
            Answer::Unknown(id, error.to_string())
        }
        // The command committed, but its result is unavailable on this member.
        CommandError::Fenced(_) => Answer::Done(id, None),
    }
}
